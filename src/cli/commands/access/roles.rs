//! `muster access apps`, `show`, `grant`, `revoke` and `limit`: the roles and limits of each app.

use crate::Context;
use crate::deploy::{stored, submit};
use crate::errors::{CliError, CliResult, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::printer;
use crate::ui::show::{self, Column};
use muster_api::{GrantRole, NameRequest, ProjectChanged, ProjectView, SetEgress, SetLimits};
use muster_compose::project::parse_bytes;
use muster_model::{AppName, Egress, ProjectResource, ProjectRole};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum RolesCommand {
    /// Show the members, usage and limits of an app
    Show {
        /// Name of the app
        #[arg(value_name = "APP", value_parser = parse_app)]
        app: AppName,
    },
    /// Give a member a role in an app, or change it
    ///
    /// Invite the person with `muster access invite NAME --role member`.
    Grant {
        /// Name of the app
        #[arg(value_name = "APP", value_parser = parse_app)]
        app: AppName,
        /// Name of the person
        name: String,
        /// The role
        #[arg(value_enum)]
        role: RoleArg,
    },
    /// Take a member's role away; this also ends open logs and shells
    Revoke {
        /// Name of the app
        #[arg(value_name = "APP", value_parser = parse_app)]
        app: AppName,
        /// Name of the person
        name: String,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// Change the limits of an app; `none` removes one
    ///
    /// Other limits stay as they are. An app above a new limit keeps running, but cannot grow.
    Limit {
        /// Name of the app
        #[arg(value_name = "APP", value_parser = parse_app)]
        app: AppName,
        #[command(flatten)]
        limits: LimitArgs,
    },
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum RoleArg {
    /// Can read everything about the app except secrets
    Viewer,
    /// Can also deploy, scale, restart, roll back, and run commands in containers
    Deployer,
    /// Can also delete volumes, and grant and revoke roles
    Admin,
}

#[derive(Debug, clap::Args)]
#[group(required = true, multiple = true)]
pub(crate) struct LimitArgs {
    /// Sum of the CPU limits of all containers, such as `2.5`
    #[arg(long, value_name = "N", value_parser = parse_cpus)]
    cpus: Option<Limit>,
    /// Sum of the memory limits of all containers, such as `4G`
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    memory: Option<Limit>,
    /// Measured size of all volumes, such as `20G`
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    volume_size: Option<Limit>,
    /// Number of replicas and unfinished runs
    #[arg(long, value_name = "N", value_parser = parse_count)]
    replicas: Option<Limit>,
    /// Number of published ports
    #[arg(long, value_name = "N", value_parser = parse_count)]
    ports: Option<Limit>,
    /// Number of host names of sites
    #[arg(long, value_name = "N", value_parser = parse_count)]
    sites: Option<Limit>,
    /// What its containers may reach outside the cluster
    #[arg(long, value_enum)]
    egress: Option<EgressArg>,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum EgressArg {
    /// Public addresses, but not the LAN or the hosts; the default once an app has a deployer
    Internet,
    /// Everything that their host reaches
    Any,
}

/// An amount, or `None` to remove the limit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Limit(Option<u64>);

impl From<LimitArgs> for SetLimits {
    fn from(args: LimitArgs) -> Self {
        let LimitArgs { cpus, memory, volume_size, replicas, ports, sites, egress: _ } = args;
        let mut request = Self::default();
        let limits = [cpus, memory, volume_size, replicas, ports, sites];
        for (resource, limit) in ProjectResource::ALL.into_iter().zip(limits) {
            match limit {
                Some(Limit(None)) => request.remove.push(resource),
                Some(Limit(amount)) => *request.set.get_mut(resource) = amount,
                None => {}
            }
        }
        request
    }
}

pub(crate) async fn apps(context: &Context) -> CliResult {
    list(&context.client().projects().await?, context)?;
    Ok(Outcome::Done)
}

pub(crate) async fn run(command: RolesCommand, context: &Context) -> CliResult {
    let client = context.client();
    let maybe = |app: &AppName| {
        let check = format!("check with `muster access show {app}`");
        context.set_interrupt_hint(format!("it may have been stored; {check}"));
    };
    match command {
        RolesCommand::Show { app } => print(&client.project(&app).await?, context)?,
        RolesCommand::Grant { app, name, role } => {
            maybe(&app);
            let role = match role {
                RoleArg::Viewer => ProjectRole::Viewer,
                RoleArg::Deployer => ProjectRole::Deployer,
                RoleArg::Admin => ProjectRole::Admin,
            };
            let message = format!("`{name}` has the role `{role}` in app `{app}`");
            report(&client.grant_role(&app, &GrantRole { name, role }).await?, &message, context)?;
        }
        RolesCommand::Revoke { app, name, dry_run } if dry_run.is_set() => {
            let members = client.project(&app).await?.members;
            dry_run::require("member", &name, members.keys())?;
            let change = format!("take the role `{}` in app `{app}` from `{name}`", members[&name]);
            return dry_run::finish(&[change], context);
        }
        RolesCommand::Revoke { app, name, dry_run: _ } => {
            maybe(&app);
            let message = format!("`{name}` has no role in app `{app}`");
            report(&client.revoke_role(&app, &NameRequest { name }).await?, &message, context)?;
        }
        RolesCommand::Limit { app, limits } => {
            maybe(&app);
            let changed = set_limits(&app, limits, context).await?;
            context.printer.say_lines(&usage(&changed.project, printer::stderr_width()));
            report(&changed, &format!("app `{app}` has these limits"), context)?;
        }
    }
    Ok(Outcome::Done)
}

/// Warns if the containers of an app only reach the internet, which its first deployer brings about. The change
/// has been made by then, so an error here must not hide its result.
pub(crate) async fn warn_if_restricted(app: &AppName, context: &Context) {
    let project = context.client().project(app).await;
    if project.is_ok_and(|project| project.egress == Some(Egress::Internet)) {
        context.printer.warn(&format!(
            "containers of `{app}` reach the internet, but not the LAN or the hosts; to allow that, run \
             `muster access limit {app} --egress any`"
        ));
    }
}

/// Egress comes first, so that nothing changes if the agent is too old for it.
async fn set_limits(
    app: &AppName,
    limits: LimitArgs,
    context: &Context,
) -> Result<ProjectChanged, CliError> {
    let client = context.client();
    let egress = match limits.egress {
        None => return Ok(client.set_limits(app, &limits.into()).await?),
        Some(EgressArg::Internet) => Egress::Internet,
        Some(EgressArg::Any) => Egress::Any,
    };
    let first = client.set_egress(app, &SetEgress { egress }).await?;
    let request = SetLimits::from(limits);
    if request == SetLimits::default() {
        return Ok(first);
    }
    let ProjectChanged { project, stored, notes } = client.set_limits(app, &request).await?;
    let stored = if stored.changed { stored } else { first.stored };
    Ok(ProjectChanged { project, stored, notes: [first.notes, notes].concat() })
}

fn report(changed: &ProjectChanged, message: &str, context: &Context) -> Result<(), CliError> {
    context.print_if_json(changed)?;
    match changed.stored.changed {
        true => stored::report(changed.stored, message, context),
        false => context.printer.say(&format!("{message}; nothing changed")),
    }
    changed.notes.iter().for_each(|note| submit::show_advice(note, context));
    Ok(())
}

fn list(all: &[ProjectView], context: &Context) -> Result<(), CliError> {
    let columns = [
        Column::new("APP"),
        Column::new("CPUS"),
        Column::new("MEMORY"),
        Column::new("VOLUMES").optional(1),
        Column::new("REPLICAS"),
        Column::new("PORTS").optional(2),
        Column::new("SITES").optional(2),
        Column::wrapping("MEMBERS"),
    ];
    let row = |project: &ProjectView| {
        let amounts = ProjectResource::ALL.map(|resource| {
            let used = amount(resource, project.usage.get(resource));
            match project.limits.get(resource) {
                Some(limit) => format!("{used}/{}", amount(resource, Some(limit))),
                None => used,
            }
        });
        let members = show::or_dash(&show::list(project.members.keys()));
        [project.app.to_string()].into_iter().chain(amounts).chain([members]).collect()
    };
    context.print_list(all, |project| project.app.as_str(), &columns, row)
}

fn print(project: &ProjectView, context: &Context) -> Result<(), CliError> {
    if context.json {
        return context.printer.json(project);
    }
    let width = printer::stdout_width();
    let mut parts = vec![usage(project, width)];
    let members = project.members.iter().map(|(name, role)| vec![name.clone(), role.to_string()]);
    parts.extend(show::table_if_any(&["MEMBER", "ROLE"].map(Column::new), members, width));
    context.printer.data(&parts.join("\n\n"))?;
    for resource in ProjectResource::ALL {
        let both = project.usage.get(resource).zip(project.limits.get(resource));
        if both.is_some_and(|(used, limit)| used > limit) {
            context.printer.warn(&format!("`{}` exceeds its limit for {resource}", project.app));
        }
    }
    Ok(())
}

/// Formats a table with the usage and limit of each resource.
fn usage(project: &ProjectView, width: Option<u16>) -> String {
    let rows = ProjectResource::ALL.map(|resource| {
        let [used, limit] =
            [project.usage, project.limits].map(|all| amount(resource, all.get(resource)));
        vec![resource.to_string(), used, limit]
    });
    let egress = project.egress.unwrap_or_default().as_str();
    let rows = [&rows[..], &[["egress", "-", egress].map(str::to_owned).into()]].concat();
    show::table(&["RESOURCE", "USED", "LIMIT"].map(Column::new), &rows, width)
}

fn amount(resource: ProjectResource, amount: Option<u64>) -> String {
    let Some(amount) = amount else { return "-".to_owned() };
    match resource {
        ProjectResource::Cpu => show::cpus(amount),
        ProjectResource::Memory | ProjectResource::VolumeSize => show::bytes(amount),
        ProjectResource::Replicas | ProjectResource::Ports | ProjectResource::Sites => {
            amount.to_string()
        }
    }
}

/// Accepts what can be part of a URL. The agent checks the rest.
fn parse_app(text: &str) -> Result<AppName, String> {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    match !text.is_empty() && text.chars().all(is_plain) {
        true => Ok(AppName::new(text)),
        false => Err("use the name of an app: lowercase letters, digits, `-` and `_`".to_owned()),
    }
}

fn parse_limit(text: &str, amount: Option<u64>, expected: &str) -> Result<Limit, String> {
    match text == "none" || amount.is_some() {
        true => Ok(Limit(amount)),
        false => Err(format!("use {expected}, or `none`")),
    }
}

fn parse_cpus(text: &str) -> Result<Limit, String> {
    let cpus = text.parse::<f64>().ok().filter(|cpus| cpus.is_finite() && *cpus >= 0.0);
    parse_limit(text, cpus.map(|cpus| (cpus * 1000.0).round() as u64), "a number such as `2.5`")
}

fn parse_size(text: &str) -> Result<Limit, String> {
    parse_limit(text, parse_bytes(text), "a number with a unit, such as `4G`")
}

fn parse_count(text: &str) -> Result<Limit, String> {
    parse_limit(text, text.parse().ok(), "a whole number")
}
