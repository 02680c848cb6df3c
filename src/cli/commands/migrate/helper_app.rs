//! A temporary app that mounts the data of another one read-only, with one container on each of its hosts. A one-off
//! run would inherit the hooks and dependencies of a service, and only see the data of its first replica.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt, stream};
use serde_json::json;
use tokio::sync::mpsc::{Receiver, Sender};

use crate::commands::down;
use crate::deploy::submit::{Wait, apply};
use crate::errors::{CliError, if_found};
use crate::{Context, args};
use muster_api::client::Client;
use muster_api::console::FRAME_MAX;
use muster_api::{ExecRequest, Frame, SubmitRequest};
use muster_compose::project::Project;
use muster_docker::stream_of;
use muster_kubernetes::HELPER_IMAGE;
use muster_migrate::{Error, Exit, INTERPRETER, Place, Shell, Storage};
use muster_model::{
    AppName, CommandKind, Hook, HostId, Intent, MIGRATION_HELPER_COMMAND, Mount, MountSource,
    ServiceName, VolumeSpec,
};

/// Maximum time to pull the image and start the containers.
const TIMEOUT: Duration = Duration::from_secs(300);

pub(super) fn name(app: &AppName) -> AppName {
    AppName::new(format!("{app}-muster-migrate"))
}

/// Starts the helpers, and returns a shell for each mount.
pub(super) async fn start(
    app: &AppName,
    mounts: &[(Place, String)],
    context: &Context,
) -> Result<Vec<Rc<dyn Shell>>, CliError> {
    if mounts.is_empty() {
        return Ok(Vec::new());
    }
    remove(app, context).await?;
    let (app, client) = (name(app), context.client());
    let hosts: BTreeSet<&String> = mounts.iter().flat_map(|(place, _)| &place.host).collect();
    let keys: BTreeMap<_, _> =
        hosts.into_iter().zip(1..).map(|(host, n)| (host, format!("reader{n}"))).collect();
    let mut project = json!({"name": app});
    for (host, key) in &keys {
        project["services"][key] = json!({
            "image": HELPER_IMAGE,
            "command": ["sh", "-c", "trap exit TERM; sleep 2147483647 & wait"],
            "network_mode": "none",
            "security_opt": ["label=disable"],
            "deploy": {"placement": {"constraints": [format!("node.hostname == {host}")]}},
        });
    }
    let project: Project = serde_json::from_value(project).expect("the project is valid");
    let origin = muster_translate::Context {
        host: HostId::new(""),
        remote: false,
        command: MIGRATION_HELPER_COMMAND.to_owned(),
        at: args::now(),
    };
    let mut revision = muster_translate::translate(&project, &origin).revision;
    let mut shells = Vec::<Rc<dyn Shell>>::new();
    // Added afterwards, because the translation would include the files of this machine.
    for (index, (Place { host, storage }, target)) in mounts.iter().enumerate() {
        let source = match storage {
            Storage::Volume(name) => {
                let key = format!("data{index}");
                revision.volumes.insert(
                    key.clone(),
                    VolumeSpec { name: name.clone(), external: true, ..VolumeSpec::default() },
                );
                MountSource::Volume { name: key, nocopy: true, subpath: None }
            }
            Storage::Path(path) => MountSource::Bind {
                path: path.display().to_string(),
                create: false,
                propagation: None,
                recursive: None,
                selinux: None,
            },
        };
        let service = ServiceName::new(&keys[host.as_ref().expect("the caller reads local data")]);
        let mount = Mount { target: target.clone(), read_only: true, source };
        revision
            .deployments
            .entry(service.clone())
            .and_modify(|one| one.container.mounts.push(mount));
        let hook = Hook { command: INTERPRETER.map(str::to_owned).into(), ..Hook::default() };
        let request = ExecRequest {
            app: app.clone(),
            service,
            index: None,
            hook,
            terminal: None,
            detach: false,
        };
        shells.push(Rc::new(Reader { client: client.clone(), request }));
    }
    let started = apply(
        context,
        &client,
        SubmitRequest::new(revision, None, MIGRATION_HELPER_COMMAND),
        Wait::Started(TIMEOUT),
    )
    .await;
    started.map_err(|error| error.within(app.as_str()))?;
    Ok(shells)
}

/// Removes the helpers of an app, if there are any.
pub(super) async fn remove(app: &AppName, context: &Context) -> Result<(), CliError> {
    let app = name(app);
    match if_found(context.client().revision(&app).await)?.filter(|one| one.intent == Intent::Run) {
        None => Ok(()),
        Some(revision) if revision.origin.kind() == CommandKind::MigrationHelper => {
            // All its volumes are external, so none is deleted. An app that is merely down would still reserve them.
            down::remove(&app, true, Wait::Ready(TIMEOUT), context).await.map(drop)
        }
        Some(_) => Err(CliError::user(format!("the migration needs the name of app `{app}`"))
            .hint(format!("remove it with `muster down -p {app}`"))),
    }
}

struct Reader {
    client: Client,
    request: ExecRequest,
}

#[async_trait(?Send)]
impl Shell for Reader {
    async fn run(&self, input: Receiver<Bytes>, output: Sender<Bytes>) -> Result<Exit, Error> {
        let frames = stream_of(input).flat_map(|chunk| {
            stream::iter(
                chunk
                    .chunks(FRAME_MAX)
                    .map(|part| Frame::Input(chunk.slice_ref(part)))
                    .collect::<Vec<_>>(),
            )
        });
        // The end of the stream would mean that the client has disconnected.
        let frames =
            Box::pin(frames.chain(stream::iter([Frame::InputEnd])).chain(stream::pending()));
        let mut frames = self.client.exec(&self.request, frames).await.map_err(CliError::from)?;
        let mut exit = Exit::default();
        while let Some(frame) = frames.next().await {
            match frame.map_err(CliError::from)? {
                Frame::Output(chunk) => drop(output.send(chunk).await),
                Frame::Errors(chunk) => exit.add_errors(&chunk),
                Frame::Ended(code) => {
                    exit.is_success = code == 0;
                    return Ok(exit);
                }
                Frame::Failed(error) => return Err(CliError::from(error).into()),
                Frame::Begun
                | Frame::Alive
                | Frame::Input(_)
                | Frame::InputEnd
                | Frame::Resize(_) => {}
            }
        }
        Err(Error::failed("read the data", "the agent closed the connection"))
    }
}
