//! Jobs as CronJobs, which are suspended without a schedule.

use serde_json::Value;

use super::cron::{self, CronSchedule};
use super::task::Task;
use crate::draft::Draft;
use crate::object::{Body, CronJobSpec, JobSpec, JobTemplate};
use crate::unit::Unit;
use muster_model::Schedule;
use muster_model::cron::Times;

/// The schedule of a suspended CronJob: the API requires one.
const PLACEHOLDER_SCHEDULE: &str = "0 0 1 1 *";

/// The CronJobs of a job: one for each schedule. The first has the name of the job.
pub(crate) fn convert(draft: &mut Draft<'_>, unit: &Unit, job: &JobSpec) -> Vec<(String, Body)> {
    let triggers = match &unit.task {
        Task::Job(triggers) => triggers.clone(),
        Task::LongRunning | Task::Once => Value::Null,
    };
    let times = triggers.get("schedule").and_then(Value::as_array).cloned().unwrap_or_default();
    if times.is_empty() {
        draft.steps.insert(crate::draft::ManualStep {
            title: "Jobs to start manually",
            description: format!("`{}`", unit.key),
            command: Some(format!(
                "{1} create job --from=cronjob/{0} {0}-1",
                unit.name,
                draft.kubectl()
            )),
        });
        return vec![(unit.name.clone(), cron_job(draft, unit, &Value::Null, job))];
    }
    if triggers["manual"] == false {
        draft.ignored(unit, "triggers.manual", "anyone who can create Jobs can run it", "");
    }
    if times.len() > 1 {
        let reason = format!(
            "each of the {} schedules becomes its own CronJob, so their runs can overlap",
            times.len()
        );
        draft.approximated(unit, "triggers.schedule", reason, "");
    }
    let mut all = Vec::new();
    for (index, time) in times.iter().enumerate() {
        let name = match index {
            0 => unit.name.clone(),
            n => draft.names.unique("pod", &format!("{}-{}", unit.name, n + 1)),
        };
        all.push((name, cron_job(draft, unit, time, job)));
    }
    all
}

/// Creates the CronJob for one schedule. Suspends it if there is no schedule, or none that Kubernetes supports.
fn cron_job(draft: &mut Draft<'_>, unit: &Unit, time: &Value, job: &JobSpec) -> Body {
    let text = |key: &str| time.get(key).and_then(Value::as_str).map(str::to_owned);
    let cron = time.as_str().map(str::to_owned).or_else(|| text("cron"));
    let due = cron.and_then(|cron| schedule(draft, unit, cron, text("timezone")));
    let starting_deadline_seconds = match text("missed_fires").as_deref() {
        // Runs that are later than this are skipped.
        Some("skip") => Some(60),
        Some(_) | None => None,
    };
    // With `Forbid`, Kubernetes starts a blocked run late, until its deadline.
    let difference =
        match (text("concurrency").as_deref() == Some("queue"), starting_deadline_seconds) {
            (true, None) => None,
            (true, Some(_)) => Some((
                "a run that is queued for more than a minute is skipped",
                "remove `missed_fires`",
            )),
            (false, None) => Some((
                "a run that is due during another starts after it instead of being skipped",
                "set `missed_fires: skip`",
            )),
            (false, Some(_)) => Some((
                "a run that is due during another still starts if that ends within a minute",
                "",
            )),
        };
    if let Some((reason, remedy)) = difference.filter(|_| due.is_some()) {
        draft.approximated(unit, "triggers.schedule.concurrency", reason, remedy);
    }
    let (schedule, time_zone) = due.unzip();
    let spec = CronJobSpec {
        time_zone,
        // By default, Kubernetes lets runs overlap.
        concurrency_policy: schedule.as_ref().map(|_| "Forbid".to_owned()),
        starting_deadline_seconds,
        suspend: schedule.is_none().then_some(true),
        schedule: schedule.unwrap_or_else(|| PLACEHOLDER_SCHEDULE.to_owned()),
        job_template: JobTemplate { spec: job.clone(), ..JobTemplate::default() },
    };
    Body::CronJob { spec: Box::new(spec) }
}

/// Returns the schedule and its time zone. Reports schedules that Kubernetes does not support.
fn schedule(
    draft: &mut Draft<'_>,
    unit: &Unit,
    cron: String,
    timezone: Option<String>,
) -> Option<(String, String)> {
    const KEY: &str = "triggers.schedule.cron";
    let (concurrency, missed_fires) = Default::default();
    let wanted = Schedule { cron, timezone, concurrency, missed_fires };
    let times = match Times::of(&wanted) {
        Ok(times) => times,
        Err(problem) => {
            let reason = format!("the CronJob is suspended: `{wanted}` is invalid, as {problem}");
            draft.ignored(unit, KEY, reason, "correct it and export again");
            return None;
        }
    };
    let Some(CronSchedule { schedule, had_seconds }) = cron::convert(&wanted.cron, &times) else {
        let cron = &wanted.cron;
        let reason = format!("the CronJob is suspended: Kubernetes has no equivalent of `{cron}`");
        draft.ignored(unit, KEY, reason, "select days without `L`, `W`, `#` and `+`");
        return None;
    };
    if had_seconds {
        let reason = "CronJobs have no seconds: it runs on the minute";
        draft.approximated(unit, KEY, reason, "");
    }
    // Without a time zone, Kubernetes uses that of its controller.
    Some((schedule, times.zone().to_owned()))
}
