//! `muster image registry`, and logins that `up` shares with the cluster.

use std::collections::BTreeSet;

use data_encoding::BASE64;

use crate::Context;
use crate::connection::remote::TOKEN_VARIABLE;
use crate::deploy::stored;
use crate::errors::{CliError, CliResult, Kind, Outcome};
use crate::flags::dry_run::{self, DryRun};
use crate::ui::show::Column;
use crate::ui::{show, terminal};
use muster_api::client::Client;
use muster_api::{StoreRequest, StoredView, UnstoreRequest};
use muster_docker::logins;
use muster_model::{
    DOCKER_HUB, RegistryLogin, Revision, StoredKind, StoredName, registry_of_address,
    registry_of_image,
};

/// Manage logins for image registries
///
/// The cluster stores one login for each registry, and every host uses it to pull images. Passwords
/// are encrypted on disk and never shown.
#[derive(Debug, clap::Args)]
pub(crate) struct RegistryArgs {
    #[command(subcommand)]
    command: RegistryCommand,
}

#[derive(Debug, clap::Subcommand)]
enum RegistryCommand {
    /// Log in to a registry on all hosts
    ///
    /// The registry checks the login before it is stored.
    Login(LoginArgs),
    /// Remove the login for a registry from all hosts
    Logout {
        /// Address of the registry [default: Docker Hub]
        registry: Option<String>,
        #[command(flatten)]
        dry_run: DryRun,
    },
    /// List registries with a login
    Ls,
}

#[derive(Debug, clap::Args)]
struct LoginArgs {
    /// Address of the registry [default: Docker Hub]
    registry: Option<String>,
    /// User name [default: asks for it]
    #[arg(short, long, value_name = "NAME")]
    username: Option<String>,
    /// Read the password from standard input
    #[arg(long)]
    password_stdin: bool,
}

pub(crate) async fn run(args: RegistryArgs, context: &Context) -> CliResult {
    match args.command {
        RegistryCommand::Login(args) => login(args, context).await,
        RegistryCommand::Logout { registry, dry_run } => {
            let registry = name(registry.as_deref());
            if dry_run.is_set() {
                let all = stored::of_kind(StoredKind::Login, context).await?;
                let known = all.iter().map(|file| &file.name.name);
                return dry_run::remove("login", &registry, known, context);
            }
            let request = UnstoreRequest { kind: StoredKind::Login, names: vec![registry.clone()] };
            let changed = context.client().unstore(&request).await?;
            let message = format!("the login for `{registry}` was removed");
            stored::finish(changed, &message, context)
        }
        RegistryCommand::Ls => {
            let all = stored::of_kind(StoredKind::Login, context).await?;
            let columns = [Column::new("REGISTRY"), Column::new("UPDATED")];
            let row = |file: &StoredView| vec![file.name.name.clone(), show::time(file.updated)];
            context.print_list(&all, |file| &file.name.name, &columns, row)?;
            if all.is_empty() {
                context
                    .printer
                    .say("no logins; add one with `muster image registry login REGISTRY`");
            }
            Ok(Outcome::Done)
        }
    }
}

/// Returns the name of a registry from its address.
fn name(address: Option<&str>) -> String {
    address.map_or(DOCKER_HUB, registry_of_address).to_owned()
}

async fn login(args: LoginArgs, context: &Context) -> CliResult {
    context.set_interrupt_hint("nothing was changed");
    let registry = name(args.registry.as_deref());
    let username = match args.username {
        Some(name) => name,
        None if terminal::can_prompt() && !args.password_stdin => {
            let question = format!("user name for `{registry}`: ");
            terminal::prompt(&context.printer, &question, false).await?
        }
        None => return Err(CliError::new(Kind::Usage, "specify the user with `--username`")),
    };
    let password = if args.password_stdin {
        terminal::secret_from_stdin("password")?
    } else if terminal::can_prompt() {
        terminal::prompt(&context.printer, "password or access token: ", true).await?
    } else {
        return Err(CliError::new(Kind::Usage, "pass the password with `--password-stdin`"));
    };
    let login = RegistryLogin { registry, username, password, identity_token: None };
    let client = context.client();
    let known = client.stored().await?;
    let request = request(&login, &known)?;
    let changed = client.store(&request).await?;
    stored::finish(changed, &format!("the {} is stored", request.name), context)
}

fn request(login: &RegistryLogin, known: &[StoredView]) -> Result<StoreRequest, CliError> {
    let name = StoredName { kind: StoredKind::Login, name: login.registry.clone() };
    let json = serde_json::to_vec(login)
        .map_err(|error| CliError::cluster(format!("bug: cannot encode a login: {error}")))?;
    let replace = known.iter().any(|file| file.name == name);
    let (content, labels) = (BASE64.encode(&json), Default::default());
    Ok(StoreRequest { name, content, labels, replace })
}

/// Stores the logins of `docker login` on this machine for the registries of an app's images, unless the cluster has a
/// login. Logins that expire are used where they are issued.
pub(crate) async fn share(
    revision: &Revision,
    client: &Client,
    context: &Context,
) -> Result<(), CliError> {
    let images = revision.all_deployments().flat_map(|(_, deployment)| deployment.containers());
    let registries: BTreeSet<&str> =
        images.map(|container| registry_of_image(&container.image)).collect();
    // A deploy token may not store logins, and asking would put a refusal in the audit log.
    if std::env::var_os(TOKEN_VARIABLE).is_some_and(|token| !token.is_empty()) {
        return Ok(());
    }
    // Older agents store no logins.
    let Ok(known) = client.stored().await else { return Ok(()) };
    let is_known = |registry: &&str| {
        known.iter().any(|file| file.name.kind == StoredKind::Login && file.name.name == *registry)
    };
    for registry in registries.into_iter().filter(|registry| !is_known(registry)) {
        let login = match logins::find(registry).await {
            Ok(Some(found)) if !found.expires => found.login,
            Ok(_) => continue,
            Err(reason) => {
                context.printer.warn(&format!("no login for `{registry}`: {reason}"));
                continue;
            }
        };
        match client.store(&request(&login, &known)?).await {
            Ok(_) => context.printer.say(&format!(
                "stored your login for `{registry}` in the cluster, so that every host can pull \
                 from it; `muster image registry logout {registry}` removes it"
            )),
            Err(error) => context.printer.warn(&format!(
                "your login for `{registry}` was not stored in the cluster: {error}"
            )),
        }
    }
    Ok(())
}
