//! Selects the upstream resolvers for a client: its own ones, or else those of the server.

use std::collections::{HashMap, HashSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, PoisonError, RwLock};

use crate::forward::{ForwardError, ForwardOptions, Forwarder, without_loops};
use crate::zone::Zone;

/// All forwarders of a server. No lock is held across an await.
#[derive(Debug)]
pub(crate) struct Forwarders {
    default: RwLock<Option<Arc<Forwarder>>>,
    /// One forwarder per distinct list of resolvers. Each has its own cache, because different resolvers may give
    /// different answers.
    custom: RwLock<HashMap<Arc<[SocketAddr]>, Arc<Forwarder>>>,
    options: ForwardOptions,
    listen: Vec<SocketAddr>,
}

impl Forwarders {
    /// Forwards to `upstreams` for clients without resolvers of their own. Excludes addresses in `listen`, which would
    /// cause an endless loop.
    pub(crate) fn new(
        upstreams: &[SocketAddr],
        options: ForwardOptions,
        listen: Vec<SocketAddr>,
    ) -> Result<Self, ForwardError> {
        let forwarders =
            Self { default: RwLock::default(), custom: RwLock::default(), options, listen };
        forwarders.replace(upstreams)?;
        Ok(forwarders)
    }

    /// Replaces the `upstreams`, starting with the next query.
    pub(crate) fn replace(&self, upstreams: &[SocketAddr]) -> Result<(), ForwardError> {
        let (upstreams, loops) = without_loops(upstreams, &self.listen);
        for upstream in loops {
            tracing::warn!(%upstream, "not forwarding to this server itself");
        }
        let common = match upstreams.is_empty() {
            true => None,
            false => Some(Arc::new(Forwarder::new(&upstreams, self.options.clone())?)),
        };
        *self.default.write().unwrap_or_else(PoisonError::into_inner) = common;
        Ok(())
    }

    /// Creates the forwarders for the clients of a zone, and removes unused ones.
    pub(crate) fn prepare(&self, zone: &Zone) {
        let wanted: HashSet<&Arc<[SocketAddr]>> = zone.upstreams().collect();
        let mut own = self.custom.write().unwrap_or_else(PoisonError::into_inner);
        own.retain(|upstreams, _| wanted.contains(upstreams));
        for upstreams in wanted {
            if own.contains_key(upstreams) {
                continue;
            }
            let (asked, loops) = without_loops(upstreams, &self.listen);
            if !loops.is_empty() {
                tracing::debug!(
                    ?loops,
                    "a client has this server as its own upstream; ignoring it"
                );
            }
            if asked.is_empty() {
                continue;
            }
            match Forwarder::new(&asked, self.options.clone()) {
                Ok(forwarder) => {
                    own.insert(upstreams.clone(), Arc::new(forwarder));
                }
                Err(error) => {
                    tracing::warn!(%error, ?asked, "cannot use a client's own resolvers")
                }
            }
        }
    }

    /// Returns true if there are resolvers for all clients.
    pub(crate) fn has_default(&self) -> bool {
        self.default.read().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    /// Returns the forwarder for `source`, or `None` if there is none.
    pub(crate) fn for_source(&self, zone: &Zone, source: IpAddr) -> Option<Arc<Forwarder>> {
        let own = zone.upstreams_of(source).and_then(|upstreams| {
            self.custom.read().unwrap_or_else(PoisonError::into_inner).get(upstreams).cloned()
        });
        own.or_else(|| self.default.read().unwrap_or_else(PoisonError::into_inner).clone())
    }
}
