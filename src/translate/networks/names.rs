//! Service names that are invalid in DNS or for some programs. They are never refused. A note
//! contains the name that resolves instead.

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::verdict::{Notes, Verdict};
use muster_compose::project::Project;
use muster_model::hostnames::{host_form, host_forms, unresolvable};
use muster_model::{Revision, is_of_any_host};

/// Remedy for invalid names.
const REMEDY: &str = "use letters, digits, `-` and `_`, at most 63 between two dots";

/// Notes which names do not resolve, and which alternatives exist.
pub(crate) fn add_notes(project: &Project, revision: &Revision, notes: &mut Notes) {
    let forms = host_forms(revision.deployments.iter());
    let named = revision.deployments.iter().filter(|(_, deployment)| deployment.joins.is_none());
    for (name, deployment) in named {
        let path = || format!("services.{name}");
        let form = forms.get(name).map(|form| format!("`{form}`"));
        match (unresolvable(name.as_str()), form) {
            (Some(why), Some(form)) => {
                let reason =
                    format!("the name is invalid in DNS: {why}; the service resolves as {form}");
                notes.add(path(), Verdict::Approximated, reason, REMEDY);
            }
            (Some(why), None) => {
                let reason =
                    format!("the name is invalid in DNS: {why}; the service does not resolve");
                notes.add(path(), Verdict::Ignored, reason, REMEDY);
            }
            (None, Some(form)) => {
                let reason = format!(
                    "resolves by its name, and as {form} for programs that require host names \
                     (RFC 1123)"
                );
                notes.add(path(), Verdict::Done, reason, "");
            }
            (None, None) => {}
        }
        let aliases: BTreeSet<&String> =
            deployment.networks.values().flat_map(|attachment| &attachment.aliases).collect();
        let service = project.services.get(name.as_str());
        let container_name = service.and_then(|service| service.container_name.as_ref());
        let key_of = |alias| match Some(alias) == container_name {
            true => ("container_name", alias),
            false => ("networks", alias),
        };
        let hostname = deployment.container.hostname.iter().map(|name| ("hostname", name));
        let values = deployment.template_values(&revision.app, 1, None);
        for (key, alias) in aliases.into_iter().map(key_of).chain(hostname) {
            let alias =
                values.as_ref().map_or(Cow::Borrowed(alias.as_str()), |values| values.fill(alias));
            let why = unresolvable(&alias).filter(|_| !is_of_any_host(&alias));
            let Some(why) = why else { continue };
            let reason = match host_form(&alias) {
                Some(form) => format!("`{alias}` does not resolve: {why}; `{form}` would"),
                None => format!("`{alias}` does not resolve: {why}"),
            };
            // The container has this name in Docker.
            let is_used = key == "container_name";
            let verdict = if is_used { Verdict::Approximated } else { Verdict::Ignored };
            notes.add(format!("{}.{key}", path()), verdict, reason, REMEDY);
        }
    }
}
