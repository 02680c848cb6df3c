//! Collects the inputs of an export from this machine, and converts the project. Writes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use serde_json::Value;
use tokio::process::Command;

use super::options::{ExportFormat, ManifestArgs};
use super::{folder, variants};
use crate::args::ProjectArgs;
use crate::errors::CliError;
use muster_compose::project::{DependsOnCondition, Healthcheck, Project, Service};
use muster_compose::{Loaded, dockerfile_instructions};
use muster_files::context::digest;
use muster_kubernetes::{Disk, Export, Format, Inputs, Options, convert};
use muster_model::sha256_hex;
use muster_runtime::subprocess;

/// Number of hexadecimal digits of the hash in a tag.
const TAG_DIGITS: usize = 12;
/// An export also works without Docker, so it does not wait long for it.
const INSPECT_TIMEOUT: Duration = Duration::from_secs(10);

/// A project with everything that its export depends on, except for mounted files.
pub(crate) struct Conversion {
    pub(crate) options: Options,
    pub(crate) inputs: Inputs,
    /// The base for Kustomize, and the project with all profiles for Helm.
    loaded: Loaded,
    form: Form,
}

enum Form {
    Manifests,
    Stream,
    Kustomize(Vec<(String, Loaded)>),
    Helm { raw: Option<Value>, active: Vec<String> },
}

impl Conversion {
    /// Prepares an export to a folder, or to standard output.
    ///
    /// # Errors
    ///
    /// If a route has no service, or the choices of the last export cannot be read.
    pub(crate) async fn prepare(
        (args, loaded): (&ProjectArgs, &Loaded),
        format: ExportFormat,
        choices: &ManifestArgs,
        output: Option<&Path>,
    ) -> Result<Self, CliError> {
        let options = choices.options();
        for route in &options.ingress {
            if !loaded.project.services.contains_key(&route.service) {
                let message =
                    format!("`--ingress` refers to `{}`, which is not a service", route.service);
                return Err(CliError::user(message));
            }
        }
        let (other, form) = match format {
            ExportFormat::Kubernetes if output.is_none() => (None, Form::Stream),
            ExportFormat::Kubernetes => (None, Form::Manifests),
            ExportFormat::Kustomize => {
                let (base, variants) = variants::load(args, loaded);
                (base, Form::Kustomize(variants))
            }
            ExportFormat::Helm => {
                let (raw, active) =
                    (variants::uninterpolated(args), variants::active_profiles(loaded));
                (variants::with_all_profiles(args, loaded), Form::Helm { raw, active })
            }
        };
        let loaded = other.unwrap_or_else(|| loaded.clone());
        let mut projects = vec![&loaded.project];
        if let Form::Kustomize(variants) = &form {
            projects.extend(variants.iter().map(|(_, variant)| &variant.project));
        }
        let mut inputs = choices.inputs();
        inputs.earlier = output.map(folder::read_choices).transpose()?.unwrap_or_default();
        inputs.compose_args = compose_args(args);
        inputs.build_digests = build_digests(&projects);
        inputs.image_health_checks = image_health_checks(&projects).await;
        Ok(Self { options, inputs, loaded, form })
    }

    /// # Errors
    ///
    /// If there is nothing to export.
    pub(crate) fn export(&self, disk: &dyn Disk) -> Result<Export, CliError> {
        let format = match &self.form {
            Form::Manifests => Format::Manifests,
            Form::Stream => Format::Stream,
            Form::Kustomize(variants) => Format::Kustomize(variants),
            Form::Helm { raw, active } => Format::Helm { raw: raw.as_ref(), active },
        };
        let (export, _) = convert(&self.loaded, format, disk, &self.options, &self.inputs);
        if !export.files.iter().any(|file| file.text.contains("\nkind: ")) {
            let error = CliError::user("nothing to export: no service is enabled");
            return Err(error.hint("enable services with `--profile`"));
        }
        Ok(export)
    }

    /// Returns the folder of a Kustomize tree with the project as the user has selected it.
    pub(crate) fn kustomize_folder(&self, selected: &Loaded) -> String {
        let variants = if let Form::Kustomize(variants) = &self.form { &variants[..] } else { &[] };
        let overlay = variants.iter().find(|(_, variant)| variant.project == selected.project);
        overlay.map_or_else(
            || "base".to_owned(),
            |(name, _)| format!("overlays/{}", muster_kubernetes::label(name)),
        )
    }
}

/// Returns the objects of manifests as one YAML stream.
pub(crate) fn stream(export: &Export) -> String {
    let objects = export.files.iter().filter(|file| file.path.ends_with(".yaml"));
    let texts: Vec<&str> = objects.map(|file| file.text.trim_end()).collect();
    format!("{}\n", texts.join("\n---\n"))
}

/// Returns the services and jobs by key.
pub(crate) fn units(project: &Project) -> BTreeMap<String, Service> {
    let jobs = project
        .jobs
        .iter()
        .filter_map(|(key, job)| Some((key.clone(), serde_json::from_value(job.clone()).ok()?)));
    project.services.clone().into_iter().chain(jobs).collect()
}

/// Returns the options with which Docker Compose reads the same files.
pub(crate) fn compose_args(ProjectArgs { files, rest }: &ProjectArgs) -> Vec<String> {
    let all = (files.iter().map(|path| ("-f", path)))
        .chain(rest.env_files.iter().map(|path| ("--env-file", path)))
        .chain(rest.project_directory.iter().map(|path| ("--project-directory", path)));
    all.flat_map(|(option, path)| [option.to_owned(), path.display().to_string()]).collect()
}

/// Returns a hash for each service that covers its builds in all variants of the project.
fn build_digests(projects: &[&Project]) -> BTreeMap<String, String> {
    let (mut known, mut by_key) = (Vec::new(), BTreeMap::<String, BTreeSet<String>>::new());
    for project in projects {
        for (key, service) in units(project) {
            let Some(build) = service.build else { continue };
            let at = known.iter().position(|(other, _)| *other == build).unwrap_or_else(|| {
                let hash = digest::digest(project, &build, &folder::is_export);
                known.push((build, hash));
                known.len() - 1
            });
            by_key.entry(key).or_default().insert(known[at].1.clone());
        }
    }
    let short = |all| sha256_hex(String::from_iter(all).as_bytes())[..TAG_DIGITS].to_owned();
    by_key.into_iter().map(|(key, all)| (key, short(all))).collect()
}

/// Asks Docker for the health checks that others wait for, and that neither the file nor a Dockerfile has.
async fn image_health_checks(projects: &[&Project]) -> BTreeMap<String, Healthcheck> {
    let mut images = BTreeMap::new();
    for project in projects {
        let units = units(project);
        let awaited = units.values().flat_map(|service| &service.depends_on);
        for (key, _) in awaited.filter(|(_, on)| on.condition == DependsOnCondition::Healthy) {
            let Some(service) = units.get(key) else { continue };
            let dockerfile = service.build.as_ref().map(digest::dockerfile).unwrap_or_default();
            let has_test = service.healthcheck.as_ref().is_some_and(|check| check.test.is_some())
                || dockerfile_instructions(&dockerfile)
                    .iter()
                    .any(|(keyword, _)| keyword == "HEALTHCHECK");
            if !has_test {
                let built = || format!("{}-{key}", project.name);
                images.insert(key.clone(), service.image.clone().unwrap_or_else(built));
            }
        }
    }
    let mut checks = BTreeMap::new();
    for (key, image) in images {
        let mut command = Command::new("docker");
        command.args(["image", "inspect", "--format", "{{json .Config}}", "--", &image]);
        let Ok(output) = subprocess::run(command, "docker", "", INSPECT_TIMEOUT).await else {
            break;
        };
        checks.extend(parse_check(&output.stdout).map(|check| (key, check)));
    }
    checks
}

fn parse_check(config: &[u8]) -> Option<Healthcheck> {
    let config: Value = serde_json::from_slice(config).ok()?;
    let check = &config["Healthcheck"];
    // Zero stands for Docker's default.
    let number = |key: &str| check[key].as_u64().filter(|number| *number > 0);
    let time = |key| number(key).map(Duration::from_nanos);
    Some(Healthcheck {
        test: Some(serde_json::from_value(check["Test"].clone()).ok()?),
        interval: time("Interval"),
        timeout: time("Timeout"),
        retries: number("Retries").and_then(|retries| retries.try_into().ok()),
        start_period: time("StartPeriod"),
        start_interval: time("StartInterval"),
        ..Healthcheck::default()
    })
}
