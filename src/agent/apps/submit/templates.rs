//! Checks that all hosts can fill in templates such as `{{.Task.Slot}}`. Pure.

use crate::errors::refusal;
use muster_api::Refusal;
use muster_logic::view::{ClusterView, HostView};
use muster_model::{Liveness, Revision};

/// Rejects templates while a live host has an older version: as the coordinator, it would place all replicas with the
/// data of the first one.
pub(super) fn check(view: &ClusterView<'_>, revision: &Revision) -> Option<Refusal> {
    let mut all = revision.all_deployments();
    let (service, _) = all.find(|(_, deployment)| deployment.container.templates.is_some())?;
    let is_old = |host: &&HostView<'_>| host.liveness != Liveness::Dead && !host.facts.templates;
    let host = &view.hosts.values().find(is_old)?.facts.name;
    let message = format!(
        "service `{service}` has templates such as `{{{{.Task.Slot}}}}`, but host `{host}` runs an \
         older version, which cannot fill them in"
    );
    Some(refusal(message, "upgrade muster on all hosts and try again"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{Cluster, deployment, revision};
    use muster_model::Templates;

    #[test]
    fn templates_are_refused_until_all_live_hosts_are_upgraded() {
        let mut cluster = Cluster::new(3);
        let mut db = deployment("db", 3);
        let plain = revision(1, &[("db", db.clone())]);
        db.container.templates =
            Some(Templates { service: "db".into(), slot: None, labels: Default::default() });
        let numbered = revision(1, &[("db", db)]);
        let refusal_message = |cluster: &Cluster, revision: &Revision| {
            cluster.look(|view| check(view, revision)).map(|refusal| refusal.message)
        };
        assert_eq!(refusal_message(&cluster, &numbered), None);
        cluster.change(2, |facts| facts.templates = false);
        assert!(refusal_message(&cluster, &numbered).unwrap().contains("host `name2`"));
        assert_eq!(refusal_message(&cluster, &plain), None);
        cluster.kill(2);
        assert_eq!(refusal_message(&cluster, &numbered), None);
    }
}
