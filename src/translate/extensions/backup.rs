//! `x-backup`: how the volumes of a service are backed up. An extension key of muster. Services without it may have the
//! labels of docker-volume-backup instead.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::scope::Scope;
use crate::verdict::{Notes, Verdict};
use muster_compose::project::Project;
use muster_model::{Hook, ServiceRules, VolumeRules};

/// Name of the key.
pub const KEY: &str = "x-backup";
const REMEDY: &str = "use for example `x-backup: {before: \"pg_dumpall -U postgres -f /data/dump.sql\", exclude: \
     [cache]}`, or `x-backup: false`";
/// Prefix of the labels that we understand.
const LABEL_PREFIX: &str = "docker-volume-backup.";

/// Returns the rules of the service in scope.
pub(crate) fn service_rules(scope: &mut Scope<'_>, is_one_shot: bool) -> ServiceRules {
    let (key, found) = match scope.service.other.get(KEY) {
        Some(value) => (KEY, read(value)),
        None => ("labels", from_labels(&scope.service.labels)),
    };
    let mut rules = match found {
        Ok(rules) => rules,
        Err(reason) => {
            scope.refused(key, reason, if key == KEY { REMEDY } else { "correct the label" });
            ServiceRules::default()
        }
    };
    if is_one_shot && !(rules.before.is_empty() && rules.after.is_empty()) {
        let reason =
            "the service runs to its end, so its container cannot run commands for backups";
        scope.ignored(key, reason, "set `before` and `after` at a service that keeps running");
        (rules.before, rules.after) = Default::default();
    }
    rules
}

/// Returns the rules of a volume.
pub(crate) fn volume_rules(project: &Project, key: &str, notes: &mut Notes) -> VolumeRules {
    let value = project.volumes.get(key).and_then(|volume| volume.other.get(KEY));
    let found = value.map(read).unwrap_or_else(|| Ok(ServiceRules::default()));
    let (reason, remedy) = match found {
        Ok(rules) if rules.before.is_empty() && rules.after.is_empty() => return rules.volumes,
        Ok(_) => (
            "a volume has no container that could run commands".to_owned(),
            "set `before` and `after` at a service that mounts the volume",
        ),
        Err(reason) => (reason, REMEDY),
    };
    notes.add(format!("volumes.{key}.{KEY}"), Verdict::Refused, reason, remedy);
    VolumeRules::default()
}

fn read(value: &Value) -> Result<ServiceRules, String> {
    let mut rules = ServiceRules::default();
    let all = match value {
        Value::Bool(backs_up) => {
            rules.volumes.skip = !backs_up;
            return Ok(rules);
        }
        Value::Object(all) => all,
        Value::Null | Value::Number(_) | Value::String(_) | Value::Array(_) => {
            return Err(format!("`{value}` is not a valid `{KEY}`"));
        }
    };
    for (key, value) in all {
        let is_valid = match key.as_str() {
            "before" => command(value).map(|hook| rules.before = vec![hook]).is_some(),
            "after" => command(value).map(|hook| rules.after = vec![hook]).is_some(),
            "exclude" => string_list(value).map(|all| rules.volumes.exclude = all).is_some(),
            "stop" => value.as_bool().map(|stop| rules.volumes.stop = Some(stop)).is_some(),
            _ => return Err(format!("`{key}` is not a part of `{KEY}`")),
        };
        if !is_valid {
            return Err(format!("`{value}` is not a valid value of `{key}`"));
        }
    }
    Ok(rules)
}

/// Reads a text for the shell, or a program with its arguments.
fn command(value: &Value) -> Option<Hook> {
    let command = match value.as_str() {
        Some(line) if line.trim().is_empty() => return None,
        Some(line) => vec!["/bin/sh".to_owned(), "-c".to_owned(), line.to_owned()],
        None => string_list(value)?,
    };
    Some(Hook { command, ..Hook::default() })
}

/// Reads a text, or a list of texts, none of which may be empty.
fn string_list(value: &Value) -> Option<Vec<String>> {
    let one = |value: &Value| value.as_str().filter(|text| !text.is_empty()).map(str::to_owned);
    match value {
        Value::Array(all) if !all.is_empty() => all.iter().map(one).collect(),
        _ => Some(vec![one(value)?]),
    }
}

fn from_labels(labels: &BTreeMap<String, String>) -> Result<ServiceRules, String> {
    let label = |name: &str| labels.get(&format!("{LABEL_PREFIX}{name}"));
    let hook = |name: &str| {
        let Some(line) = label(name) else { return Ok(Vec::new()) };
        let command = shell_words::split(line).ok().filter(|words| !words.is_empty());
        let command = command
            .ok_or_else(|| format!("`{LABEL_PREFIX}{name}` has an invalid command: `{line}`"))?;
        let user = label(&format!("{name}.user")).cloned();
        Ok::<_, String>(vec![Hook { command, user, ..Hook::default() }])
    };
    let stop = label("stop-during-backup").and_then(|text| text.trim().parse().ok());
    Ok(ServiceRules {
        volumes: VolumeRules { stop, ..VolumeRules::default() },
        before: hook("archive-pre")?,
        after: hook("archive-post")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn commands(hooks: &[Hook]) -> Vec<String> {
        hooks.iter().map(|hook| hook.command.join("|")).collect()
    }

    #[test]
    fn commands_use_the_shell_unless_given_as_lists() {
        let rules = read(&json!({
            "before": "pg_dumpall > /data/dump.sql", "after": ["rm", "/data/dump.sql"],
            "exclude": "cache", "stop": false,
        }));
        let rules = rules.unwrap();
        assert_eq!(commands(&rules.before), ["/bin/sh|-c|pg_dumpall > /data/dump.sql"]);
        assert_eq!(commands(&rules.after), ["rm|/data/dump.sql"]);
        let exclude = vec!["cache".to_owned()];
        assert_eq!(rules.volumes, VolumeRules { skip: false, exclude, stop: Some(false) });
        assert!(read(&json!(false)).unwrap().volumes.skip);
    }

    #[test]
    fn errors_name_the_invalid_key() {
        for (value, part) in [
            (json!("no"), "x-backup"),
            (json!({"befor": "x"}), "befor"),
            (json!({"before": " "}), "before"),
            (json!({"after": []}), "after"),
            (json!({"exclude": [1]}), "exclude"),
            (json!({"stop": "no"}), "stop"),
        ] {
            assert!(read(&value).unwrap_err().contains(part), "{value}");
        }
    }

    #[test]
    fn docker_volume_backup_labels_are_supported() {
        let labels = |all: &[(&str, &str)]| {
            let all = all
                .iter()
                .map(|(key, value)| (format!("{LABEL_PREFIX}{key}"), (*value).to_owned()));
            from_labels(&all.collect())
        };
        let rules = labels(&[
            ("archive-pre", "/bin/sh -c 'mysqldump --all-databases > /dump'"),
            ("archive-pre.user", "mysql"),
            ("archive-post", "rm /dump"),
            ("stop-during-backup", "true"),
            ("copy-post", "ignored"),
        ]);
        let rules = rules.unwrap();
        let dump = "/bin/sh|-c|mysqldump --all-databases > /dump";
        assert_eq!(commands(&rules.before), [dump]);
        assert_eq!(rules.before[0].user.as_deref(), Some("mysql"));
        assert_eq!(
            (commands(&rules.after), rules.volumes.stop),
            (vec!["rm|/dump".into()], Some(true))
        );
        assert_eq!(labels(&[]).unwrap(), ServiceRules::default());
        assert!(labels(&[("archive-pre", "echo 'open")]).unwrap_err().contains("archive-pre"));
    }
}
