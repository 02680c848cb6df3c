//! Answers reads with the replicas that a socket may see, and the other containers of this host.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::future::ready;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryStreamExt};
use http_body_util::{BodyExt, StreamBody};
use hyper::StatusCode;
use hyper::body::Frame;
use jiff::Timestamp;
use serde_json::{Value, json};
use tokio::io::AsyncBufReadExt;
use tokio_util::io::StreamReader;

use crate::http::{self, Error, Response};
use crate::peers;
use crate::query::Query;
use crate::render::{self, is_replica, items, text};
use crate::store::{Replica, Replicas, Store};
use muster_model::catalog::{EngineLocation, EntryState};
use muster_model::{AppName, DOCKER_API_LABEL, DockerSocket, normal_reference};

/// What a read-only socket shows of `docker info`. The rest may contain credentials of proxies and mirrors.
const PUBLIC_INFO: [&str; 11] = [
    "ID",
    "Name",
    "ServerVersion",
    "OSType",
    "OperatingSystem",
    "KernelVersion",
    "Architecture",
    "NCPU",
    "MemTotal",
    "CgroupVersion",
    "SystemTime",
];

/// How Docker lists a container in its first seconds.
const JUST_STARTED: [&str; 3] = ["Up Less than a second", "Up 1 second", "Up 2 seconds"];
/// Maximum time that a list waits for the agent to report a reader. Clients have timeouts of 10 s or more.
const CATALOG_TIMEOUT: Duration = Duration::from_secs(3);

/// The view through one socket.
#[derive(Debug, Clone)]
pub(crate) struct Reader {
    pub(crate) store: Arc<Store>,
    pub(crate) socket: DockerSocket,
}

impl Reader {
    fn project(&self) -> Option<&AppName> {
        match &self.socket {
            DockerSocket::Project(app) => Some(app),
            DockerSocket::Cluster | DockerSocket::ReadOnly => None,
        }
    }

    fn sees(&self, app: &AppName) -> bool {
        self.project().is_none_or(|own| own == app)
    }

    fn is_read_only(&self) -> bool {
        self.socket != DockerSocket::Cluster
    }

    fn replicas(&self) -> Replicas {
        let mut all = self.store.replicas();
        all.retain(|_, replica| self.sees(&replica.entry.app));
        if self.project().is_none() {
            all.values_mut().for_each(|replica| *replica = replica.public());
        }
        all
    }

    pub(crate) async fn engine(&self, target: &str) -> Result<Value, Error> {
        http::json(http::get(&self.store.paths.engine, target)).await
    }

    /// Returns a list from this host's engine, unless the socket belongs to a project.
    async fn local(&self, target: &str) -> Result<Value, Error> {
        if self.project().is_some() { Ok(Value::Null) } else { self.engine(target).await }
    }

    pub(crate) async fn info(&self) -> Result<Value, Error> {
        let mut info = self.engine("/info").await?;
        if self.is_read_only() {
            info = PUBLIC_INFO.iter().map(|key| (*key, info[*key].clone())).collect();
        }
        let all = self.containers(&Query::parse("", "all=1")?).await?;
        let [running, paused] = ["running", "paused"]
            .map(|state| items(&all).filter(|it| it["State"] == state).count());
        let total = items(&all).count();
        for (key, count) in [
            ("", total),
            ("Running", running),
            ("Paused", paused),
            ("Stopped", total - running - paused),
        ] {
            info[format!("Containers{key}")] = count.into();
        }
        Ok(info)
    }

    pub(crate) async fn containers(&self, query: &Query) -> Result<Value, Error> {
        let local = self.local(&query.target("/containers/json")).await?;
        self.await_new_readers(&local).await;
        let limit =
            query.parameters.get("limit").and_then(|text| text.parse().ok()).filter(|n| *n > 0);
        let with_stopped =
            query.flag("all") || limit.is_some() || query.filters.contains_key("status");
        let mut all: Vec<Value> =
            items(&local).filter(|it| !is_replica(&it["Labels"])).cloned().collect();
        for (id, replica) in self.replicas() {
            let Replica { entry, json, .. } = &*replica;
            let test = |key: &str, value: &str| match key {
                "id" => id.starts_with(value),
                "name" => query.name_matches(value, text(&json["Name"])),
                "status" => render::state(entry) == value,
                "health" => render::health(entry).unwrap_or("none") == value,
                "ancestor" => {
                    normal_reference(&entry.image) == normal_reference(value)
                        || json["Image"] == value
                }
                "network" => entry
                    .networks
                    .keys()
                    .any(|name| name == value || render::network_id(name) == value),
                // Only an engine can evaluate the other filters.
                _ => items(&local).any(|it| it["Id"] == id),
            };
            if (with_stopped || render::is_running(entry))
                && query.matches(&json["Config"]["Labels"], test)
            {
                all.push(render::summary(entry, json, Timestamp::now()));
            }
        }
        all.sort_by_key(|container| Reverse(container["Created"].as_u64()));
        all.truncate(limit.unwrap_or(usize::MAX));
        Ok(all.into())
    }

    /// Waits until the catalog has the readers that the engine has just started. nginx-proxy crashes if its first list
    /// lacks its own container, and would do so after each restart.
    async fn await_new_readers(&self, local: &Value) {
        let is_new = |it: &&Value| {
            it["Labels"].get(DOCKER_API_LABEL).is_some()
                && JUST_STARTED.iter().any(|status| text(&it["Status"]).starts_with(status))
        };
        let new = Vec::from_iter(items(local).filter(is_new).map(|it| text(&it["Id"])));
        let has_started = |replica: &Arc<Replica>| {
            !matches!(replica.entry.state, EntryState::Created | EntryState::Exited(_))
        };
        let is_listed = |id: &&str| self.store.replicas().get(*id).is_some_and(has_started);
        let wait = async {
            let (_, mut events) = self.store.subscribe();
            while !new.iter().all(is_listed) {
                // Missed events do not matter.
                _ = events.recv().await;
            }
        };
        if !new.is_empty() {
            // An incomplete list is better than none.
            _ = tokio::time::timeout(CATALOG_TIMEOUT, wait).await;
        }
    }

    /// Finds a container by its name, or else by a prefix of its id.
    async fn find(&self, name: &str, query: &Query) -> Result<(Value, EngineLocation), Error> {
        let replicas = self.replicas();
        let found = |replica: &Arc<Replica>| (replica.json.clone(), replica.entry.engine.clone());
        // During a move, two hosts use the name.
        let named = replicas.values().filter(|it| it.entry.name == name);
        if let Some(replica) =
            replicas.get(name).or(named.max_by_key(|it| render::is_running(&it.entry)))
        {
            return Ok(found(replica));
        }
        let local = match self.local(&query.target(&format!("/containers/{name}/json"))).await {
            Err(Error { status: StatusCode::NOT_FOUND, .. }) => Value::Null,
            local => local?,
        };
        let by_prefix: Vec<_> = replicas.iter().filter(|(id, _)| id.starts_with(name)).collect();
        let is_foreign = local.is_object() && !is_replica(&local["Config"]["Labels"]);
        match by_prefix[..] {
            [(_, replica)] if !is_foreign => Ok(found(replica)),
            _ if is_foreign => Ok((local, EngineLocation::Local)),
            // A container may inspect itself before it is in the catalog.
            _ if local.is_object() && !self.is_read_only() => {
                Ok((render::unlisted(&local), EngineLocation::Local))
            }
            _ => Err(Error::new(StatusCode::NOT_FOUND, format!("No such container: {name}"))),
        }
    }

    pub(crate) async fn inspect(&self, name: &str, query: &Query) -> Result<Value, Error> {
        let (mut container, _) = self.find(name, query).await?;
        if self.is_read_only() {
            render::redact(&mut container);
        }
        Ok(container)
    }

    /// Returns the logs or statistics of a container from its engine.
    pub(crate) async fn stream(
        &self,
        name: &str,
        kind: &str,
        mut query: Query,
    ) -> Result<Response, Error> {
        let (container, engine) = self.find(name, &query).await?;
        if self.is_read_only() {
            // The details may contain environment values.
            query.parameters.remove("details");
        }
        let target = query.target(&format!("/containers/{}/{kind}", text(&container["Id"])));
        peers::get(&self.store.paths, &engine, &target).await
    }

    fn cluster_networks(&self) -> BTreeMap<String, Value> {
        let mut networks = BTreeMap::new();
        for (id, replica) in self.replicas() {
            for (name, address) in replica.entry.networks.iter().filter(|(name, _)| *name != "host")
            {
                let network = networks.entry(name.clone()).or_insert_with(|| render::network(name));
                if let Some(address) = address {
                    network["Containers"][&id] =
                        json!({"Name": replica.entry.name, "IPv4Address": format!("{address}/32")});
                }
            }
        }
        networks
    }

    pub(crate) async fn networks(&self, query: &Query) -> Result<Value, Error> {
        let (local, own) = (self.local(&query.target("/networks")).await?, self.cluster_networks());
        let local = items(&local)
            .filter(|it| !is_replica(&it["Labels"]) && !own.contains_key(text(&it["Name"])));
        let matching = own.values().filter(|network| {
            query.matches(&network["Labels"], |key, value| match key {
                "name" => query.name_matches(value, text(&network["Name"])),
                "id" => text(&network["Id"]).starts_with(value),
                _ => [("driver", "bridge"), ("scope", "local"), ("type", "custom")]
                    .contains(&(key, value)),
            })
        });
        Ok(matching.chain(local).cloned().collect())
    }

    pub(crate) async fn network(&self, name: &str, query: &Query) -> Result<Value, Error> {
        let is_it = |it: &Value| {
            it["Name"] == name || name.len() >= 12 && text(&it["Id"]).starts_with(name)
        };
        match self.cluster_networks().into_values().find(is_it) {
            Some(network) => Ok(network),
            None if self.project().is_some() => {
                Err(Error::new(StatusCode::NOT_FOUND, format!("network {name} not found")))
            }
            None => self.engine(&query.target(&format!("/networks/{name}"))).await,
        }
    }

    /// Streams events. Without `until`, the stream ends if events may be lost, so that the client lists again.
    pub(crate) async fn events(&self, query: Query) -> Result<Response, Error> {
        let (since, until) = (query.time("since")?, query.time("until")?);
        let (mut past, later) = self.store.subscribe();
        past.retain(|event| since.or(until).is_some() && Some(event.at) >= since);
        let end = || stream::iter(until.is_none().then_some(None));
        let local = match self.project() {
            Some(_) => stream::empty().boxed(),
            None => self.local_events(&query).await?.map(Some).chain(end()).boxed(),
        };
        let left = until.map_or(Duration::MAX, |until| {
            Timestamp::now().duration_until(until).try_into().unwrap_or_default()
        });
        let later =
            stream::unfold(later, |mut later| async { Some((later.recv().await.ok()?, later)) });
        let reader = self.clone();
        let own = stream::iter(past).chain(later.take_until(tokio::time::sleep(left))).filter_map(
            move |event| {
                let public = event.public.as_deref().filter(|_| reader.project().is_none());
                let event = public.unwrap_or(&event);
                let is_wanted = reader.sees(&event.app)
                    && event.matches(&query)
                    && until.is_none_or(|until| event.at <= until);
                ready(is_wanted.then(|| Some(event.json.clone())))
            },
        );
        let all = stream::select(own.chain(end()), local).scan((), |_, event| ready(event));
        let frames = all.map(|event| Ok(Frame::data(Bytes::from(format!("{event}\n")))));
        Ok(http::respond(StreamBody::new(frames).boxed_unsync()))
    }

    async fn local_events(&self, query: &Query) -> Result<BoxStream<'static, Value>, Error> {
        let response = http::get(&self.store.paths.engine, &query.target("/events")).await?;
        if !response.status().is_success() {
            return Err(Error::new(response.status(), "the engine rejected this events request"));
        }
        let lines = StreamReader::new(TryStreamExt::map_err(
            response.into_body().into_data_stream(),
            io::Error::other,
        ))
        .lines();
        let events = stream::unfold(lines, |mut lines| async {
            Some((serde_json::from_str::<Value>(&lines.next_line().await.ok()??).ok()?, lines))
        });
        let is_read_only = self.is_read_only();
        Ok(events
            .filter(move |event| {
                // Exec events contain the command line, which may have a password.
                let is_private = is_read_only && text(&event["Action"]).starts_with("exec_");
                ready(!is_private && !is_replica(&event["Actor"]["Attributes"]))
            })
            .boxed())
    }
}
