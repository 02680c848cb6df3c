//! Vertical scaling in the output of `muster autoscale`.

use crate::ui::show::{self, Column, table};
use muster_api::{AutoscaleView, SizeDecisionView, SizeView, VerticalView};

/// Columns of the last decisions, for horizontal scaling too.
pub(super) const DECISION_COLUMNS: [Column<'static>; 5] = [
    Column::new("SERVICE"),
    Column::new("WHEN"),
    Column::new("FROM"),
    Column::new("TO"),
    Column::wrapping("WHY"),
];

/// Formats the limits and the last decisions. Empty if no service is scaled vertically.
pub(crate) fn render(all: &[AutoscaleView], width: Option<u16>) -> Vec<String> {
    let sized: Vec<_> =
        all.iter().filter_map(|view| Some((&view.service, view.vertical.as_ref()?))).collect();
    if sized.is_empty() {
        return Vec::new();
    }
    let columns = ["SERVICE", "GIVEN", "AT LEAST", "AT MOST", "WINDOW"].map(Column::new);
    let rows = sized.iter().map(|(service, vertical)| {
        let VerticalView { size, min, max, window_seconds, .. } = vertical;
        let sizes = [size, min, max].map(|size| describe(*size));
        [vec![service.to_string()], sizes.to_vec(), vec![format!("{window_seconds} s")]].concat()
    });
    let mut parts = vec![table(&columns, &rows.collect::<Vec<_>>(), width)];
    let rows = sized.iter().flat_map(|(service, vertical)| {
        vertical.decisions.iter().map(|SizeDecisionView { at, from, to, reason }| {
            let service = service.to_string();
            vec![service, show::time(*at), describe(*from), describe(*to), reason.clone()]
        })
    });
    parts.extend(show::table_if_any(&DECISION_COLUMNS, rows, width));
    parts
}

/// Returns why limits differ from the wanted ones.
pub(crate) fn warnings(view: &AutoscaleView) -> Vec<String> {
    let Some(vertical) = &view.vertical else { return Vec::new() };
    let hold = vertical.hold.iter().map(|reason| {
        let (service, size) = (&view.service, describe(vertical.size));
        format!("replicas of service `{service}` keep {size}: {reason}")
    });
    let problems = vertical.problems.iter().map(|problem| {
        let name = format!("{}/{}", problem.replica.service, problem.replica.index);
        format!("replica `{name}` on `{}` keeps its limits: {}", problem.host, problem.reason)
    });
    hold.chain(problems).collect()
}

fn describe(SizeView { cpus, memory }: SizeView) -> String {
    let cpus = cpus.map(|cpus| format!("{cpus} CPUs"));
    let all: Vec<String> = cpus.into_iter().chain(memory.map(show::bytes)).collect();
    if all.is_empty() { "no limit".to_owned() } else { all.join(", ") }
}
