//! Names differences as the Compose file does. A difference's key is a path in the stored revision, which has several
//! keys for one line of the file.

use muster_api::Difference;

/// Lists that are stored with one object for each entry: their key, their name in the Compose file, and the fields that
/// can follow the name of an entry.
const LISTS: [(&str, &str, &[&str]); 2] = [
    ("mounts", "volumes", &[".target", ".read_only", ".source"]),
    ("ports", "ports", &[".target", ".published", ".protocol", ".mode", ".host_ip"]),
];

/// Longer values, and lists such as a command, are left to `muster diff`.
const VALUE_LENGTH_MAX: usize = 60;

/// Returns the setting of a service that a key belongs to, such as `volumes` for `mounts./data.read_only`.
pub(crate) fn setting(key: &str) -> String {
    match key.split('.').next().unwrap_or(key) {
        "routes" => "x-ingress".to_owned(),
        "secret_variables" => key.replacen("secret_variables.values", "environment", 1),
        first => LISTS.iter().find(|list| list.0 == first).map_or(key, |list| list.1).to_owned(),
    }
}

/// Describes differences briefly, with one text for each mount or port.
pub fn describe(all: &[Difference]) -> Vec<String> {
    let describe_group = |group: &[Difference]| {
        let first = &group[0];
        let service = first.service.as_ref().map(|name| format!("{name}: ")).unwrap_or_default();
        let is_long = |value: &String| value.starts_with('[') || value.len() > VALUE_LENGTH_MAX;
        match (entry(first), field(group, ".target")) {
            (Some((list, name)), Some(Difference { before: None, .. })) => {
                format!("{service}{name} added to {list}")
            }
            (Some((list, name)), Some(_)) => format!("{service}{name} removed from {list}"),
            (Some((list, name)), None) => format!("{service}{name} changed in {list}"),
            (None, _)
                if !first.key.is_empty()
                    && first.before.iter().chain(&first.after).any(is_long) =>
            {
                format!("{service}{} changed", first.key)
            }
            (None, _) => first.to_string(),
        }
    };
    all.chunk_by(is_same_entry).map(describe_group).collect()
}

/// Replaces the differences of each added or removed mount with one in the short syntax, such as `./data:/data:ro`.
pub fn with_short_mounts(all: &[Difference]) -> Vec<Difference> {
    let condense = |group: &[Difference]| {
        let value = |name| {
            let found = field(group, name)?;
            found.before.clone().or(found.after.clone())
        };
        let source = value(".source.bind.path").or_else(|| value(".source.volume.name"));
        let (Some(source), Some(target), Some(_)) = (source, value(".target"), entry(&group[0]))
        else {
            return group.to_vec();
        };
        let mode = if value(".read_only").is_some_and(|it| it == "true") { ":ro" } else { "" };
        let text =
            |side: &Option<String>| side.as_ref().map(|_| format!("{source}:{target}{mode}"));
        let Difference { service, key, before, after } = &group[0];
        let key = setting(key);
        vec![Difference { service: service.clone(), key, before: text(before), after: text(after) }]
    };
    all.chunk_by(is_same_entry).flat_map(condense).collect()
}

fn is_same_entry(one: &Difference, other: &Difference) -> bool {
    one.service == other.service && entry(one).is_some() && entry(one) == entry(other)
}

/// Returns the difference in a field of an entry. The target names the entry, so it only differs if the whole entry was
/// added or removed.
fn field<'d>(group: &'d [Difference], name: &str) -> Option<&'d Difference> {
    group.iter().find(|one| one.key.ends_with(name))
}

/// Returns the list and the entry that differ, such as `volumes` and `/data`.
fn entry(difference: &Difference) -> Option<(&'static str, &str)> {
    let (first, rest) = difference.key.split_once('.')?;
    let (_, list, fields) = LISTS.into_iter().find(|(stored, ..)| *stored == first)?;
    // Paths can contain dots.
    let end = fields.iter().filter_map(|field| rest.rfind(field)).max()?;
    Some((list, &rest[..end]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_one_mount_or_port_are_described_together() {
        let (old, new) = (Some("old"), Some("new"));
        let all = [
            ("command", Some(r#"["serve"]"#), None),
            ("image", old, new),
            ("mounts./etc/a.conf.read_only", Some("true"), None),
            ("mounts./etc/a.conf.source.bind.path", Some("/a.conf"), None),
            ("mounts./etc/a.conf.target", Some("/etc/a.conf"), None),
            ("mounts./srv.source.volume.name", old, new),
            ("ports.80.published", None, new),
            ("ports.80.target", None, new),
        ];
        let all = all.map(|(key, before, after)| Difference {
            service: Some("web".into()),
            key: key.to_owned(),
            before: before.map(str::to_owned),
            after: after.map(str::to_owned),
        });
        let expected = [
            "web: command changed",
            "web: image old -> new",
            "web: /etc/a.conf removed from volumes",
            "web: /srv changed in volumes",
            "web: 80 added to ports",
        ];
        assert_eq!(describe(&all), expected);
        let mut settings = Vec::from_iter(all.iter().map(|one| setting(&one.key)));
        settings.dedup();
        assert_eq!(settings, ["command", "image", "volumes", "ports"]);
        let short = with_short_mounts(&all);
        let mount = (short[2].key.as_str(), short[2].before.as_deref(), short[2].after.as_deref());
        assert_eq!(mount, ("volumes", Some("/a.conf:/etc/a.conf:ro"), None));
        assert_eq!((&short[..2], &short[3..]), (&all[..2], &all[5..]));
    }
}
