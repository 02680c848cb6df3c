//! Dispatches events to their handlers in the core.

use super::{Core, Effect, Event, Now};
use crate::host::health::ProbeResult;
use muster_model::{Fact, RecordKey, StoreWrite};

impl Core {
    pub(super) fn dispatch(&mut self, now: Now, event: Event, out: &mut Vec<Effect>) {
        match event {
            Event::Timer => self.handle_timer(now, out),
            Event::Received { from, address, message } => {
                self.handle_message(now, &from, address, message, out);
            }
            Event::Knocked { host, answered } => {
                self.membership.handle_knock(now.moment, &host, answered);
            }
            Event::Facts(facts) => self.facts = self.with_location(*facts),
            Event::Located(address, location) => {
                (self.facts.address, self.facts.location) = (address, *location);
                self.membership.set_address(address);
            }
            Event::Observed(observation) => {
                self.observed = true;
                self.machine.handle_observed(observation);
            }
            Event::Progress(operation, phase, detail) => {
                self.machine.handle_progress(operation, phase, detail);
            }
            Event::Finished(operation, result) => {
                self.machine.handle_finished(now.moment, operation, result);
            }
            Event::Answered(probe, answer) => {
                // A paused service cannot answer.
                let is_certain = self.paused.is_empty() || answer == ProbeResult::Good;
                let answer = if is_certain { answer } else { ProbeResult::Unknown };
                self.container_changes +=
                    u64::from(self.machine.handle_answer(now.moment, probe, answer));
            }
            Event::Joined(host, address) => {
                self.membership.introduce(now.moment, host.clone(), address);
                let write = StoreWrite::Peer { host, address };
                out.push(Effect::Persist { write, durable: true });
            }
            Event::Removed(ref host) => {
                self.apply_change(&event, out);
                self.take_over_stored(host, out);
                self.purge_host(host, out);
            }
            Event::Stored(change) => self.store(&change, out),
            Event::Wanted(..) | Event::Asked(..) | Event::LetIn(..) | Event::Provider(_) => {
                self.apply_change(&event, out);
            }
            Event::Submitted(revision) => {
                let merged = self.state.add_revision(*revision);
                self.persist_and_gossip(merged, None, out);
            }
            Event::Learned(delta) => {
                let merged = self.state.merge(*delta);
                self.persist_and_gossip(merged, None, out);
            }
            Event::Measured(measured) => self.report_usage(measured, out),
            Event::InPlace(intent) => self.confirm_network(&intent, out),
            Event::Provides(program) => self.provides = program,
            Event::OwnAddresses(addresses) => self.own_addresses = addresses,
            Event::Floating(statuses) => self.floating = statuses,
            Event::Ingress(problems) => self.ingress_problems = problems,
            Event::Writable(writable) => self.steps_aside = !writable,
            Event::Persisted(number) => self.vote_writes.1 = self.vote_writes.1.max(number),
            Event::Provided(ask, reply) => self.keeper.answered(&ask, reply),
            Event::Frozen(volumes) => self.frozen = volumes,
            Event::Paused(volumes) => self.paused = volumes,
            Event::Standby(news) => self.handle_standby(now, *news, out),
            Event::Promoted(volume, host) => self.promote(volume, host),
            Event::BackedUp(report) => {
                self.publish_record(RecordKey::Backups, &Fact::Backups(report), out)
            }
        }
    }
}
