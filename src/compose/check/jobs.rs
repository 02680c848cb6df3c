//! Checks that the names of jobs are unique and their dependencies exist.

use serde_json::Value as Json;

use crate::project::Project;
use crate::read::SpanIndex;
use crate::source::Report;

pub(super) fn check(project: &Project, places: &SpanIndex, report: &mut Report) {
    for (name, job) in &project.jobs {
        let path = format!("jobs.{name}");
        if project.services.contains_key(name) {
            let message = format!("`{name}` is both a service and a job");
            drop(report.error(places.span(&path), message).hint("rename one of them"));
        }
        let waits = job.get("depends_on").and_then(Json::as_object);
        for (target, dependency) in waits.into_iter().flatten() {
            let known = project.services.contains_key(target) || project.jobs.contains_key(target);
            let optional = dependency.get("required") == Some(&Json::Bool(false));
            if !known && !optional {
                let at = places.span(&format!("{path}.depends_on.{target}"));
                let message =
                    format!("job `{name}` depends on undefined service or job `{target}`");
                drop(report.error(at, message));
            }
        }
    }
}
