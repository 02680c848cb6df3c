//! `muster run`.

pub(crate) mod publish;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use self::publish::parse_ports;
use super::up;
use crate::Context;
use crate::args::ProjectArgs;
use crate::build::{Mode, build_images};
use crate::compose_cli::drop_in::Dialect;
use crate::deploy::desired::{DesiredApp, Selection};
use crate::deploy::submit::{Wait, apply};
use crate::deploy::{autostart, load, local_paths, one_off};
use crate::errors::{CliError, CliResult, Outcome};
use crate::ui::follow_run::{attach, attach_terminal, await_start, outcome};
use crate::ui::interactive::LocalIo;
use muster_api::edits::ApplyOptions;
use muster_api::{ForgetRun, StartRun};
use muster_compose::ShortMount;
use muster_model::{Attended, Extras, Mount, MountSource, ReplicaId, ServiceName, clean_path};

/// Run one container of a service, or a job, somewhere in the cluster
///
/// Uses the service as it is in the Compose file now, and starts its dependencies. The replicas of the service do not
/// change.
///
/// Returns the exit code of the program, which gets a terminal if this command has one. The container joins the
/// networks of the service, but gets no requests for it, and does not restart. If this command ends first, the
/// program's input is closed, a terminal hangs up, and the program may continue.
#[derive(Debug, clap::Args)]
pub(crate) struct RunArgs {
    #[command(flatten)]
    project: ProjectArgs,
    /// Run in the background, and print the name of the run
    #[arg(short, long)]
    detach: bool,
    /// Delete the container and its output when it has ended
    #[arg(long, conflicts_with = "detach")]
    rm: bool,
    /// Do not allocate a terminal
    #[arg(short = 'T', long = "no-tty", visible_alias = "no-TTY")]
    no_tty: bool,
    /// Pass the input on. `--interactive=false` closes it, and prints the output by line, as
    /// `muster job logs` does
    #[arg(short, long, num_args = 0..=1, require_equals = true, value_name = "YES",
          default_value_t = true, default_missing_value = "true", action = clap::ArgAction::Set)]
    interactive: bool,
    /// Allocate a terminal (default if this command has one)
    #[arg(short, long, hide = true)]
    tty: bool,
    /// Name of the container in Docker
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    /// Publish a port on all hosts: `8080:80`
    #[arg(long, value_name = "PORT")]
    publish: Vec<String>,
    /// Publish the ports of the service
    #[arg(short = 'P', long)]
    service_ports: bool,
    /// Get requests for the service
    #[arg(long)]
    use_aliases: bool,
    /// Add a label to the container
    #[arg(short, long = "label", value_name = "NAME[=VALUE]")]
    label: Vec<String>,
    /// Set a variable; without a value, use that of this machine
    #[arg(short, long = "env", value_name = "NAME[=VALUE]")]
    env: Vec<String>,
    /// Set the variables in a file; `--env` takes precedence
    #[arg(long, value_name = "FILE")]
    env_from_file: Vec<PathBuf>,
    /// Build the image first, and use it for this container
    #[arg(long)]
    build: bool,
    /// Mount a volume of the app, or a path of this host: `data:/data`, `./src:/src:ro`
    #[arg(long, value_name = "MOUNT")]
    volume: Vec<String>,
    /// Add a Linux capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_add: Vec<String>,
    /// Drop a Linux capability
    #[arg(long, value_name = "CAPABILITY")]
    cap_drop: Vec<String>,
    /// Do not start the services that it depends on
    #[arg(long)]
    no_deps: bool,
    /// Program to run instead of the entrypoint
    #[arg(long, value_name = "PROGRAM")]
    entrypoint: Option<String>,
    /// User in the container
    #[arg(short, long, value_name = "USER")]
    user: Option<String>,
    /// Working directory in the container
    #[arg(short, long, value_name = "FOLDER")]
    workdir: Option<String>,
    /// Name of the service or job
    #[arg(value_name = "SERVICE")]
    service: String,
    /// Command to run instead of that in the file
    #[arg(value_name = "COMMAND", trailing_var_arg = true, allow_hyphen_values = true)]
    command: Vec<String>,
}

pub(crate) async fn run(args: RunArgs, global: ProjectArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was run");
    if let Some(name) = args.name.as_ref().filter(|name| !muster_compose::is_container_name(name)) {
        let message = format!("invalid container name `{name}`");
        return Err(CliError::user(message).hint("use letters, digits, `_`, `.` and `-`"));
    }
    let local_io = LocalIo::select(args.interactive && !args.detach, args.no_tty);
    let project = global.merge(args.project);
    let app = load::app_name(&project)?;
    let mut service = ServiceName::new(&args.service);
    let mut environment = BTreeMap::new();
    for file in &args.env_from_file {
        environment.extend(read_variables(file)?);
    }
    environment.extend(parse_variables(&args.env)?);
    let mounts: Result<Vec<Mount>, CliError> =
        args.volume.iter().map(|text| parse_mount(text)).collect();
    let (cap_add, cap_drop) = (args.cap_add, args.cap_drop);
    let mut extras = Extras {
        image: None,
        mounts: mounts?,
        cap_add,
        cap_drop,
        name: args.name,
        labels: parse_labels(&args.label),
        ports: parse_ports(&args.publish)?,
        service_ports: args.service_ports,
        use_aliases: args.use_aliases,
    };
    if let Some(remote) = context.remote() {
        local_paths::reject_local_mounts(&extras.mounts, remote.name())?;
    }
    let given_name = extras.name.clone();
    let is_compose = context.dialect == Dialect::Compose;
    let client = context.client();
    if is_compose {
        autostart::ensure_agent(context, &client).await?;
    }
    // Jobs, and services that only the cluster knows, run as they are deployed.
    if args.build || load::has_service(&project, &args.service, &client).await? {
        let selection = Selection::new(ProjectArgs::default(), vec![args.service], args.no_deps);
        let mut wanted = DesiredApp::load(selection, project, "run", context).await?;
        wanted.confirm_data(false, context).await?;
        let mode = if args.build { Mode::Always } else { Mode::Missing };
        build_images(context, &client, &mut wanted.translation, mode).await?;
        if is_compose {
            deploy(wanted.clone(), &service, context).await?;
        }
        service = one_off::prepare(&wanted, &service, &mut extras, context).await?;
    }
    let request = StartRun {
        app: app.clone(),
        of: service,
        command: (!args.command.is_empty()).then_some(args.command),
        entrypoint: args.entrypoint.map(|entrypoint| vec![entrypoint]),
        environment,
        user: args.user,
        working_dir: args.workdir,
        extras,
        attended: match local_io {
            LocalIo::Terminal => Some(Attended::Terminal),
            LocalIo::Pipes => Some(Attended::Pipes),
            LocalIo::OutputOnly => None,
        },
    };
    let run = client.start_run(&request).await?;
    let name = format!("{}/{}", run.name, run.run);
    context.set_interrupt_hint(format!(
        "`{name}` is still running; show its output with `muster job logs {} {}`, or stop it with \
         `muster job rm {} {}`",
        run.name, run.run, run.name, run.run
    ));
    let started = await_start(context, &client, (&app, &run), args.detach).await?;
    let never_ran =
        started.state.is_over() && started.began.is_none() && started.exit_code.is_none();
    if args.detach && !never_ran {
        if context.json {
            return context.finish_with_json(&run);
        }
        let shown = match context.dialect {
            Dialect::Muster => name,
            // Scripts pass the name on to `docker`.
            Dialect::Compose => given_name.unwrap_or_else(|| {
                let replica = ReplicaId { app, service: run.name.clone(), index: run.run };
                let is_job = run.name == request.of;
                if is_job { replica.container_name() } else { replica.one_off_name() }
            }),
        };
        return context.printer.data(&shown).map(|()| Outcome::Done);
    }
    let finished = match local_io {
        _ if never_ran => started,
        LocalIo::OutputOnly => attach(context, &client, &app, &run).await?,
        LocalIo::Terminal | LocalIo::Pipes => {
            context.ignore_json("the output is that of the program");
            attach_terminal(context, &client, (&app, &run), local_io).await?
        }
    };
    if args.rm {
        client.forget_run(&ForgetRun { app, name: run.name, run: run.run }).await?;
    }
    outcome(&finished)
}

/// Deploys a service without starting it, and updates its dependencies, as Docker Compose does. A running service does
/// not change.
async fn deploy(
    wanted: DesiredApp,
    service: &ServiceName,
    context: &Context,
) -> Result<(), CliError> {
    let client = context.client();
    let options = ApplyOptions {
        one_off: Some(service.clone()),
        may_complete: true,
        ..ApplyOptions::default()
    };
    let request = up::prepare_request(wanted, (&options, false), "run", &client, context).await?;
    // The container waits for its dependencies itself.
    apply(context, &client, request, Wait::No).await?;
    context.set_interrupt_hint("nothing was run");
    Ok(())
}

/// Reads a file of variables.
pub(crate) fn read_variables(path: &Path) -> Result<BTreeMap<String, String>, CliError> {
    let failed = |why: &dyn std::fmt::Display| {
        CliError::user(format!("cannot read variables from `{}`: {why}", path.display()))
    };
    let text = std::fs::read_to_string(path).map_err(|error| failed(&error))?;
    muster_compose::read_variables(&text, &|name| std::env::var(name).ok())
        .map_err(|why| failed(&why))
}

/// Parses a mount. Paths are relative to the current folder.
fn parse_mount(text: &str) -> Result<Mount, CliError> {
    let wrong = |why: String| {
        CliError::user(format!("invalid mount `{text}`: {why}"))
            .hint("use something like `data:/data` or `./src:/src:ro`")
    };
    let (folder, home) = (std::env::current_dir()?, muster_os::home());
    let ShortMount { source, is_path, target, read_only } =
        muster_compose::short_mount(text, &folder, home.as_deref().and_then(|home| home.to_str()))
            .map_err(wrong)?;
    let source = match source {
        None => MountSource::Anonymous,
        Some(name) if !is_path => MountSource::Volume { name, nocopy: false, subpath: None },
        Some(path) => MountSource::Bind {
            path: clean_path(&path),
            create: true,
            propagation: None,
            recursive: None,
            selinux: None,
        },
    };
    Ok(Mount { target, read_only, source })
}

/// Parses labels such as `A=b`. Without a value, it is empty.
fn parse_labels(all: &[String]) -> BTreeMap<String, String> {
    let one = |text: &String| match text.split_once('=') {
        Some((name, value)) => (name.to_owned(), value.to_owned()),
        None => (text.clone(), String::new()),
    };
    all.iter().map(one).collect()
}

/// Parses `A=b`, or `A` with its local value.
pub(crate) fn parse_variables(all: &[String]) -> Result<BTreeMap<String, String>, CliError> {
    let mut variables = BTreeMap::new();
    for text in all {
        let (name, value) = match text.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (text.as_str(), std::env::var(text).ok()),
        };
        if name.is_empty() {
            return Err(CliError::user(format!("`{text}` has no variable name")));
        }
        // Like in Docker Compose, a variable that is unset here stays unset.
        if let Some(value) = value {
            variables.insert(name.to_owned(), value);
        }
    }
    Ok(variables)
}
