//! Prints the findings of `muster doctor`.

use std::collections::BTreeSet;

use crate::Context;
use crate::errors::CliError;
use crate::ui::printer::{self, Paint};
use crate::ui::{show, wrap};
use muster_doctor::{Finding, Verdict};

/// Width of the column with the verdict.
const VERDICT_WIDTH: usize = 9;
/// Verdicts in the order in which they are printed.
const VERDICTS: [Verdict; 3] = [Verdict::Problem, Verdict::Warning, Verdict::Ok];

/// A finding with all hosts that have it.
#[derive(Debug, PartialEq, Eq)]
struct Row {
    finding: Finding,
    hosts: BTreeSet<String>,
}

/// Prints problems, then warnings, and with `with_passed` then the other checks. Equal findings of several hosts are
/// printed once.
pub(crate) fn print(
    findings: &[Finding],
    with_passed: bool,
    context: &Context,
) -> Result<(), CliError> {
    let width = printer::stdout_width().map_or(usize::MAX, usize::from);
    render(findings, with_passed, width).iter().try_for_each(|line| context.printer.data(line))
}

fn render(findings: &[Finding], with_passed: bool, width: usize) -> Vec<String> {
    let all_hosts: BTreeSet<_> = findings.iter().filter_map(|one| one.host.as_ref()).collect();
    let mut rows = group_by_check(findings);
    rows.retain(|row| with_passed || row.finding.verdict != Verdict::Ok);
    rows.sort_by_key(|row| VERDICTS.iter().position(|verdict| *verdict == row.finding.verdict));
    let mut lines = Vec::new();
    for Row { finding: Finding { verdict, check, found, remedy, .. }, hosts } in rows {
        let on = match hosts.len() {
            n_hosts if n_hosts == 0 || all_hosts.len() == 1 => String::new(),
            n_hosts if n_hosts == all_hosts.len() => " on all hosts".to_owned(),
            _ => format!(" on {}", show::list(hosts)),
        };
        let text = format!("{:VERDICT_WIDTH$}{check}{on}: {found}", label(verdict).0);
        let hint = remedy.map(|remedy| format!("{:VERDICT_WIDTH$}hint: {remedy}", ""));
        for text in [text].into_iter().chain(hint) {
            let wrapped = wrap::lines(&printer::line(&text), VERDICT_WIDTH, width).join("\n");
            lines.push(show::paint_first_word(&wrapped, &[label(verdict)]));
        }
    }
    lines
}

/// Groups findings by check, in the order in which the checks first appear.
fn group_by_check(findings: &[Finding]) -> Vec<Row> {
    let mut checks: Vec<Vec<Row>> = Vec::new();
    for one in findings {
        let at = checks.iter().position(|rows| rows[0].finding.check == one.check);
        let (finding, hosts) = (Finding { host: None, ..one.clone() }, one.host.iter().cloned());
        let Some(rows) = at.map(|at| &mut checks[at]) else {
            checks.push(vec![Row { finding, hosts: hosts.collect() }]);
            continue;
        };
        match rows.iter_mut().find(|row| row.finding == finding) {
            Some(row) => row.hosts.extend(hosts),
            None => rows.push(Row { finding, hosts: hosts.collect() }),
        }
    }
    checks.into_iter().flatten().collect()
}

fn label(verdict: Verdict) -> (&'static str, Paint) {
    match verdict {
        Verdict::Ok => ("ok", Paint::Green),
        Verdict::Warning => ("warning", Paint::Yellow),
        Verdict::Problem => ("problem", Paint::Red),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problems_come_first_and_passed_checks_only_on_request() {
        let of_host = |n: u32| {
            let disk = match n {
                7 => Finding::problem("disk", "1 MiB free", "free some space"),
                _ => Finding::ok("disk", format!("{n} GiB free")),
            };
            [Finding::ok("docker", "Docker 28"), disk].map(|finding| finding.on(&format!("h{n}")))
        };
        let findings: Vec<_> = (1..=50).flat_map(of_host).collect();
        let problem = Paint::Red.on("problem") + "  disk on h7: 1 MiB free";
        let expected = [problem.as_str(), "         hint: free some space"];
        assert_eq!(render(&findings, false, 80), expected);
        let all = render(&findings, true, 80);
        assert_eq!(all[..2], expected);
        assert_eq!(all[2], Paint::Green.on("ok") + "       docker on all hosts: Docker 28");
        assert_eq!(all.len(), 2 + 1 + 49);
    }
}
