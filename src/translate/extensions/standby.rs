//! `x-standby`: copies of a volume or a bind mount on other hosts. An extension key of muster.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::LazyLock;
use std::time::Duration;

use serde_json::Value;

use super::format::{Format, fields};
use super::scalars::{DURATION, boolean, choice, integer, scalar, schema};
use crate::verdict::{Notes, Verdict};
use muster_compose::project::{MountType, Project, parse_duration};
use muster_model::limits::STANDBY_COPIES;
use muster_model::{DataChoice, StandbyRules, VolumeSpec, clean_path};

/// Name of the key.
pub const KEY: &str = "x-standby";
const REMEDY: &str = "use something like `x-standby: {copies: 1, every: 5m, failover: auto}`";
/// Valid times between updates.
const INTERVAL_RANGE: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(24 * 3600);
pub(crate) static FORMAT: LazyLock<Format<StandbyRules>> = LazyLock::new(|| {
    let format = Standby::format(REMEDY).strict().then(|standby, value, at| {
        let Standby { copies, every, failover, sync } = standby;
        if sync && !failover && value.get("failover").is_some() {
            let remedy = "remove `failover`, or `sync`";
            return at.fail("failover", "`sync` needs `failover: auto`", remedy);
        }
        Some(StandbyRules { copies, every, auto: failover || sync, sync })
    });
    format.switchable().nullable().describe("copies of a volume or a bind mount on other hosts")
});

fields! {
    struct Standby {
        /// number of other hosts with a copy, up to 9
        copies: u32 = integer(STANDBY_COPIES, ("a number from 1 to 9", REMEDY)).or(1),
        /// time between updates, from 10 s to a day
        every: u64 = seconds().or("5m"),
        /// `auto`: a copy takes over by itself after the volume's host has failed
        failover: bool = choice("a failover mode", &[("auto", true), ("manual", false)]).or("manual"),
        /// PostgreSQL confirms a commit only once the host of a copy has it, too; implies `failover: auto`
        sync: bool = boolean().or(false),
    }
}

/// Returns the rules of a volume.
pub(crate) fn volume_rules(
    project: &Project,
    key: &str,
    notes: &mut Notes,
) -> Option<StandbyRules> {
    read(&format!("volumes.{key}.{KEY}"), project.volumes.get(key)?.other.get(KEY)?, notes)
}

fn read(key: &str, value: &Value, notes: &mut Notes) -> Option<StandbyRules> {
    if value.is_null() {
        notes.add(
            key.to_owned(),
            Verdict::Ignored,
            "it is empty, so it asks for no copies",
            "set it to `true`",
        );
    }
    FORMAT.read(key, value, notes)
}

/// Returns the choices of bind mounts by path, and the volumes with `x-standby: false`.
pub(crate) fn choices(
    project: &Project,
    volumes: &BTreeMap<String, VolumeSpec>,
    notes: &mut Notes,
) -> BTreeMap<String, DataChoice> {
    let is_off = |key: &String| {
        project
            .volumes
            .get(key)
            .and_then(|volume| volume.other.get(KEY))
            .is_some_and(|value| value == false)
    };
    let off = volumes
        .iter()
        .filter(|(key, _)| is_off(key))
        .map(|(_, spec)| spec.bound_path().unwrap_or_else(|| spec.name.clone()));
    let mut choices: BTreeMap<_, _> = off.map(|name| (name, DataChoice::Exclude)).collect();
    for (name, service) in &project.services {
        for (index, mount) in service.volumes.iter().enumerate() {
            let Some(value) = mount.other.get(KEY) else { continue };
            let key = format!("services.{name}.volumes[{index}].{KEY}");
            let Some(path) = mount.source.as_ref().filter(|_| mount.kind == MountType::Bind) else {
                notes.add(
                    key,
                    Verdict::Ignored,
                    "this is not a path on a host",
                    "set it on the volume, or run `muster volume protect`",
                );
                continue;
            };
            let choice = match value.as_bool() {
                Some(true) => Some(DataChoice::Include),
                Some(false) => Some(DataChoice::Exclude),
                None => read(&key, value, notes).map(DataChoice::Rules),
            };
            if choice
                .is_some_and(|choice| *choices.entry(clean_path(path)).or_insert(choice) != choice)
            {
                notes.add(
                    key,
                    Verdict::Refused,
                    "another mount of this path has a different value",
                    "set it on one of them",
                );
            }
        }
    }
    choices
}

fn seconds() -> Format<u64> {
    scalar(schema("string", DURATION), ("a duration from 10 s to a day", REMEDY), |value| {
        let every = parse_duration(value.as_str()?)?;
        INTERVAL_RANGE.contains(&every).then_some(every.as_secs())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn every_key_has_a_default() {
        for (value, copies, every, auto) in [
            (json!(true), 1, 300, false),
            (json!({}), 1, 300, false),
            (json!({"copies": 2, "every": "1m30s", "failover": "auto"}), 2, 90, true),
            (json!({"failover": "manual"}), 1, 300, false),
        ] {
            let rules = StandbyRules { copies, every, auto, sync: false };
            assert_eq!(FORMAT.parse(KEY, &value).0, Some(rules));
        }
        assert_eq!(FORMAT.parse(KEY, &json!(false)), (None, Vec::new()));
    }

    #[test]
    fn empty_value_is_reported() {
        let mut notes = Notes::default();
        assert_eq!(read(KEY, &Value::Null, &mut notes), None);
        assert!(format!("{notes:?}").contains("it is empty"), "{notes:?}");
    }

    #[test]
    fn sync_implies_automatic_failover() {
        let rules = StandbyRules { auto: true, sync: true, ..StandbyRules::default() };
        for value in [json!({"sync": true}), json!({"sync": "true", "failover": "auto"})] {
            assert_eq!(FORMAT.parse(KEY, &value), (Some(rules), Vec::new()));
        }
        for (failover, reason) in
            [("manual", "`sync` needs `failover: auto`"), ("no", "`no` is not a failover mode")]
        {
            let (rules, problems) = FORMAT.parse(KEY, &json!({"sync": true, "failover": failover}));
            let reasons = Vec::from_iter(problems.iter().map(|problem| problem.reason.as_str()));
            assert_eq!((rules, reasons), (None, vec![reason]));
        }
    }

    #[test]
    fn errors_name_the_invalid_key() {
        for (value, part) in [
            (json!("5m"), "x-standby"),
            (json!({"copy": 1}), "copy"),
            (json!({"copies": 0}), "from 1 to 9"),
            (json!({"every": 60}), "from 10 s"),
            (json!({"every": "1s"}), "from 10 s"),
            (json!({"failover": true}), "`auto` or `manual`"),
        ] {
            assert!(format!("{:?}", FORMAT.parse(KEY, &value).1).contains(part), "{value}");
        }
    }
}
