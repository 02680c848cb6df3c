//! `muster config`.

mod source;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Outcome};
use muster_api::did_you_mean;
use muster_compose::print::{self, PrintError};
use muster_compose::project::{Project, Service};
use muster_compose::{Skip, Variable};
use muster_runtime::telemetry;

/// Print the resolved Compose file: merged, with variables filled in
///
/// To manage the config files that the cluster stores, use `muster configs`.
#[derive(Debug, clap::Args)]
pub(crate) struct ConfigArgs {
    /// Services to print, with their dependencies; all by default
    #[arg(id = "chosen", value_name = "SERVICE")]
    services: Vec<String>,
    #[command(flatten)]
    project: ProjectArgs,
    /// Format of the output
    #[arg(long, value_enum)]
    format: Option<Format>,
    /// Get the files that the app was deployed from, out of the cluster. REV is a number in `muster history`
    #[arg(long, value_name = "REV", num_args = 0..=1, default_missing_value = muster_api::CURRENT_SOURCE,
        conflicts_with_all = ["chosen", "format", "ListArgs", "SkipArgs", "dry_run"])]
    source: Option<String>,
    /// Write to this file instead of standard output. With `--source`, write all files to this new folder
    #[arg(short, long, value_name = "FILE")]
    output: Option<PathBuf>,
    /// Refused: muster asks no registry while it reads a file
    #[arg(long)]
    resolve_image_digests: bool,
    /// Refused for the same reason
    #[arg(long)]
    lock_image_digests: bool,
    /// Changes nothing, as this command does in any case
    #[arg(long)]
    dry_run: bool,
    #[command(flatten)]
    list: ListArgs,
    #[command(flatten)]
    without: SkipArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Format {
    Yaml,
    Json,
}

/// Print something else than all.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
struct ListArgs {
    /// Print the names of the services, one per line
    #[arg(long)]
    services: bool,
    /// Print the images, one per line
    #[arg(long)]
    images: bool,
    /// Print the names of the volumes, one per line
    #[arg(long)]
    volumes: bool,
    /// Print the names of the networks, one per line
    #[arg(long)]
    networks: bool,
    /// Print the AI models, one per line
    #[arg(long)]
    models: bool,
    /// Print the profiles, one per line
    #[arg(id = "profile_names", long = "profiles")]
    profiles: bool,
    /// Print the variables that the file uses, with their default values
    #[arg(long)]
    variables: bool,
    /// Print the variables for interpolation as `NAME=value`, one per line
    #[arg(long)]
    environment: bool,
    /// Print the hashes of services as Docker Compose calculates them; names with commas, or `*`
    #[arg(long, value_name = "SERVICES")]
    hash: Option<String>,
}

/// Steps to leave out.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Steps to leave out")]
struct SkipArgs {
    /// Keep `${VARIABLES}`
    #[arg(long)]
    no_interpolate: bool,
    /// Do not add default networks, names and implied dependencies
    #[arg(long)]
    no_normalize: bool,
    /// Keep relative paths
    #[arg(long)]
    no_path_resolution: bool,
    /// Do not check consistency; the result may not run
    #[arg(long)]
    no_consistency: bool,
    /// Do not read the files in `env_file`
    #[arg(long)]
    no_env_resolution: bool,
}

impl SkipArgs {
    fn skip(&self) -> Skip {
        Skip {
            normalisation: self.no_normalize,
            paths: self.no_path_resolution,
            consistency: self.no_consistency,
            env_files: self.no_env_resolution,
        }
    }
}

pub(crate) async fn run(args: ConfigArgs, global: ProjectArgs, context: &Context) -> CliResult {
    let digests = [
        (args.resolve_image_digests, "--resolve-image-digests"),
        (args.lock_image_digests, "--lock-image-digests"),
    ];
    if let Some((_, option)) = digests.iter().find(|(asked, _)| *asked) {
        let error =
            CliError::user(format!("`{option}` is not supported, because it needs a registry"));
        return Err(error.hint("write the digest in the file: `image: name@sha256:…`"));
    }
    let format = match args.format {
        None if context.json => Some(Format::Json),
        format => format,
    };
    let project = global.merge(args.project);
    if let Some(revision) = &args.source {
        return source::run(&project, revision, args.output.as_deref(), context).await;
    }
    let skip = args.without.skip();
    let services = &args.services;
    let whole_file = args.list.variables || args.without.no_interpolate;
    if whole_file && !services.is_empty() {
        context.printer.say("showing all services: they cannot be selected without interpolation");
    }
    if args.list.variables {
        variables(format, &project, skip, context)?;
    } else if args.without.no_interpolate {
        let value = load::load_uninterpolated(skip, false, &project, context)?.value;
        if args.list.services {
            let services = value.get("services").and_then(Json::as_object);
            print_lines(services.into_iter().flatten().map(|(name, _)| name.clone()), context)?;
        } else if let Some(name) = args.list.name() {
            let message = format!("`{name}` cannot be used with `--no-interpolate`");
            return Err(CliError::user(message).hint("use only one of them"));
        } else {
            let text = match format {
                Some(Format::Json) => {
                    serde_json::to_string_pretty(&value).map_err(PrintError::Json)
                }
                Some(Format::Yaml) | None => print::value_to_yaml(&value),
            };
            print_file(&or_user_error(text)?, args.output.as_deref(), context)?;
        }
    } else {
        let loaded = args.list.load(services, skip, &project, context)?;
        if let Some(list) = args.list.entries(&loaded)? {
            print_lines(list, context)?;
        } else {
            let text = match format {
                Some(Format::Json) => print::to_json(&loaded),
                Some(Format::Yaml) | None => print::to_yaml(&loaded),
            };
            print_file(&or_user_error(text)?, args.output.as_deref(), context)?;
        }
    }
    Ok(Outcome::Done)
}

fn or_user_error<T>(printed: Result<T, PrintError>) -> Result<T, CliError> {
    printed.map_err(|error| CliError::user(telemetry::chain(&error)))
}

/// Prints the file. With `--quiet`, does nothing.
fn print_file(text: &str, output: Option<&Path>, context: &Context) -> Result<(), CliError> {
    match output {
        _ if context.quiet() => Ok(()),
        None => context.printer.raw(&format!("{}\n", text.trim_end())),
        Some(path) => std::fs::write(path, format!("{}\n", text.trim_end()))
            .map_err(|error| CliError::user(format!("cannot write `{}`: {error}", path.display()))),
    }
}

fn print_lines(all: impl IntoIterator<Item = String>, context: &Context) -> Result<(), CliError> {
    if context.json {
        return context.printer.json(&Vec::from_iter(all));
    }
    all.into_iter().try_for_each(|line| context.printer.raw(&format!("{line}\n")))
}

impl ListArgs {
    /// Returns the option for the selected list, if any.
    fn name(&self) -> Option<&'static str> {
        let flags = [
            (self.services, "--services"),
            (self.images, "--images"),
            (self.volumes, "--volumes"),
            (self.networks, "--networks"),
            (self.models, "--models"),
            (self.profiles, "--profiles"),
            (self.variables, "--variables"),
            (self.environment, "--environment"),
            (self.hash.is_some(), "--hash"),
        ];
        flags.into_iter().find(|(asked, _)| *asked).map(|(_, name)| name)
    }

    /// Loads the project with the selected services. Like in Docker Compose, some lists always
    /// contain all services.
    fn load(
        &self,
        services: &[String],
        skip: Skip,
        args: &ProjectArgs,
        context: &Context,
    ) -> Result<Project, CliError> {
        let names = self.services || self.volumes || self.networks || self.models;
        let services = if names || self.hash.is_some() { &[] } else { services };
        // Lists of names do not depend on env files.
        let skip = Skip { env_files: skip.env_files || names, ..skip };
        let mut project = match services {
            [_, ..] if skip == Skip::default() => load::load(args, services, Some(context))?,
            _ => load::load_without(skip, args, context)?,
        }
        .project;
        if !services.is_empty() {
            muster_compose::select(&mut project, services)
                .map_err(|error| CliError::user(error.to_string()).hint(error.hint))?;
        }
        Ok(project)
    }

    fn entries(&self, project: &Project) -> Result<Option<Vec<String>>, CliError> {
        Ok(Some(if self.services {
            project.services.keys().cloned().collect()
        } else if self.images {
            let services = project.services.iter();
            let own = services.flat_map(|(name, it)| images(name, it, project));
            own.chain(project.jobs.values().filter_map(image)).collect()
        } else if self.volumes {
            section("volumes", project)?
        } else if self.networks {
            section("networks", project)?
        } else if self.models {
            let used = section("models", project)?;
            let model = |entry: &Json| entry.get("model").and_then(Json::as_str).map(str::to_owned);
            used.iter().filter_map(|name| model(project.models.get(name)?)).collect()
        } else if self.profiles {
            let all = project.all_services().flat_map(|(_, it)| it.profiles.iter().cloned());
            all.collect::<BTreeSet<String>>().into_iter().collect()
        } else if self.environment {
            project.environment.iter().map(|(name, value)| format!("{name}={value}")).collect()
        } else if let Some(services) = &self.hash {
            hashes(services, project)?
        } else {
            return Ok(None);
        }))
    }
}

fn section(name: &str, project: &Project) -> Result<Vec<String>, CliError> {
    or_user_error(print::names(project, name))
}

/// Returns the images of a service and its steps.
fn images(name: &str, service: &Service, project: &Project) -> Vec<String> {
    let own = || format!("{}-{name}", project.name);
    let mut images = vec![service.image.clone().unwrap_or_else(own)];
    let steps = service.other.get("pre_start").and_then(Json::as_array);
    for image in steps.into_iter().flatten().filter_map(image) {
        if !images.contains(&image) {
            images.push(image);
        }
    }
    images
}

fn image(container: &Json) -> Option<String> {
    container.get("image").and_then(Json::as_str).map(str::to_owned)
}

fn hashes(services: &str, project: &Project) -> Result<Vec<String>, CliError> {
    let hashes = or_user_error(muster_compose::service_hash(project))?;
    let line = |(name, hash): &(String, String)| format!("{name} {hash}");
    if services == "*" {
        return Ok(hashes.iter().map(line).collect());
    }
    let requested: BTreeSet<&str> = services.split(',').collect();
    if let Some(name) = requested.iter().find(|name| !project.services.contains_key(**name)) {
        let known = project.services.keys().map(String::as_str);
        let otherwise = "list them with `muster config --services`";
        return Err(CliError::user(format!("no service `{name}`"))
            .hint(did_you_mean(name, known, otherwise)));
    }
    Ok(hashes.iter().filter(|(name, _)| requested.contains(name.as_str())).map(line).collect())
}

fn variables(
    format: Option<Format>,
    args: &ProjectArgs,
    skip: Skip,
    context: &Context,
) -> Result<(), CliError> {
    let value = load::load_uninterpolated(skip, true, args, context)?.value;
    let variables = muster_compose::variables(&value);
    match format {
        Some(Format::Json) => context.printer.json(&variables),
        Some(Format::Yaml) => {
            // Docker Compose has different keys in YAML.
            let plain = variables
                .values()
                .map(|variable| (variable.name.clone(), lower_case(variable)))
                .collect();
            let text = or_user_error(print::value_to_yaml(&Json::Object(plain)))?;
            context.printer.raw(&format!("{}\n", text.trim_end()))
        }
        None => {
            let head = ["NAME", "REQUIRED", "DEFAULT VALUE", "ALTERNATE VALUE"].map(str::to_owned);
            let rows = variables.into_values().map(|variable| {
                let Variable { name, default_value, presence_value, required } = variable;
                [name, required.to_string(), default_value, presence_value]
            });
            print_lines(table(std::iter::once(head).chain(rows).collect()), context)
        }
    }
}

fn lower_case(variable: &Variable) -> Json {
    let Variable { name, default_value, presence_value, required } = variable;
    serde_json::json!({
        "name": name,
        "defaultvalue": default_value,
        "presencevalue": presence_value,
        "required": required,
    })
}

/// Formats columns with the widths of Docker Compose, on which scripts can rely.
fn table(rows: Vec<[String; 4]>) -> Vec<String> {
    const WIDTH_MIN: usize = 20;
    const PADDING: usize = 3;
    let width = |column: usize| {
        let widths = rows.iter().map(|row| row[column].chars().count() + PADDING);
        widths.max().unwrap_or_default().max(WIDTH_MIN)
    };
    let [name, required, default] = [0, 1, 2].map(width);
    let line = |row: &[String; 4]| {
        let [a, b, c, d] = row;
        format!("{a:<name$}{b:<required$}{c:<default$}{d}")
    };
    rows.iter().map(line).collect()
}
