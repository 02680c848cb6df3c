//! Runs requested by users of this host: sends the requests to the coordinator, and removes them once it has responded.
//! Does not start runs itself.

use super::{Core, Effect};
use crate::plan::gang::GANG_INDEX;
use crate::view::AnnouncedSince;
use muster_model::{AppName, Fact, GangStage, Moment, RecordKey, ReplicaId, RunRequest, RunState};

impl Core {
    /// Returns the number of the next request for an app on this host: higher than any answered in a plan, so that a
    /// host that lost its disk does not reuse a number.
    pub fn next_request(&self, app: &AppName) -> u64 {
        let answered = self.state.plan(app).and_then(|plan| plan.asked.get(&self.me)).copied();
        let waiting = self.local_requests(app).into_iter().map(|request| request.number).max();
        answered.max(waiting).unwrap_or_default() + 1
    }

    /// Returns the pending requests including a new one.
    pub(super) fn with_request(&self, app: &AppName, request: &RunRequest) -> Vec<RunRequest> {
        let mut all = self.local_requests(app);
        all.push(request.clone());
        all
    }

    fn local_requests(&self, app: &AppName) -> Vec<RunRequest> {
        let mut facts = self.state.facts_of(&self.me);
        let found = facts.find_map(|(key, fact)| match (key, fact) {
            (RecordKey::Asked(of), Fact::Asked(requests)) if of == app => Some(requests.clone()),
            (_, _) => None,
        });
        found.unwrap_or_default()
    }

    /// Removes answered requests.
    pub(super) fn withdraw_requests(&mut self, out: &mut Vec<Effect>) {
        let answered = |app: &AppName| {
            let plan = self.state.plan(app)?;
            plan.asked.get(&self.me).copied()
        };
        let own = self.state.facts_of(&self.me).filter_map(|(key, fact)| match (key, fact) {
            (RecordKey::Asked(app), Fact::Asked(requests)) => Some((app, requests)),
            (_, _) => None,
        });
        let left: Vec<(AppName, Vec<RunRequest>)> = own
            .filter_map(|(app, requests)| {
                let answered = answered(app)?;
                let left: Vec<RunRequest> =
                    requests.iter().filter(|request| request.number > answered).cloned().collect();
                (left.len() < requests.len()).then(|| (app.clone(), left))
            })
            .collect();
        for (app, left) in left {
            let key = RecordKey::Asked(app);
            let record = match left.is_empty() {
                true => self.state.withdraw(key),
                false => self.state.write(key, &Fact::Asked(left)),
            };
            self.write_record(record, out);
        }
    }

    /// Records since when each run is announced and each gang is waiting.
    pub(super) fn track_runs(&mut self, now: Moment) {
        let before = std::mem::take(&mut self.announced_since);
        let mut after = AnnouncedSince::new();
        for app in self.state.apps() {
            let Some(plan) = self.state.plan(app) else { continue };
            let announced = plan.runs.iter().flat_map(|(name, runs)| {
                let all = runs.runs.iter();
                let all = all.filter(|(_, run)| run.state == RunState::Announced);
                all.map(move |(index, _)| (name, *index))
            });
            let gangs = plan.gangs.iter().filter(|(_, gang)| gang.stage == GangStage::Waiting);
            for (name, index) in announced.chain(gangs.map(|(name, _)| (name, GANG_INDEX))) {
                let replica = ReplicaId { app: app.clone(), service: name.clone(), index };
                let since = before.get(&replica).copied().unwrap_or(now);
                after.insert(replica, since);
            }
        }
        self.announced_since = after;
    }
}
