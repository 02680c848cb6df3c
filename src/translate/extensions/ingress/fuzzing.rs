//! Fuzz targets for the labels of other proxies.

use serde_json::json;

use super::conditions::regex;
use super::{Notes, Reader};
use muster_compose::project::Project;
use muster_model::{Matcher, Route};

/// A fuzz target.
pub type Target = fn(&[u8]);

/// All targets by name.
pub const TARGETS: [(&str, Target); 1] = [("labels", labels_target)];

/// Reads labels, one `KEY=VALUE` on each line. Every route has a host name, is stored without loss, and only has
/// regular expressions that the ingress can compile.
pub fn labels_target(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    let labels: serde_json::Map<_, _> =
        pairs.map(|(key, value)| (key.to_owned(), json!(value))).collect();
    let project = json!({"name": "app", "services": {"web": {"labels": labels}}});
    let project = Project::from_canonical(project).expect("labels can be any text");
    let mut notes = Notes::default();
    for address in Reader::of(&project).read("services.web", &project.services["web"], &mut notes) {
        let route = address.route;
        assert!(!route.hosts.is_empty());
        let stored = serde_json::to_string(&route).expect("a route is plain data");
        assert_eq!(serde_json::from_str::<Route>(&stored).ok().as_ref(), Some(&route));
        assert!(route.matcher().is_none_or(compiles));
    }
}

fn compiles(matcher: &Matcher) -> bool {
    match matcher {
        Matcher::All(parts) | Matcher::Any(parts) => parts.iter().all(compiles),
        Matcher::Not(inner) => compiles(inner),
        Matcher::HostRegex(pattern)
        | Matcher::PathRegex(pattern)
        | Matcher::Header(_, pattern)
        | Matcher::Query(_, pattern) => regex(pattern).is_some(),
        Matcher::Host(_)
        | Matcher::Path(_)
        | Matcher::PathPrefix(_)
        | Matcher::Method(_)
        | Matcher::Client(_) => true,
    }
}
