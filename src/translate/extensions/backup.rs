//! `x-backup`: how the volumes of a service are backed up. An extension key of muster. Services without it may have the
//! labels of docker-volume-backup instead.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use serde_json::json;

use super::format::{Format, fields};
use super::scalars::{as_command, as_words, boolean, scalar, strings_schema};
use crate::scope::Scope;
use crate::verdict::{Notes, Verdict};
use muster_compose::project::Project;
use muster_model::{Hook, ServiceRules, VolumeRules};

/// Name of the key.
pub const KEY: &str = "x-backup";
const REMEDY: &str = "use something like `x-backup: {before: \"pg_dumpall -U postgres -f \
    /data/dump.sql\", exclude: [cache]}`, or `x-backup: false`";
/// Prefix of the labels that we understand.
const LABEL_PREFIX: &str = "docker-volume-backup.";
pub(crate) static FORMAT: LazyLock<Format<ServiceRules>> = LazyLock::new(|| {
    let switch = Format::new(json!({"type": "boolean"}), |value, _| {
        let volumes = VolumeRules { skip: value == false, ..VolumeRules::default() };
        Some(ServiceRules { volumes, ..ServiceRules::default() })
    });
    let format = Backup::format(REMEDY).strict().map(|Backup { before, after, exclude, stop }| {
        ServiceRules { before, after, volumes: VolumeRules { skip: false, exclude, stop } }
    });
    format.or_if(|value| value.is_boolean(), switch).describe("how volumes are backed up")
});

fields! {
    struct Backup {
        /// command in the service's container before the backup: a list, or a line for `/bin/sh`
        before: Vec<Hook> = hook().or_empty(),
        /// command after the backup, also if it failed
        after: Vec<Hook> = hook().or_empty(),
        /// a pattern of files to leave out, or a list of them. `/cache` is relative to the volume; `*.tmp` matches
        /// everywhere
        exclude: Vec<String> = patterns().or_empty(),
        /// `true` stops the services that write to the volume while it is copied. With `false`, it is read while they
        /// write
        stop: Option<bool> = boolean().optional().by_default("they are paused; `false` with `before`"),
    }
}

/// Returns the rules of the service in scope.
pub(crate) fn service_rules(scope: &mut Scope<'_>, is_one_shot: bool) -> ServiceRules {
    let (key, found) = match scope.service.other.contains_key(KEY) {
        true => (KEY, Ok(FORMAT.of_service(KEY, scope).unwrap_or_default())),
        false => ("labels", from_labels(&scope.service.labels)),
    };
    let mut rules = found.unwrap_or_else(|reason| {
        scope.refused(key, reason, "correct the label");
        ServiceRules::default()
    });
    if is_one_shot && !(rules.before.is_empty() && rules.after.is_empty()) {
        let reason = "the service runs to completion, so its container cannot run backup commands";
        scope.ignored(key, reason, "set `before` and `after` on a service that keeps running");
        (rules.before, rules.after) = Default::default();
    }
    rules
}

/// Returns the rules of a volume.
pub(crate) fn volume_rules(project: &Project, key: &str, notes: &mut Notes) -> VolumeRules {
    let value = project.volumes.get(key).and_then(|volume| volume.other.get(KEY));
    let path = format!("volumes.{key}.{KEY}");
    let rules = value.and_then(|value| FORMAT.read(&path, value, notes)).unwrap_or_default();
    if !(rules.before.is_empty() && rules.after.is_empty()) {
        let reason = "a volume has no container that could run commands";
        let remedy = "set `before` and `after` on a service that mounts the volume";
        notes.add(path, Verdict::Refused, reason, remedy);
    }
    rules.volumes
}

fn hook() -> Format<Vec<Hook>> {
    scalar(strings_schema(), ("a command", REMEDY), |value| {
        let command = as_command(value).filter(|args| !args.iter().any(String::is_empty))?;
        Some(vec![Hook { command, ..Hook::default() }])
    })
}

fn patterns() -> Format<Vec<String>> {
    scalar(strings_schema(), ("a pattern or a list of patterns", REMEDY), |value| {
        let all = value.as_str().map(|one| vec![one.to_owned()]).or_else(|| as_words(value));
        all.filter(|all| all.iter().all(|pattern| is_pattern(pattern)))
    })
}

/// restic refuses a bracket that is not closed, and a backslash that escapes nothing.
fn is_pattern(text: &str) -> bool {
    let (mut letters, mut is_open) = (text.chars(), false);
    while let Some(letter) = letters.next() {
        match letter {
            '\\' if letters.next().is_none() => return false,
            '[' | ']' => is_open = letter == '[',
            _ => {}
        }
    }
    !is_open && !text.is_empty()
}

fn from_labels(labels: &BTreeMap<String, String>) -> Result<ServiceRules, String> {
    let label = |name: &str| labels.get(&format!("{LABEL_PREFIX}{name}"));
    let hook = |name: &str| {
        let Some(line) = label(name) else { return Ok(Vec::new()) };
        let command = shell_words::split(line).ok().filter(|args| !args.is_empty());
        let command = command
            .ok_or_else(|| format!("`{LABEL_PREFIX}{name}` has an invalid command: `{line}`"))?;
        let user = label(&format!("{name}.user")).cloned();
        Ok::<_, String>(vec![Hook { command, user, ..Hook::default() }])
    };
    // Any other value names a group of containers to stop.
    let stop = label("stop-during-backup").map(|text| text.trim() != "false");
    Ok(ServiceRules {
        volumes: VolumeRules { stop, ..VolumeRules::default() },
        before: hook("archive-pre")?,
        after: hook("archive-post")?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn commands(hooks: &[Hook]) -> Vec<String> {
        hooks.iter().map(|hook| hook.command.join("|")).collect()
    }

    #[test]
    fn commands_use_the_shell_unless_given_as_lists() {
        let read = |value: &serde_json::Value| FORMAT.parse(KEY, value).0;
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
            (json!({"exclude": "[abc"}), "exclude"),
            (json!({"stop": "no"}), "stop"),
        ] {
            assert!(FORMAT.parse(KEY, &value).1[0].key.ends_with(part), "{value}");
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
