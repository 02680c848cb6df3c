//! Remembers which containers Docker was asked to stop. Docker reports this only in its events.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use bollard::models::EventMessage;

/// SIGTERM. Other signals may have another purpose, and `docker kill` is how people test whether a service recovers. If
/// another signal is the stop signal of the container, a `stop` event follows.
const SIGTERM: &str = "15";

/// Time of the last request to stop each container, in nanoseconds since 1970.
#[derive(Debug, Default)]
pub(in crate::api) struct StopRequests(Mutex<BTreeMap<String, i64>>);

impl StopRequests {
    fn lock(&self) -> MutexGuard<'_, BTreeMap<String, i64>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(in crate::api) fn record(&self, event: &EventMessage) {
        let Some(actor) = &event.actor else { return };
        let Some(id) = actor.id.clone() else { return };
        let signal = actor.attributes.as_ref().and_then(|all| all.get("signal"));
        let mut stops = self.lock();
        match event.action.as_deref() {
            Some("stop") => {}
            Some("kill") if signal.is_some_and(|signal| signal == SIGTERM) => {}
            Some("destroy") => {
                stops.remove(&id);
                return;
            }
            Some(_) | None => return,
        }
        stops.insert(id, event.time_nano.unwrap_or(i64::MAX));
    }

    /// Forgets everything, because Docker has restarted.
    pub(in crate::api) fn clear(&self) {
        self.lock().clear();
    }

    /// Returns true if Docker was asked to stop a container since this time, in nanoseconds since 1970.
    pub(in crate::api) fn requested_since(&self, id: &str, time: i64) -> bool {
        self.lock().get(id).is_some_and(|at| *at >= time)
    }
}

#[cfg(test)]
mod tests {
    use bollard::models::EventActor;

    use super::*;

    fn event(action: &str, signal: Option<&str>, at: i64) -> EventMessage {
        let signal = signal.map(|signal| ("signal".to_owned(), signal.to_owned()));
        let attributes = Some(signal.into_iter().collect());
        EventMessage {
            action: Some(action.to_owned()),
            actor: Some(EventActor { id: Some("c".to_owned()), attributes }),
            time_nano: Some(at),
            ..EventMessage::default()
        }
    }

    #[test]
    fn stop_request_before_the_last_start_is_ignored() {
        for (events, expected) in [
            (vec![], false),
            (vec![event("kill", Some("15"), 200)], true),
            (vec![event("kill", Some("9"), 200)], false),
            (vec![event("kill", Some("1"), 200)], false),
            (vec![event("kill", Some("3"), 200), event("die", None, 201)], false),
            (vec![event("kill", Some("3"), 200), event("stop", None, 202)], true),
            (vec![event("kill", Some("15"), 50)], false),
            (vec![event("stop", None, 200), event("destroy", None, 300)], false),
        ] {
            let stops = StopRequests::default();
            events.iter().for_each(|event| stops.record(event));
            assert_eq!(stops.requested_since("c", 100), expected, "{events:?}");
            stops.clear();
            assert!(!stops.requested_since("c", 0));
        }
    }
}
