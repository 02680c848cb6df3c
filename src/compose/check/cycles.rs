//! Finds services that depend on each other in a cycle.

use std::collections::HashMap;

use crate::project::Project;
use crate::read::SpanIndex;
use crate::source::Report;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Mark {
    /// On the current path.
    Visiting,
    /// Every cycle through it has been reported.
    Done,
}

/// Reports each cycle once, at the dependency that closes it.
pub(super) fn check(project: &Project, places: &SpanIndex, report: &mut Report) {
    let mut marks: HashMap<&str, Mark> = HashMap::new();
    for start in project.services.keys() {
        if marks.contains_key(start.as_str()) {
            continue;
        }
        // An explicit stack: recursion could overflow with a chain of ten thousand services.
        let mut stack: Vec<(&str, usize)> = vec![(start, 0)];
        marks.insert(start, Mark::Visiting);
        while let Some((name, next)) = stack.last_mut() {
            let depends_on = &project.services[*name].depends_on;
            let Some((target, _)) = depends_on.get_index(*next) else {
                marks.insert(name, Mark::Done);
                stack.pop();
                continue;
            };
            *next += 1;
            let from = *name;
            let Some((target, _)) = project.services.get_key_value(target) else { continue };
            match marks.get(target.as_str()) {
                Some(Mark::Done) => {}
                Some(Mark::Visiting) => {
                    let path: Vec<&str> = stack.iter().map(|(name, _)| *name).collect();
                    let begin = path.iter().position(|name| name == target).unwrap_or(0);
                    let circle = path[begin..].iter().copied().chain([target.as_str()]);
                    let names: Vec<String> = circle.map(|name| format!("`{name}`")).collect();
                    let at = places.span(&format!("services.{from}.depends_on.{target}"));
                    let message =
                        format!("services depend on each other in a cycle: {}", names.join(" -> "));
                    drop(report.error(at, message).hint("remove one of these dependencies"));
                }
                None => {
                    marks.insert(target, Mark::Visiting);
                    stack.push((target, 0));
                }
            }
        }
    }
}
