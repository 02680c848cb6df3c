//! The replicas of the last catalog, and their recent events.

use std::collections::{BTreeMap, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::{StreamExt, stream};
use jiff::Timestamp;
use serde_json::Value;
use tokio::sync::broadcast;

use crate::events::{self, Event};
use crate::paths::Paths;
use crate::proxies::{self, Gateways};
use crate::{http, peers, render};
use muster_model::catalog::{Catalog, EngineLocation, Entry};

/// Number of events to keep for `since`, and for slow readers.
const EVENTS_MAX: usize = 1024;
/// How long a change waits for the details of new containers. Later details arrive with the next update.
const DETAILS_TIMEOUT: Duration = Duration::from_millis(400);
/// Number of containers to inspect at once.
const INSPECTIONS_MAX: usize = 16;

#[derive(Debug)]
pub(crate) struct Replica {
    pub(crate) entry: Entry,
    /// The replica as `docker inspect` shows it.
    pub(crate) json: Value,
    /// What the sockets of other projects show instead, if members control it.
    public: Option<Arc<Self>>,
    has_details: bool,
    gateways: Gateways,
}

impl Replica {
    fn new(entry: &Entry, json: Value, has_details: bool, gateways: Gateways) -> Self {
        let public = entry.public_labels.as_ref().map(|labels| {
            let json = render::with_labels(&json, labels);
            Arc::new(Self {
                entry: entry.clone(),
                json,
                public: None,
                has_details,
                gateways: Gateways::new(),
            })
        });
        Self { entry: entry.clone(), json, public, has_details, gateways }
    }

    /// Returns the replica as the sockets of other projects show it.
    pub(crate) fn public(self: &Arc<Self>) -> Arc<Self> {
        Arc::clone(self.public.as_ref().unwrap_or(self))
    }

    fn events(&self, actions: &[String], at: Timestamp) -> impl Iterator<Item = Event> {
        actions.iter().map(move |action| Event {
            public: self
                .public
                .as_ref()
                .map(|it| Box::new(Event::new(action, &it.entry, &it.json, at))),
            ..Event::new(action, &self.entry, &self.json, at)
        })
    }
}

/// Replicas by container id.
pub(crate) type Replicas = BTreeMap<String, Arc<Replica>>;

#[derive(Debug, Default)]
struct State {
    replicas: Replicas,
    history: VecDeque<Arc<Event>>,
    /// Details that are not merged yet, by id; `None` while they are fetched.
    details: BTreeMap<String, Option<Value>>,
}

#[derive(Debug)]
pub(crate) struct Store {
    pub(crate) paths: Paths,
    state: Mutex<State>,
    events: broadcast::Sender<Arc<Event>>,
}

impl Store {
    pub(crate) fn new(paths: Paths) -> Self {
        Self { paths, state: Mutex::default(), events: broadcast::Sender::new(EVENTS_MAX) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn replicas(&self) -> Replicas {
        self.lock().replicas.clone()
    }

    /// Returns the past events, and a receiver for all later events.
    pub(crate) fn subscribe(&self) -> (VecDeque<Arc<Event>>, broadcast::Receiver<Arc<Event>>) {
        let state = self.lock();
        (state.history.clone(), self.events.subscribe())
    }

    /// Serves a catalog, and announces what has changed.
    pub(crate) async fn update(self: &Arc<Self>, catalog: &Catalog) {
        let fetches = stream::iter(self.claim_missing(catalog));
        let store = Arc::clone(self);
        let fetches = fetches.for_each_concurrent(INSPECTIONS_MAX, move |(id, entry)| {
            Arc::clone(&store).fetch(id, entry)
        });
        // Slow fetches continue in the background.
        _ = tokio::time::timeout(DETAILS_TIMEOUT, tokio::spawn(fetches)).await;
        self.apply(catalog);
    }

    /// Returns the replicas whose details the caller has to fetch.
    fn claim_missing(&self, catalog: &Catalog) -> Vec<(String, Entry)> {
        let mut state = self.lock();
        let is_missing = |id, entry: &Entry| {
            // A container gets its gateways when it starts.
            let has_started = |old: &Entry| {
                entry.engine == EngineLocation::Local
                    && render::is_running(entry)
                    && (!render::is_running(old) || old.started != entry.started)
            };
            !state.details.contains_key(id)
                && state.replicas.get(id).is_none_or(|it| !it.has_details || has_started(&it.entry))
        };
        let missing = catalog.replicas.iter().filter(|(id, entry)| is_missing(*id, entry));
        let missing: Vec<_> = missing.map(|(id, entry)| (id.clone(), entry.clone())).collect();
        state.details.extend(missing.iter().map(|(id, _)| (id.clone(), None)));
        missing
    }

    async fn fetch(self: Arc<Self>, id: String, entry: Entry) {
        let details =
            http::json(peers::get(&self.paths, &entry.engine, &format!("/containers/{id}/json")))
                .await;
        match details.ok().filter(|details| details["Config"].is_object()) {
            Some(details) => self.lock().details.insert(id, Some(details)),
            None => self.lock().details.remove(&id),
        };
    }

    fn apply(&self, catalog: &Catalog) {
        let (state, now) = (&mut *self.lock(), Timestamp::now());
        let (mut previous, mut changes) = (std::mem::take(&mut state.replicas), Vec::new());
        let reader_networks = proxies::reader_networks(catalog);
        for (id, entry) in &catalog.replicas {
            let (old, fetched) =
                (previous.remove(id), state.details.get(id).and_then(Option::as_ref));
            let details =
                fetched.or(old.as_ref().filter(|old| old.has_details).map(|old| &old.json));
            let entry = &*proxies::shown(entry, details, &reader_networks);
            let unchanged = old.clone().filter(|old| old.entry == *entry && fetched.is_none());
            let new = unchanged.unwrap_or_else(|| {
                let local = fetched.filter(|_| entry.engine == EngineLocation::Local);
                let known = || Some(old.as_ref()?.gateways.clone());
                let gateways = local.map(proxies::gateways).or_else(known).unwrap_or_default();
                let mut json = render::inspect(id, entry, details);
                proxies::add_gateways(&mut json, &gateways);
                let actions = events::actions(
                    old.as_ref().map(|old| &old.entry),
                    Some(entry),
                    fetched.is_some(),
                );
                let replica = Replica::new(entry, json, details.is_some(), gateways);
                changes.extend(replica.events(&actions, now));
                Arc::new(replica)
            });
            state.replicas.insert(id.clone(), new);
        }
        state.details.retain(|_, details| details.is_none());
        for old in previous.values() {
            let actions = events::actions(Some(&old.entry), None, false);
            changes.extend(old.events(&actions, now));
        }
        for event in changes.into_iter().map(Arc::new) {
            state.history.push_back(Arc::clone(&event));
            // There may be no readers.
            _ = self.events.send(event);
        }
        state.history.drain(..state.history.len().saturating_sub(EVENTS_MAX));
    }
}
