//! Brings names into the form in which they are compared.

use muster_model::{Deployment, Revision, normal_reference, split_reference};

/// The templates that a member may use in a name. The member has no control over their values.
const PLAIN_TEMPLATES: [&str; 3] = [".Task.Slot", ".Node.Hostname", ".Node.ID"];

/// Returns the names of a service on a network, other than its own, in lower case.
pub(crate) fn names_on(
    revision: &Revision,
    deployment: &Deployment,
    network: &str,
) -> impl Iterator<Item = String> {
    let attached = deployment.networks.iter().filter(move |(key, _)| {
        revision.networks.get(*key).is_some_and(|spec| spec.common_name() == network)
    });
    let aliases = attached.flat_map(|(_, attachment)| &attachment.aliases);
    let all = aliases.chain(&deployment.container.hostname).chain(&deployment.container_name);
    all.map(|name| name.to_ascii_lowercase())
}

/// Returns the text before the first template in a name, unless there is none.
pub(crate) fn literal_prefix(name: &str) -> Option<&str> {
    name.split_once("{{").map(|(literal, _)| literal).filter(|literal| !literal.is_empty())
}

/// Returns true if two names, which may contain templates, can be the same.
pub(crate) fn may_equal(one: &str, other: &str) -> bool {
    let covers =
        |pattern, name: &str| literal_prefix(pattern).is_some_and(|it| name.starts_with(it));
    one == other || covers(one, other) || covers(other, one)
}

/// Replaces each template in a name with `1`. Returns `None` if one of them is not in [`PLAIN_TEMPLATES`].
pub(crate) fn with_sample_values(name: &str) -> Option<String> {
    let mut parts = name.split("{{");
    let first = parts.next().unwrap_or_default().to_owned();
    parts.try_fold(first, |sample, part| {
        let (template, rest) = part.split_once("}}")?;
        PLAIN_TEMPLATES.contains(&template.trim()).then(|| sample + "1" + rest)
    })
}

/// Returns true for a name that Docker accepts. Other names could be read as a path.
pub(crate) fn is_valid_name(name: &str) -> bool {
    name.chars().all(|c| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-'))
}

pub(crate) fn plain_host(host: &str) -> String {
    host.trim_end_matches('.').to_ascii_lowercase()
}

/// Returns an image with its tag, and without its digest.
pub(crate) fn tag_of(image: &str) -> String {
    normal_reference(image.split('@').next().unwrap_or(image))
}

pub(crate) fn repository(image: &str) -> String {
    split_reference(&tag_of(image)).0.to_owned()
}
