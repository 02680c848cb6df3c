//! The report on keys that differ on Kubernetes, from the table of verdicts and the notes of the export.

use std::fmt::Write as _;

use super::draft::{self, ManualStep};
use super::object::{Container, Resources};
use super::{Objects, Options, Publish};
use muster_compose::Loaded;
use muster_translate::check::{ReportRow, Summary, add_kubernetes_notes, rows};
use muster_translate::{Notes, Verdict, table};

/// The report of an export.
#[derive(Debug, Clone, PartialEq)]
pub struct Report {
    /// A row for each key and reason, sorted by verdict, the worst first.
    pub rows: Vec<ReportRow>,
    /// How many keys got each verdict.
    pub summary: Summary,
}

/// The report on a file that became these objects.
pub(super) fn from_objects(loaded: &Loaded, objects: &Objects, options: &Options) -> Report {
    let mut but_for = Vec::new();
    if options.publish != Publish::Inside {
        but_for.push("services.*.ports.published");
    }
    if options.network_policies {
        but_for.push("networks.*.internal");
    }
    let mut notes = Notes::default();
    add_kubernetes_notes(&loaded.project, &but_for, &mut notes);
    let all_notes = objects.notes.all().iter().chain(notes.all()).cloned();
    let rows = rows(loaded, all_notes, |row| table::kubernetes(row.key));
    let summary = Summary::of(&rows);
    Report { rows, summary }
}

/// MIGRATION.md: what to do, what each workload is allowed, what differs.
pub(super) fn page(objects: &Objects, report: &Report, apply: &str) -> String {
    let mut page = String::from(
        "# Migration\n\n`muster export` writes this page: what is left to do, and what differs from \
         the Compose file.\n",
    );
    let mut titles: Vec<&str> = objects.steps.iter().map(|step| step.title).collect();
    titles.sort_unstable();
    titles.dedup();
    let (before, after): (Vec<&str>, Vec<&str>) =
        titles.into_iter().partition(|title| PRE_APPLY_STEPS.contains(title));
    steps(objects, &before, &mut page);
    if !objects.expected.is_empty() {
        page.push_str("\n## Needed in the cluster\n\n");
        for resource in &objects.expected {
            let (kind, name) = resource.split_once('/').unwrap_or(("", resource));
            let _ = writeln!(page, "- {kind} `{name}`");
        }
    }
    let _ = write!(page, "\n## Apply\n\nIn this folder:\n\n```\n{apply}\n```\n");
    steps(objects, &after, &mut page);
    requests(objects, &mut page);
    levels(objects, &mut page);
    differences(report, &mut page);
    page
}

/// Steps that come before `kubectl apply`.
const PRE_APPLY_STEPS: [&str; 3] = ["Images to build", "Secrets to create", "Secrets to inject"];

/// Manual steps, by title.
fn steps(objects: &Objects, titles: &[&str], page: &mut String) {
    for title in titles {
        let _ = write!(page, "\n## {title}\n\n");
        for ManualStep { description, command, .. } in
            objects.steps.iter().filter(|step| step.title == *title)
        {
            let _ = writeln!(page, "- {description}");
            if let Some(command) = command {
                let _ = write!(page, "\n```\n{command}\n```\n");
            }
        }
    }
}

/// Workloads without requests.
fn requests(objects: &Objects, page: &mut String) {
    let has_requests = |container: &Container| {
        let Resources { requests, limits } = &container.resources;
        ["cpu", "memory"].iter().all(|key| requests.contains_key(*key) || limits.contains_key(*key))
    };
    let unsized_workloads = objects.entries.iter().filter(|entry| {
        let template = entry.object.body.template();
        template.is_some_and(|template| !template.spec.containers.iter().all(has_requests))
    });
    let names: Vec<String> =
        unsized_workloads.map(|entry| entry.object.metadata.name.clone()).collect();
    if names.is_empty() {
        return;
    }
    let _ = write!(
        page,
        "\n## Requests\n\nThese workloads do not request CPU and memory, so that nodes may be overloaded: {}.\nSet \
         `deploy.resources` in the Compose file. `--vpa recommend` measures what they need.\n",
        draft::list(&names)
    );
}

fn levels(objects: &Objects, page: &mut String) {
    page.push_str(
        "\n## Pod Security\n\nThe level that a namespace must allow, and why a workload needs it \
         instead of a stricter one.\n\n| workload | level | because |\n|---|---|---|\n",
    );
    for (name, level) in &objects.levels {
        let reasons = level.reasons.join(", ");
        let _ = writeln!(page, "| {name} | {} | {} |", level.name, cell(&reasons));
    }
}

fn differences(report: &Report, page: &mut String) {
    let Summary { done, approximated, ignored, refused } = report.summary;
    let _ = write!(
        page,
        "\n## What differs\n\n{done} keys are carried over exactly, {approximated} approximately, {} \
         not at all.\n\n",
        ignored + refused
    );
    if approximated + ignored + refused == 0 {
        return;
    }
    page.push_str("| line | key | | why | what to do |\n|---|---|---|---|---|\n");
    for row in report.rows.iter().filter(|row| row.note.verdict != Verdict::Done) {
        let location = row.location.as_ref();
        let location =
            location.map_or_else(String::new, |at| format!("{}:{}", base_name(&at.file), at.line));
        let remedy = row.note.remedy.as_deref().unwrap_or_default();
        let _ = writeln!(
            page,
            "| {location} | `{}` | {} | {} | {} |",
            cell(&row.note.path),
            row.note.verdict,
            cell(&row.note.reason),
            cell(remedy)
        );
    }
}

/// The name of a file without its folders: the page is the same wherever the project is.
pub(super) fn base_name(file: &str) -> &str {
    file.rsplit('/').next().unwrap_or(file)
}

/// A bar would end the cell, a line break the row.
fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ")
}
