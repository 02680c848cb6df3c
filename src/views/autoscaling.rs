//! Autoscaling state of services for users. Pure.

use super::of_service;
use muster_api::{
    ApiError, AutoscaleView, RecommendedView, ScaleDecisionView, ScaleRuleView, ScalingView,
    SizeDecisionView, SizeProblem, SizeView, VerticalView,
};
use muster_logic::autoscale::recommender::recommended;
use muster_logic::autoscale::vertical::with_sizes;
use muster_logic::autoscale::{
    Basis, Reading, advise, aim, amount, describe_target, peaks, readings, with_rules,
};
use muster_logic::core::Core;
use muster_logic::view::ClusterView;
use muster_model::{
    AppName, Autoscale, Bounds, Peak, Plan, Revision, ScaleDecision, ScaleRule, ServiceName, Size,
    SizeDecision, Vertical,
};

/// Returns every autoscaled service of an app.
///
/// # Errors
///
/// If the app does not exist.
pub fn autoscale(core: &Core, app: &AppName) -> Result<Vec<AutoscaleView>, ApiError> {
    let revision = core.state().winner(app).ok_or_else(|| ApiError::unknown_app(app))?;
    let view = core.view();
    let plan = view.plans.get(app).copied();
    let vertical = |service: &ServiceName| {
        let vertical = revision.deployments.get(service)?.vertical?;
        Some(sizing_view(&view, revision, plan, service, &vertical))
    };
    let one = |(service, rules, replicas): (&ServiceName, &Autoscale, u32)| {
        let scaling = plan.and_then(|plan| plan.scalings.get(service));
        let target = scaling.map_or(rules.clamp(replicas), |scaling| scaling.target);
        let basis = Basis::of(&revision.deployments[service].container.resources);
        let known = readings(&view, app, service, rules, basis);
        let decisions = scaling.into_iter().flat_map(|scaling| scaling.decisions.iter().rev());
        let both = rules.rules.iter().zip(&known);
        let ready = of_service(plan, service).filter(|assignment| view.is_up(assignment)).count();
        AutoscaleView {
            service: service.clone(),
            ready: ready as u32,
            target,
            min: rules.min,
            max: rules.max,
            interval_seconds: rules.interval().as_secs_f64(),
            rules: both.map(|(rule, reading)| rule_view(rules, rule, reading, target)).collect(),
            recommended: recommended(peaks(&view, app, service).iter()).map(reserved),
            hold: scaling.and_then(|scaling| scaling.hold.clone()),
            decisions: decisions.map(decision).collect(),
            vertical: vertical(service),
        }
    };
    let mut all: Vec<AutoscaleView> = with_rules(revision).map(one).collect();
    // Fields that only affect the limits of a replica.
    for (service, ..) in with_sizes(revision) {
        if all.iter().any(|known| known.service == *service) {
            continue;
        }
        let assignments: Vec<_> = of_service(plan, service).collect();
        let n = assignments.len() as u32;
        all.push(AutoscaleView {
            service: service.clone(),
            ready: assignments.iter().filter(|assignment| view.is_up(assignment)).count() as u32,
            target: n,
            min: n,
            max: n,
            interval_seconds: 0.0,
            rules: Vec::new(),
            recommended: recommended(peaks(&view, app, service).iter()).map(reserved),
            hold: None,
            decisions: Vec::new(),
            vertical: vertical(service),
        });
    }
    all.sort_by(|a, b| a.service.cmp(&b.service));
    Ok(all)
}

/// Returns the limits of a service's replicas, and where they could not be applied.
fn sizing_view(
    view: &ClusterView<'_>,
    revision: &Revision,
    plan: Option<&Plan>,
    service: &ServiceName,
    vertical: &Vertical,
) -> VerticalView {
    let sizing = plan.and_then(|plan| plan.sizes.get(service));
    let start = Size::of(&revision.deployments[service].container.resources);
    let current = sizing.map(|sizing| sizing.size).unwrap_or_default();
    let bound = |end: fn(Bounds) -> u64| {
        size_view(Size {
            cpu_millis: vertical.cpu_millis.map(end),
            memory: vertical.memory.map(end),
        })
    };
    let problems = of_service(plan, service).filter_map(|assignment| {
        let reason = view.status(assignment)?.not_resized.clone()?;
        let host = view.host_name(&assignment.host);
        Some(SizeProblem { replica: assignment.replica.clone(), host, reason })
    });
    let decisions = sizing.iter().flat_map(|sizing| sizing.decisions.iter().rev());
    VerticalView {
        size: size_view(current.or(start)),
        min: bound(|bounds| bounds.min),
        max: bound(|bounds| bounds.max),
        window_seconds: vertical.window().as_secs_f64(),
        hold: sizing.and_then(|sizing| sizing.hold.clone()),
        problems: problems.collect(),
        decisions: decisions
            .map(|SizeDecision { at, from, to, reason }| SizeDecisionView {
                at: at.0,
                from: size_view(*from),
                to: size_view(*to),
                reason: reason.clone(),
            })
            .collect(),
    }
}

fn size_view(Size { cpu_millis, memory }: Size) -> SizeView {
    SizeView { cpus: cpu_millis.map(|millis| millis as f64 / 1_000.0), memory }
}

fn rule_view(rules: &Autoscale, rule: &ScaleRule, reading: &Reading, target: u32) -> ScaleRuleView {
    let advice = advise(rule, reading, target, rules.tolerance);
    // Without load, only external metrics are relevant.
    let at_rest = target == 0 && !rule.metric.is_from_outside();
    let value = reading.value().filter(|value| value.is_finite());
    ScaleRuleView {
        metric: rule.metric.to_string(),
        value,
        aim: aim(rule),
        shown: value.map_or_else(|| "-".to_owned(), |value| amount(rule, value)),
        target: describe_target(rule),
        wants: advice.as_ref().ok().copied(),
        problem: advice.err().filter(|_| !at_rest),
    }
}

fn reserved(Peak { cpus, memory }: Peak) -> RecommendedView {
    // Rounds up to thousandths of a CPU and MiB, the precision of Compose files.
    let cpus = (cpus * 1_000.0).ceil() / 1_000.0;
    RecommendedView { cpus, memory: (memory / f64::from(1 << 20)).ceil() as u64 * (1 << 20) }
}

fn decision(decision: &ScaleDecision) -> ScaleDecisionView {
    let ScaleDecision { at, from, to, reason } = decision;
    ScaleDecisionView { at: at.0, from: *from, to: *to, reason: reason.clone() }
}

/// Returns the autoscaling state for `ps`.
pub(super) fn scaling(
    revision: &Revision,
    plan: Option<&Plan>,
    service: &ServiceName,
) -> Option<ScalingView> {
    let rules = revision.deployments.get(service)?.autoscale.as_ref()?;
    let scaling = plan.and_then(|plan| plan.scalings.get(service));
    Some(ScalingView {
        min: rules.min,
        max: rules.max,
        hold: scaling.and_then(|scaling| scaling.hold.clone()),
        last: scaling.and_then(|scaling| scaling.decisions.last()).map(decision),
    })
}
