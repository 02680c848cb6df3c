//! Two pages of `docs/reference` say what the table says: `compose.md` has its column for the cluster, and
//! `kubernetes.md` the one for exports. `make docs` writes them.

use std::fmt::Write as _;
use std::path::Path;

use super::super::*;

const CLUSTER: &str = "\
# Compose keys

What muster does with each key of the Compose Specification. [Exports to Kubernetes](kubernetes.md) have their own
list. `make docs` writes this page from the program.

| verdict | meaning |
|---|---|
| done | works as the Specification says |
| approximated | works with a difference |
| ignored | has no effect. `muster up` reports it with its line |
| refused | `muster up` does not run the file |

`muster check` prints the verdicts for your file. A verdict can also depend on the value. A key that is not listed has
the verdict of the key above it. `*` stands for a name that the file chooses. [Extension keys](extensions.md) and
[templates](data.md#templates) such as `{{.Task.Slot}}` have their own pages.
";

const EXPORT: &str = "\
# Compose keys in Kubernetes

What an [export to Kubernetes](../guides/kubernetes.md) does with each key of the Compose Specification.
[Clusters of Docker hosts](compose.md) have their own list. `make docs` writes this page from the program.

| verdict | meaning |
|---|---|
| done | works as the Specification says |
| approximated | works with a difference |
| ignored | has no effect |

`muster check --target kubernetes` prints the verdicts for your file. A verdict can also depend on the value. A key that
is not listed has the verdict of the key above it. `*` stands for a name that the file chooses.
";

/// Title, what keys begin with, and what is cut off in front of them.
const SECTIONS: [(&str, &str); 9] = [
    ("Top level", ""),
    ("Services", "services.*."),
    ("`build` of a service", "services.*.build."),
    ("`deploy` of a service", "services.*.deploy."),
    ("Networks", "networks.*."),
    ("Volumes", "volumes.*."),
    ("Configs", "configs.*."),
    ("Secrets", "secrets.*."),
    ("Jobs, beside the keys of services", "jobs.*."),
];

/// The part of the page that a row belongs to: the one with the longest beginning.
fn section_of(row: &Row) -> &'static str {
    let fitting =
        SECTIONS.iter().map(|(_, start)| *start).filter(|start| row.key.starts_with(start));
    fitting.max_by_key(|start| start.len()).unwrap_or_default()
}

fn line(row: &Row, cell: &Cell) -> String {
    let Cell { verdict, by, reason, remedy } = cell;
    let key = &row.key[section_of(row).len()..];
    let note = match (*reason, by) {
        ("", AppliedBy::Loader) => "when the file is read",
        ("", AppliedBy::Build) => "when the image is built",
        (reason, _) => reason,
    };
    // A bar would end the cell.
    let [note, remedy] = [note, remedy].map(|text| text.replace('|', "\\|"));
    format!("| `{key}` | {verdict} | {note} | {remedy} |\n")
}

/// `cell` chooses the column.
fn page(head: &str, cell: impl Fn(&Row) -> Cell) -> String {
    let mut page = head.to_owned();
    let shown: Vec<&Row> = table::rows().filter(|row| row.cluster.by != AppliedBy::Parts).collect();
    let count = |verdict| shown.iter().filter(|row| cell(row).verdict == verdict).count();
    write!(page, "\nOf {} keys", shown.len()).unwrap();
    let verdicts = [Verdict::Done, Verdict::Approximated, Verdict::Ignored, Verdict::Refused];
    let counts = verdicts.map(|verdict| (count(verdict), verdict));
    let counts = counts.into_iter().filter(|(count, _)| *count > 0);
    let counts: Vec<String> = counts.map(|(n, verdict)| format!("{n} are {verdict}")).collect();
    writeln!(page, ", {}.", counts.join(", ")).unwrap();
    for (title, start) in SECTIONS {
        write!(page, "\n## {title}\n\n| key | verdict | note | what to do |\n|---|---|---|---|\n")
            .unwrap();
        page.extend(
            shown.iter().filter(|row| section_of(row) == start).map(|row| line(row, &cell(row))),
        );
    }
    page
}

#[track_caller]
pub(super) fn check(name: &str, page: &str) {
    let path =
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../..")).join("docs/reference").join(name);
    if std::env::var_os("MUSTER_BLESS").is_some() {
        std::fs::write(&path, page).unwrap();
    }
    let written = std::fs::read_to_string(&path).unwrap_or_default();
    assert!(written == page, "docs/reference/{name} is out of date: run `make docs`");
}

#[test]
fn reference_pages_of_keys() {
    check("compose.md", &page(CLUSTER, |row| row.cluster));
    check("kubernetes.md", &page(EXPORT, |row| *table::kubernetes(row.key).unwrap()));
}
