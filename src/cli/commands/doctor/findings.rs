//! Prints the findings of `muster doctor` as a table.

use std::collections::BTreeSet;

use crate::Context;
use crate::errors::CliError;
use crate::ui::printer::{self, Paint};
use crate::ui::show;
use crate::ui::show::Column;
use muster_doctor::{Finding, Verdict};

/// Maximum number of rows for a check that has passed on several hosts with different texts.
const PASSED_MAX: usize = 6;

/// A finding with all hosts that have it.
#[derive(Debug, PartialEq, Eq)]
struct Row {
    finding: Finding,
    hosts: Vec<String>,
}

/// Prints findings. If they are from several hosts, equal ones share a row.
pub(crate) fn print(findings: &[Finding], context: &Context) -> Result<(), CliError> {
    let hosts: BTreeSet<_> = findings.iter().filter_map(|finding| finding.host.as_ref()).collect();
    let has_hosts = hosts.len() > 1;
    let rows = match has_hosts {
        true => group_by_check(findings),
        false => findings
            .iter()
            .map(|finding| Row { finding: finding.clone(), hosts: Vec::new() })
            .collect(),
    };
    let mut cells = Vec::new();
    for Row { finding, hosts: own } in rows {
        if context.quiet() && finding.verdict == Verdict::Ok {
            continue;
        }
        let own = if own.len() == hosts.len() {
            "all".to_owned()
        } else {
            show::or_dash(&own.join(", "))
        };
        cells.push(vec![verdict(finding.verdict).0.to_owned(), finding.check, own, finding.found]);
        if let Some(remedy) = finding.remedy {
            let hint = format!("hint: {remedy}");
            cells.push(vec![String::new(), String::new(), String::new(), hint]);
        }
    }
    let mut columns = vec![
        Column::new("VERDICT"),
        Column::new("CHECK"),
        Column::wrapping("HOSTS"),
        Column::wrapping("FOUND"),
    ];
    if !has_hosts {
        columns.remove(2);
        cells.iter_mut().for_each(|row| _ = row.remove(2));
    }
    let text = show::table(&columns, &cells, printer::stdout_width());
    let words = [Verdict::Ok, Verdict::Warning, Verdict::Problem].map(verdict);
    let lines: Vec<_> = text.lines().map(|line| show::paint_first_word(line, &words)).collect();
    context.printer.data(&lines.join("\n"))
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
    checks.into_iter().flat_map(summarize).collect()
}

/// Replaces the rows of a check that have passed with one, if there are many.
fn summarize(mut rows: Vec<Row>) -> Vec<Row> {
    let has_passed = |row: &Row| row.finding.verdict == Verdict::Ok;
    if rows.iter().filter(|row| has_passed(row)).count() > PASSED_MAX {
        let passed: Vec<Row> = rows.extract_if(.., |row| has_passed(row)).collect();
        let found = format!("{} checks passed; `--json` lists them", passed.len());
        let finding = Finding::ok(&passed[0].finding.check, found);
        rows.insert(0, Row { finding, hosts: Vec::new() });
    }
    rows.iter_mut().for_each(|row| row.hosts.sort());
    rows
}

fn verdict(verdict: Verdict) -> (&'static str, Paint) {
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
    fn fifty_hosts_fit_on_a_screen_and_no_problem_is_hidden() {
        let of_host = |n: u32| {
            let disk = match n {
                7 => Finding::problem("disk", "1 MiB free", "free some space"),
                _ => Finding::ok("disk", format!("{n} GiB free")),
            };
            [Finding::ok("docker", "Docker 28"), disk].map(|finding| finding.on(&format!("h{n}")))
        };
        let rows = group_by_check(&(1..=50).flat_map(of_host).collect::<Vec<_>>());
        let rows: Vec<_> =
            rows.iter().map(|row| (row.finding.found.as_str(), row.hosts.len())).collect();
        let passed = "49 checks passed; `--json` lists them";
        assert_eq!(rows, [("Docker 28", 50), (passed, 0), ("1 MiB free", 1)]);
    }
}
