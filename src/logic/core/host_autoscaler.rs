//! Adds and removes hosts: calls `autoscale::hosts`, and stores and sends its results. Makes no decisions.

use super::{Core, Effect, Now};
use crate::autoscale::hosts::{FleetAction, Outcome};
use crate::view::ClusterView;
use muster_model::{Availability, Fact, HostId, HostWanted, RecordKey};

impl Core {
    pub(super) fn reconcile_fleet(&mut self, now: Now, out: &mut Vec<Effect>) {
        if !self.is_settled(now) || self.state.is_removed(&self.me) {
            return;
        }
        let Some(provider) = self.state.provider() else { return };
        let view = ClusterView::new(self.pool, &self.me, &self.state, &self.membership);
        let both = (now.moment, now.wall);
        let outcome = self.keeper.look(&view, provider, self.state.fleet(), both);
        let Outcome { fleet, follow, again } = outcome;
        if let Some(again) = again {
            self.replan_at(again);
        }
        if let Some(fleet) = fleet {
            self.publish_record(RecordKey::Fleet, &Fact::Fleet(Box::new(fleet)), out);
        }
        for action in follow {
            match action {
                FleetAction::Ask(ask) => out.push(Effect::Provide(ask)),
                FleetAction::Want(host, availability) => self.set_desired(host, availability, out),
                FleetAction::Remove(host) => {
                    self.publish_record(RecordKey::Removed(host.clone()), &Fact::Removed, out);
                    self.take_over_stored(&host, out);
                    self.purge_host(&host, out);
                }
            }
        }
    }

    /// Changes the desired state of a host, like a user.
    fn set_desired(&mut self, host: HostId, availability: Availability, out: &mut Vec<Effect>) {
        let view = self.view();
        let Some(found) = view.hosts.get(&host) else { return };
        let number = found.wanted.map_or(0, |wanted| wanted.number) + 1;
        let labels = found.wanted.and_then(|wanted| wanted.labels.clone());
        let wanted = HostWanted { number, availability, labels };
        self.publish_record(RecordKey::Wanted(host), &Fact::Wanted(wanted), out);
    }
}
