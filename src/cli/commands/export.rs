//! `muster export`.

pub(crate) mod folder;
pub(crate) mod validate;
pub(crate) mod variants;

use std::path::PathBuf;

use serde::Serialize;

use crate::Context;
use crate::args::ProjectArgs;
use crate::deploy::load;
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::ui::printer::Paint;
use crate::ui::show;
use muster_kubernetes::{Export, Gateway, Publish, RealDisk, Report, RouteArg, Secrets, Vpa};
use muster_translate::Verdict;
use muster_translate::check::{ReportRow, Summary};

/// Convert the project into Kubernetes objects; needs no agent
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The folder is written completely or not at all. Your own files in it stay. If you changed a file of
an earlier export, the next export stops, unless you give `--force`.")]
pub(crate) struct ExportArgs {
    /// Format of the output
    #[arg(long, value_enum, value_name = "FORM", required_unless_present = "validate")]
    to: Option<ExportFormat>,
    /// Folder to write
    #[arg(short, long, value_name = "FOLDER", required_unless_present_any = ["validate", "stdout"])]
    output: Option<PathBuf>,
    /// Print the objects instead
    #[arg(long, conflicts_with = "output")]
    stdout: bool,
    /// Check the manifests in this folder, whether or not muster wrote them
    #[arg(long, value_name = "FOLDER", conflicts_with_all = ["to", "output", "stdout"])]
    validate: Option<PathBuf>,
    /// Fail if a key is not carried over exactly
    #[arg(long)]
    strict: bool,
    /// Overwrite files that were changed since the last export
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    choices: ManifestArgs,
    #[command(flatten)]
    project: ProjectArgs,
}

/// How the objects are to be.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = "Objects")]
struct ManifestArgs {
    /// Namespace of the objects
    #[arg(long, value_name = "NAME", value_parser = muster_kubernetes::namespace)]
    namespace: Option<String>,
    /// How to treat passwords, tokens and keys
    #[arg(long, value_enum, default_value = "plain", value_name = "HOW")]
    secrets: SecretsArg,
    /// How to open published ports to the outside
    #[arg(long, value_enum, default_value = "inside", value_name = "HOW")]
    publish: PublishArg,
    /// Route to a service: `shop.example.org/path=web:8080`; can be repeated
    #[arg(long, value_name = "ROUTE")]
    ingress: Vec<RouteArg>,
    /// Class of the Ingresses
    #[arg(long, value_name = "NAME", conflicts_with = "gateway")]
    ingress_class: Option<String>,
    /// Create routes of this Gateway instead of Ingresses: `public` or `infra/public`
    #[arg(long, value_name = "GATEWAY")]
    gateway: Option<Gateway>,
    /// Add VerticalPodAutoscalers, which need an add-on in the cluster
    #[arg(long, value_enum, value_name = "HOW")]
    vpa: Option<VpaArg>,
    /// Storage class of the volumes
    #[arg(long, value_name = "NAME")]
    storage_class: Option<String>,
    /// Size of volumes without one
    #[arg(long, value_name = "SIZE", default_value = "10Gi", value_parser = muster_kubernetes::size)]
    volume_size: String,
    /// Separate the networks of the file with NetworkPolicies
    #[arg(long)]
    network_policies: bool,
    /// Registry and folder of images with `build`
    #[arg(long, value_name = "PREFIX")]
    image_prefix: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum ExportFormat {
    /// One file per object, for `kubectl apply`
    Kubernetes,
    /// A base, with overlays for profiles and override files
    Kustomize,
    /// A Helm chart
    Helm,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum SecretsArg {
    /// In separate files that Git ignores
    Plain,
    /// Only referred to: create them in the cluster
    External,
    /// Without values, to be filled in and sealed
    SealedStub,
    /// Left out, with everything that refers to them
    Omit,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum PublishArg {
    /// Not at all: use an Ingress or `kubectl port-forward`
    Inside,
    /// On a port of every node
    NodePort,
    /// On an address of its own
    LoadBalancer,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum VpaArg {
    /// Only recommend values
    Recommend,
    /// Apply them to new pods
    Initial,
    /// Replace pods to apply them
    Recreate,
    /// Apply them to running pods, and replace pods only if necessary
    InPlace,
}

impl ManifestArgs {
    fn options(&self) -> muster_kubernetes::Options {
        muster_kubernetes::Options {
            namespace: self.namespace.clone(),
            storage_class: self.storage_class.clone(),
            volume_size: self.volume_size.clone(),
            secrets: match self.secrets {
                SecretsArg::Plain => Secrets::Plain,
                SecretsArg::External => Secrets::External,
                SecretsArg::SealedStub => Secrets::Stub,
                SecretsArg::Omit => Secrets::Omit,
            },
            publish: match self.publish {
                PublishArg::Inside => Publish::Inside,
                PublishArg::NodePort => Publish::NodePort,
                PublishArg::LoadBalancer => Publish::LoadBalancer,
            },
            ingress: self.ingress.clone(),
            ingress_class: self.ingress_class.clone(),
            gateway: self.gateway.clone(),
            vpa: self.vpa.map(|word| match word {
                VpaArg::Recommend => Vpa::Recommend,
                VpaArg::Initial => Vpa::Initial,
                VpaArg::Recreate => Vpa::Recreate,
                VpaArg::InPlace => Vpa::InPlace,
            }),
            network_policies: self.network_policies,
            image_prefix: self.image_prefix.clone(),
        }
    }
}

/// Output of `--json`.
#[derive(Debug, Serialize)]
struct ExportOutput<'a> {
    app: &'a str,
    summary: Summary,
    files: Vec<&'a str>,
    keys: Vec<&'a ReportRow>,
}

pub(crate) fn run(args: ExportArgs, global: ProjectArgs, context: &Context) -> CliResult {
    if let Some(folder) = &args.validate {
        return validate::run(folder, context);
    }
    if args.stdout && args.to != Some(ExportFormat::Kubernetes) {
        let error = CliError::new(Kind::Usage, "only `--to kubernetes` can be printed");
        return Err(error.hint("write other formats with `-o FOLDER`"));
    }
    let project_args = global.merge(args.project);
    let loaded = load::load(&project_args, &[], Some(context))?;
    let options = args.choices.options();
    for route in &options.ingress {
        if !loaded.project.services.contains_key(&route.service) {
            let message =
                format!("`--ingress` refers to `{}`, which is not a service", route.service);
            return Err(CliError::user(message));
        }
    }
    let export = match args.to {
        Some(ExportFormat::Kubernetes) | None => {
            muster_kubernetes::export(&loaded, &RealDisk, &options)
        }
        Some(ExportFormat::Kustomize) => {
            let (base, variants) = variants::load(&project_args, &loaded);
            let base = base.as_ref().unwrap_or(&loaded);
            muster_kubernetes::kustomize(base, &variants, &RealDisk, &options)
        }
        Some(ExportFormat::Helm) => {
            let whole = variants::with_all_profiles(&project_args, &loaded);
            let whole = whole.as_ref().unwrap_or(&loaded);
            let raw = variants::uninterpolated(&project_args);
            let active = variants::active_profiles(&loaded);
            muster_kubernetes::helm(whole, (raw.as_ref(), &active), &RealDisk, &options)
        }
    };
    let is_object = |file: &muster_kubernetes::File| file.text.contains("\nkind: ");
    if !export.files.iter().any(is_object) {
        let error = CliError::user("nothing to export: no service is enabled");
        return Err(error.hint("enable services with `--profile`"));
    }
    if args.strict {
        check_strict(&export.report, context)?;
    }
    if args.stdout {
        let objects = export.files.iter().filter(|file| file.path.ends_with(".yaml"));
        let texts: Vec<&str> = objects.map(|file| file.text.trim_end()).collect();
        context.printer.raw(&format!("{}\n", texts.join("\n---\n")))?;
    } else if let Some(output) = &args.output {
        folder::write(output, &export.files, args.force)?;
    }
    let app = loaded.project.name.as_str();
    print_report(&export, (app, args.output.as_deref()), args.stdout, context)?;
    Ok(Outcome::Done)
}

/// Prints the report to standard error, or everything as JSON.
fn print_report(
    export: &Export,
    (app, output): (&str, Option<&std::path::Path>),
    stdout: bool,
    context: &Context,
) -> Result<(), CliError> {
    let Report { rows, summary } = &export.report;
    let differing = || rows.iter().filter(|row| row.note.verdict != Verdict::Done);
    if context.json && !stdout {
        let files = export.files.iter().map(|file| file.path.as_str()).collect();
        let keys = differing().collect();
        return context.printer.json(&ExportOutput { app, summary: *summary, files, keys });
    }
    for row in differing() {
        context.printer.say(&line(row));
    }
    let Summary { done, approximated, ignored, refused } = *summary;
    let files = show::count(export.files.len(), "file");
    let location = output.map_or_else(String::new, |path| format!(" in `{}`", path.display()));
    context.printer.say(&format!(
        "{files}{location}; keys: {done} exact, {approximated} approximated, {} not carried over",
        ignored + refused
    ));
    Ok(())
}

fn line(row: &ReportRow) -> String {
    let word = match row.note.verdict {
        Verdict::Ignored | Verdict::Refused => Paint::Yellow.on("warning:"),
        Verdict::Done | Verdict::Approximated => Paint::Cyan.on("note:"),
    };
    let location = row.location.as_ref();
    let location = location.map_or_else(String::new, |at| format!(" at {}:{}", at.file, at.line));
    let hint = row.note.remedy.as_ref();
    let hint = hint
        .map_or_else(String::new, |message| format!("\n  {} {message}", Paint::Cyan.on("hint:")));
    let (path, verdict, reason) = (&row.note.path, row.note.verdict, &row.note.reason);
    format!("{word} `{path}`{location} is {verdict}: {reason}{hint}")
}

/// Returns an error if a key is not carried over exactly.
fn check_strict(report: &Report, context: &Context) -> Result<(), CliError> {
    let Summary { done: _, approximated, ignored, refused } = report.summary;
    if approximated + ignored + refused == 0 {
        return Ok(());
    }
    for row in report.rows.iter().filter(|row| row.note.verdict != Verdict::Done) {
        context.printer.say(&line(row));
    }
    let keys = show::count(approximated + ignored + refused, "key");
    let error = CliError::user(format!("{keys} would not be carried over exactly"));
    Err(error.hint("remove `--strict` to accept this"))
}
