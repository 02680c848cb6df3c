//! Every row of the table of keys says what an export does.

use muster_translate::samples::{SAMPLES, loaded, with_key};
use muster_translate::{AppliedBy, Verdict, check, table};

use super::super::*;
use super::{FakeDisk, objects};

#[test]
fn kubernetes_column_is_accurate_for_every_key() {
    let mut n_checked = 0;
    let mut wrong = Vec::new();
    for row in table::rows().filter(|row| row.cluster.by != AppliedBy::Parts) {
        let cell = table::kubernetes(row.key).unwrap_or_else(|| panic!("`{}`", row.key));
        assert!(!cell.reason.ends_with('.'), "`{}` ends with a full stop", row.key);
        assert_ne!(cell.verdict, Verdict::Refused, "`{}`: an export refuses nothing", row.key);
        let Some(sample) = SAMPLES.iter().find(|sample| sample.0 == row.key) else { continue };
        let (with, notes) = objects(&with_key(sample, true));
        let (without, notes_without) = objects(&with_key(sample, false));
        let is_true = match (cell.verdict, cell.by) {
            (Verdict::Done, AppliedBy::Objects) => with != without || notes != notes_without,
            (Verdict::Done, _) => continue,
            (verdict, _) => {
                let mut new = notes.iter().filter(|note| !notes_without.contains(note));
                new.any(|note| note.reason == cell.reason && note.verdict == verdict)
            }
        };
        n_checked += 1;
        if !is_true {
            wrong.push(row.key);
        }
    }
    assert_eq!(wrong, [""; 0], "lost in silence");
    assert!(n_checked > 120, "only {n_checked} keys were looked at");
}

#[test]
fn explicit_keys_are_reported_but_implied_defaults_are_not() {
    let text = |how: &str| {
        format!("name: app\nservices:\n  web:\n    image: x\n    {how}\n  db: {{image: y}}\n")
    };
    let restarts = |how: &str| -> Vec<String> {
        let loaded = loaded(&text(how));
        let files = FakeDisk::default();
        let options = Options::default();
        let theirs = report(&loaded, &files, &options);
        let rows = check::report(&loaded).into_iter().chain(theirs.rows);
        let rows = rows.filter(|row| row.note.path.ends_with(".restart"));
        rows.map(|row| format!("{} {}", row.note.verdict, row.note.path)).collect()
    };
    assert_eq!(restarts("links: [db]"), [""; 0]);
    let path = "services.web.depends_on.db.restart";
    let written = "depends_on: {db: {condition: service_started, restart: true}}";
    assert_eq!(restarts(written), [format!("done {path}"), format!("ignored {path}")]);
}
