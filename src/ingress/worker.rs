//! The state of a thread that serves connections. There is one per processor, and nothing that a request needs is
//! locked by another thread.

use std::cell::RefCell;
use std::collections::HashMap;
use std::fs::File;
use std::rc::Rc;
use std::sync::{Arc, PoisonError, RwLock};

use muster_model::Challenge;
use rustls::ServerConfig;
use tokio::sync::watch;

use crate::access::Log;
use crate::control::ClusterHost;
use crate::counters::CounterRegistry;
use crate::middleware::password::PasswordCache;
use crate::pool::Pool;
use crate::routing::table::Table;
use crate::tls::Certificates;

/// What all workers share.
#[derive(Debug)]
pub(crate) struct Shared {
    /// The routes.
    pub(crate) table: watch::Sender<Arc<Table>>,
    /// The hosts of the cluster.
    pub(crate) hosts: watch::Sender<Arc<[ClusterHost]>>,
    pub(crate) certificates: Arc<Certificates>,
    /// The settings for TLS.
    pub(crate) tls: Arc<ServerConfig>,
    /// Counts requests.
    pub(crate) counters: CounterRegistry,
    /// The access log, if there is one.
    pub(crate) log: Arc<RwLock<Option<File>>>,
    /// Set when another process takes over. Connections end after their last request.
    pub(crate) closing: watch::Sender<bool>,
    /// Increases when a request waits for a replica to start.
    pub(crate) wakeups: watch::Sender<u64>,
    challenges: RwLock<HashMap<(String, String), String>>,
}

impl Shared {
    /// Creates the state of an ingress without sites.
    ///
    /// # Errors
    ///
    /// If the cryptographic library fails.
    pub(crate) fn new() -> Result<Self, rustls::Error> {
        let certificates = Arc::<Certificates>::default();
        Ok(Self {
            table: watch::Sender::default(),
            hosts: watch::Sender::default(),
            tls: certificates.config()?,
            certificates,
            counters: CounterRegistry::default(),
            log: Arc::default(),
            closing: watch::Sender::default(),
            wakeups: watch::Sender::default(),
            challenges: RwLock::default(),
        })
    }

    /// Answers these challenges from now on.
    pub(crate) fn set_challenges(&self, all: &[Challenge]) {
        let pair = |challenge: &Challenge| {
            ((challenge.host.clone(), challenge.token.clone()), challenge.answer.clone())
        };
        let all = all.iter().map(pair).collect();
        *self.challenges.write().unwrap_or_else(PoisonError::into_inner) = all;
    }

    pub(crate) fn challenge_response(&self, host: &str, token: &str) -> Option<String> {
        let all = self.challenges.read().unwrap_or_else(PoisonError::into_inner);
        all.get(&(host.to_owned(), token.to_owned())).cloned()
    }

    /// Reports that a request waits for a replica to start.
    pub(crate) fn wake(&self) {
        self.wakeups.send_modify(|number| *number += 1);
    }
}

#[derive(Debug)]
pub(crate) struct Worker {
    /// What all workers share.
    pub(crate) shared: Arc<Shared>,
    /// Connections to replicas.
    pub(crate) pool: Rc<Pool>,
    /// The access log.
    pub(crate) log: Rc<Log>,
    /// Passwords that were accepted.
    pub(crate) passwords: PasswordCache,
    changes: RefCell<watch::Receiver<Arc<Table>>>,
    table: RefCell<Arc<Table>>,
}

impl Worker {
    /// Creates the state of a worker.
    ///
    /// # Errors
    ///
    /// If the cryptographic library fails.
    pub(crate) fn new(shared: Arc<Shared>) -> Result<Self, rustls::Error> {
        // Subscribes first, or routes that arrive in between would never be seen.
        let changes = shared.table.subscribe();
        let table = Arc::clone(&changes.borrow());
        Ok(Self {
            pool: Rc::new(Pool::new(crate::insecure_tls::config()?)),
            log: Rc::new(Log::new(Arc::clone(&shared.log))),
            passwords: PasswordCache::default(),
            table: RefCell::new(table),
            changes: RefCell::new(changes),
            shared,
        })
    }

    /// Returns the current routes.
    pub(crate) fn table(&self) -> Arc<Table> {
        let mut changes = self.changes.borrow_mut();
        if changes.has_changed().unwrap_or(false) {
            *self.table.borrow_mut() = Arc::clone(&changes.borrow_and_update());
        }
        Arc::clone(&self.table.borrow())
    }
}
