//! Horizontal and vertical autoscaling: sends this host's measurements to the others, and makes decisions as
//! coordinator from all measurements. Does not measure anything itself.

use std::collections::BTreeMap;

use super::{Core, Effect, Now};
use crate::autoscale::vertical::{Sizer, is_capped, needs, with_sizes};
use crate::autoscale::{Basis, Scaler, is_awaited, readings, scaler, serving, with_rules};
use crate::placement::quota::{self, Cost, Quota};
use crate::view::ClusterView;
use muster_model::{
    AppName, Autoscale, Fact, HostId, Intent, Measured, Moment, Plan, RecordKey, Revision, Scaling,
    ServiceName, Size, Sizing,
};

/// Why vertical scaling does not raise a size.
const AT_LIMIT_REASON: &str = "the app's limits leave no room to grow";

/// State of the coordinator between decisions.
#[derive(Debug, Clone, Default)]
pub(super) struct Scalers {
    horizontal: BTreeMap<(AppName, ServiceName), Scaler>,
    vertical: BTreeMap<(AppName, ServiceName), Sizer>,
    /// The last plan of another coordinator from which the state was restored, by app.
    restored_from: BTreeMap<AppName, (HostId, u64)>,
}

impl Core {
    /// Sends this host's measurements. Services that are missing are no longer measured.
    pub(super) fn report_usage(
        &mut self,
        measured: BTreeMap<AppName, Measured>,
        out: &mut Vec<Effect>,
    ) {
        for app in self.state.apps_measured() {
            if !measured.contains_key(&app) {
                let record = self.state.withdraw(RecordKey::Measured(app));
                self.write_record(record, out);
            }
        }
        for (app, measured) in measured {
            self.publish_record(RecordKey::Measured(app), &Fact::Measured(measured), out);
        }
    }

    /// Makes pending decisions for an app that this host coordinates.
    pub(super) fn scale(
        &mut self,
        now: Now,
        app: &AppName,
        revision: &Revision,
    ) -> (BTreeMap<ServiceName, Scaling>, BTreeMap<ServiceName, Sizing>) {
        let any = with_rules(revision).next().is_some() || with_sizes(revision).next().is_some();
        if revision.intent != Intent::Run || !any {
            self.scalers.forget(app);
            return <_>::default();
        }
        let mut scalers = std::mem::take(&mut self.scalers);
        let view = ClusterView::new(self.pool, &self.me, &self.state, &self.membership);
        let previous = view.plans.get(app).copied();
        // Another coordinator made decisions in the meantime, so continue from its results.
        let foreign = previous.filter(|plan| plan.coordinator != self.me);
        if let Some(foreign) = foreign.map(|plan| (plan.coordinator.clone(), plan.number))
            && scalers.restored_from.get(app) != Some(&foreign)
        {
            scalers.forget(app);
            scalers.restored_from.insert(app.clone(), foreign);
        }
        let is_there = |name: &AppName, service: &ServiceName| {
            name != app || with_rules(revision).any(|(known, ..)| known == service)
        };
        scalers.horizontal.retain(|(of, service), _| is_there(of, service));
        let both = (now.moment, now.wall);
        let (mut scalings, mut again) = (BTreeMap::new(), self.plan_again);
        for (service, rules, replicas) in with_rules(revision) {
            let key = (app.clone(), service.clone());
            let before = previous.and_then(|plan| plan.scalings.get(service));
            let scaler = scalers
                .horizontal
                .entry(key)
                .or_insert_with(|| scaler(rules, replicas, before, now.moment));
            scaler.heed(rules, both);
            let is_awaited = is_awaited(&view, app, service);
            if is_awaited {
                scaler.wake(rules, both);
            }
            if scaler.next() <= now.moment {
                let resources = &revision.deployments[service].container.resources;
                let known = readings(&view, app, service, rules, Basis::of(resources));
                // Only scale to zero after a replica has been ready, which shows that the service can start.
                let is_ready =
                    previous.is_some_and(|plan| !serving(&view, plan, service).is_empty());
                let min = if is_ready { rules.min } else { rules.min.max(scaler.target().min(1)) };
                scaler.decide(&Autoscale { min, ..rules.clone() }, &known, both);
                if is_awaited {
                    scaler.wake(rules, both);
                }
            }
            again = Some(again.map_or(scaler.next(), |again| again.min(scaler.next())));
            scalings.insert(service.clone(), scaler.scaling(now.moment));
        }
        let sizes = scalers.scale_vertically(now, &view, (app, revision), previous, &mut again);
        (self.scalers, self.plan_again) = (scalers, again);
        (scalings, sizes)
    }
}

impl Scalers {
    fn forget(&mut self, app: &AppName) {
        self.horizontal.retain(|(of, _), _| of != app);
        self.vertical.retain(|(of, _), _| of != app);
    }

    /// Makes pending vertical scaling decisions. `again` is the time of the next one.
    fn scale_vertically(
        &mut self,
        now: Now,
        view: &ClusterView<'_>,
        (app, revision): (&AppName, &Revision),
        previous: Option<&Plan>,
        again: &mut Option<Moment>,
    ) -> BTreeMap<ServiceName, Sizing> {
        let is_there = |name: &AppName, service: &ServiceName| {
            name != app || with_sizes(revision).any(|(known, ..)| known == service)
        };
        self.vertical.retain(|(of, service), _| is_there(of, service));
        let both = (now.moment, now.wall);
        let mut sizes = BTreeMap::new();
        let mut limited = previous.and_then(|plan| {
            Some((Quota::of(view.state, app)?, quota::used(view.state, plan), plan))
        });
        for (service, vertical, deployment) in with_sizes(revision) {
            let start = Size::of(&deployment.container.resources);
            let before = previous.and_then(|plan| plan.sizes.get(service));
            let resumed = || Sizer::resume(start, before, now.moment);
            let key = (app.clone(), service.clone());
            let sizer = self.vertical.entry(key).or_insert_with(resumed);
            if sizer.began() != start {
                *sizer = resumed();
            }
            let current = sizer.given();
            let narrowed = limited.map_or(*vertical, |(quota, used, plan)| {
                quota.narrow(used, *vertical, current, quota::assigned(plan, service))
            });
            sizer.heed(&narrowed, both);
            if sizer.next() <= now.moment {
                sizer.decide(&narrowed, needs(view, app, service), both);
            }
            if let Some((_, used, plan)) = &mut limited {
                // The next service only gets what this one has left.
                let [before, after] =
                    [current, sizer.given()].map(|size| Cost::of(deployment, size));
                let growth = after.zip_with(before, u64::saturating_sub);
                *used = [*used, growth.times(quota::assigned(plan, service))].into_iter().sum();
            }
            *again = Some(again.map_or(sizer.next(), |again| again.min(sizer.next())));
            let mut sizing = sizer.sizing(now.moment);
            if is_capped(vertical, &narrowed, sizer.given()) {
                sizing.hold.get_or_insert_with(|| AT_LIMIT_REASON.to_owned());
            }
            sizes.insert(service.clone(), sizing);
        }
        sizes
    }
}
