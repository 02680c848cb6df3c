//! A Docker Compose project. Uses the `docker` program, so that the user's context, logins and builders apply.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tokio::io::AsyncReadExt;
use tokio::process::Child;

use super::{Inventory, Mounted, Place, Source, SourceKind, Storage, read_snapshot};
use crate::error::{Error, Problem, Result};
use crate::program::{Program, items, parse_objects, text};
use crate::shell::{Exit, INTERPRETER, Shell, within};
use muster_compose::project::Project;
use muster_kubernetes::{BuiltImage, HELPER_IMAGE};

/// Timeout of a build, a push, a pull, and the longest `stop_grace_period`.
const LONG_TIMEOUT: Duration = Duration::from_secs(2 * 3600);
/// Time after which services start again although their dependencies are not healthy.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(120);
/// Time for the helper container to end by itself.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A project on the local Docker engine.
pub struct DockerCompose {
    project: Project,
    compose_args: Vec<String>,
    /// The `docker run` of the helper container, which ends with its input, and so with this process.
    helper: RefCell<Option<Child>>,
}

/// A container before the stop.
#[derive(Serialize, Deserialize)]
struct Saved {
    restart: String,
    was_running: bool,
}

fn docker<'a>(args: impl IntoIterator<Item = &'a str>) -> Program {
    Program::new("docker").args(args)
}

fn label<'a>(container: &'a Value, name: &str) -> &'a str {
    text(&container["Config"]["Labels"][format!("com.docker.compose.{name}")])
}

fn is_running(container: &Value) -> bool {
    container["State"]["Running"] == true
}

/// Unlike its id, the name of a container stays the same when Docker Compose replaces it.
fn name(container: &Value) -> &str {
    text(&container["Name"]).trim_start_matches('/')
}

/// Returns the policy as `docker update` takes it.
fn restart_policy(container: &Value) -> String {
    let policy = &container["HostConfig"]["RestartPolicy"];
    match (text(&policy["Name"]), policy["MaximumRetryCount"].as_u64()) {
        ("", _) => "no".to_owned(),
        (name, Some(count @ 1..)) => format!("{name}:{count}"),
        (name, _) => name.to_owned(),
    }
}

async fn all_containers() -> Result<Vec<Value>> {
    let action = "list Docker's containers";
    let ids = docker(["ps", "--all", "--quiet"]).call(action).await?;
    if ids.trim().is_empty() {
        return Ok(Vec::new());
    }
    let (exit, output) =
        docker(["container", "inspect"]).args(ids.lines()).attempt(action, "").await?;
    if !exit.cause().contains("No such container") {
        exit.check(action)?;
    }
    parse_objects(&output, action)
}

impl DockerCompose {
    /// `compose_args` make Docker Compose read the same files.
    pub fn new(project: &Project, compose_args: Vec<String>) -> Self {
        Self { project: project.clone(), compose_args, helper: RefCell::default() }
    }

    fn owns(&self, container: &Value) -> bool {
        label(container, "project") == self.project.name
            // Other containers inherit the project's label from images that Docker Compose has built.
            && !label(container, "oneoff").is_empty()
            && container["Config"]["Labels"][muster_docker::label::APP].is_null()
    }

    /// Returns the containers in groups that only depend on earlier groups.
    async fn waves(&self) -> Result<Vec<Vec<Value>>> {
        let mut depths = BTreeMap::<&str, usize>::new();
        for _ in &self.project.services {
            for (key, service) in &self.project.services {
                let deepest =
                    service.depends_on.keys().filter_map(|key| depths.get(key.as_str())).max();
                depths.insert(key, deepest.map_or(0, |depth| depth + 1));
            }
        }
        let mut waves = BTreeMap::<_, Vec<Value>>::new();
        for container in all_containers().await?.into_iter().filter(|one| self.owns(one)) {
            waves
                .entry(depths.get(label(&container, "service")).copied())
                .or_default()
                .push(container);
        }
        Ok(waves.into_values().collect())
    }

    async fn await_health(&self) -> Result<()> {
        let start = Instant::now();
        let is_starting = |one: &Value| {
            self.owns(one) && is_running(one) && one["State"]["Health"]["Status"] == "starting"
        };
        while start.elapsed() < HEALTH_TIMEOUT && all_containers().await?.iter().any(is_starting) {
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    fn add_container(&self, container: &Value, inventory: &mut Inventory) {
        let name = name(container);
        let (service, is_own) = (label(container, "service"), self.owns(container));
        if is_own {
            let started = text(&container["State"]["StartedAt"]);
            inventory.last_start = inventory.last_start.as_str().max(started).to_owned();
            inventory.exists = true;
            if label(container, "oneoff") == "True" {
                return inventory.problems.extend(
                    is_running(container).then(|| Problem::OneOff { name: name.to_owned() }),
                );
            }
            let variables = items(&container["Config"]["Env"]).map(|pair| text(pair).to_owned());
            inventory.environments.entry(service.to_owned()).or_default().extend(variables);
            inventory.running.extend(is_running(container).then(|| service.to_owned()));
        }
        for mount in items(&container["Mounts"]) {
            let storage = match text(&mount["Type"]) {
                "volume" => Storage::Volume(text(&mount["Name"]).to_owned()),
                "bind" => Storage::Path(text(&mount["Source"]).into()),
                _ => continue,
            };
            let (place, is_writable) = (Place { host: None, storage }, mount["RW"] != false);
            if is_own {
                let target = Some(text(&mount["Destination"]).to_owned());
                inventory.mounts.insert(Mounted {
                    service: service.to_owned(),
                    target,
                    place,
                    is_writable,
                });
            } else if is_writable && is_running(container) {
                inventory.writers.insert((format!("container `{name}`"), place));
            }
        }
    }
}

#[async_trait(?Send)]
impl Source for DockerCompose {
    fn kind(&self) -> SourceKind {
        SourceKind::DockerCompose
    }

    async fn inventory(&self) -> Result<Inventory> {
        let mut inventory = Inventory::default();
        for container in all_containers().await? {
            self.add_container(&container, &mut inventory);
        }
        for name in docker(["volume", "ls", "--quiet"]).call("list Docker's volumes").await?.lines()
        {
            inventory.exists |=
                self.project.volumes.values().any(|one| !one.external && one.name == name);
            inventory
                .volumes
                .insert(Place { host: None, storage: Storage::Volume(name.to_owned()) });
        }
        Ok(inventory)
    }

    async fn open(&self, mounts: &[(Place, String)]) -> Result<Vec<Rc<dyn Shell>>> {
        if mounts.is_empty() {
            return Ok(Vec::new());
        }
        let name = format!("muster-migrate-{:08x}", rand::random::<u32>());
        let mut run = docker(["run", "--rm", "--interactive", "--name", &name, "--network=none"])
            .args(["--security-opt=label=disable"]);
        for (place, target) in mounts {
            let (kind, source) = match &place.storage {
                Storage::Volume(name) => ("volume,volume-nocopy", name.clone()),
                Storage::Path(path) => ("bind", path.display().to_string()),
            };
            // The option is a line of CSV.
            let [source, target] = [&source, target].map(|text| text.replace('"', "\"\""));
            run = run.args([format!(
                "--mount=type={kind},readonly,\"source={source}\",\"target={target}\""
            )]);
        }
        let action = "start the container that reads the data";
        let mut child = run.args([HELPER_IMAGE, "sh", "-c", "echo; exec cat"]).spawn()?;
        let stdout = child.stdout.as_mut().expect("it is piped");
        if within(LONG_TIMEOUT, action, async { Ok(stdout.read_u8().await) }).await?.is_err() {
            let mut exit = Exit::default();
            exit.add_errors(
                &child.wait_with_output().await.map(|ended| ended.stderr).unwrap_or_default(),
            );
            let mut lines = exit.lines();
            lines.retain(|line| !line.contains("--help"));
            return Err(Error::failed(action, lines.join("; ")));
        }
        self.helper.replace(Some(child));
        let shell: Rc<dyn Shell> =
            Rc::new(docker(["exec", "--interactive", &name]).args(INTERPRETER));
        Ok(vec![shell; mounts.len()])
    }

    async fn close(&self) -> Result<()> {
        if let Some(mut child) = self.helper.take() {
            // Waiting closes the input, after which Docker removes the container in any case.
            let _ = tokio::time::timeout(CLOSE_TIMEOUT, child.wait()).await;
        }
        Ok(())
    }

    async fn publish(&self, BuiltImage { service, local, remote }: &BuiltImage) -> Result<()> {
        let action = format!("build the image of service `{service}`");
        let has_plugin = docker(["compose", "version"]).call(&action).await.is_ok();
        let compose = if has_plugin { docker(["compose"]) } else { Program::new("docker-compose") };
        let profiles = self.project.services.values().flat_map(|service| &service.profiles);
        let compose =
            compose.args(&self.compose_args).args(profiles.map(|name| format!("--profile={name}")));
        let build = compose.args(["--project-name", &self.project.name, "build", service]);
        let (exit, output) = build.waiting(LONG_TIMEOUT).attempt(&action, "").await?;
        if !exit.is_success {
            // The log of the build is on standard output.
            let mut both = Exit::default();
            both.add_errors(&[output, exit.lines().join("\n").into()].join(&b'\n'));
            return both.check(&action);
        }
        let action = format!("push `{remote}`");
        docker(["tag", local, remote]).call(&action).await?;
        let (exit, _) = docker(["push", remote]).waiting(LONG_TIMEOUT).attempt(&action, "").await?;
        if exit.is_success {
            Ok(())
        } else {
            Err(Problem::Push { image: remote.clone(), cause: exit.cause() }.into())
        }
    }

    async fn snapshot(&self, earlier: &Value) -> Result<Value> {
        let mut all: BTreeMap<String, Saved> = read_snapshot(earlier)?;
        for container in self.waves().await?.iter().flatten() {
            let new = Saved { restart: restart_policy(container), was_running: false };
            all.entry(name(container).to_owned()).or_insert(new).was_running |=
                is_running(container);
        }
        Ok(json!(all))
    }

    async fn stop(&self) -> Result<()> {
        let (waves, action) = (self.waves().await?, "stop the source");
        // Docker starts stopped containers with `restart: always` when it starts itself.
        let restarting: Vec<&str> =
            waves.iter().flatten().filter(|one| restart_policy(one) != "no").map(name).collect();
        if !restarting.is_empty() {
            docker(["update", "--restart=no"]).args(restarting).call(action).await?;
        }
        for wave in waves.iter().rev() {
            docker(["stop"]).args(wave.iter().map(name)).waiting(LONG_TIMEOUT).call(action).await?;
        }
        Ok(())
    }

    async fn start(&self, snapshot: &Value) -> Result<()> {
        let mut all: BTreeMap<String, Saved> = read_snapshot(snapshot)?;
        let action = "start the source again";
        let mut problems = Vec::new();
        for wave in self.waves().await? {
            for container in &wave {
                let Some(Saved { restart, was_running }) = all.remove(name(container)) else {
                    continue;
                };
                if restart != restart_policy(container) {
                    docker(["update", "--restart", &restart, name(container)]).call(action).await?;
                }
                // One broken container must not keep the others down.
                if was_running
                    && let Err(error) = docker(["start", name(container)]).call(action).await
                {
                    problems.extend(error.problems);
                }
            }
            self.await_health().await?;
        }
        if all.values().any(|saved| saved.was_running) && self.inventory().await?.running.is_empty()
        {
            problems.push(Problem::SourceRemoved);
        }
        Error::check(problems)
    }
}
