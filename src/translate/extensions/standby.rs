//! `x-standby`: copies of a volume on other hosts. An extension key of muster.

use std::ops::RangeInclusive;
use std::sync::LazyLock;
use std::time::Duration;

use super::format::{Format, fields};
use super::scalars::{DURATION, choice, integer, scalar, schema};
use crate::verdict::Notes;
use muster_compose::project::{Project, parse_duration};
use muster_model::StandbyRules;
use muster_model::limits::STANDBY_COPIES;

/// Name of the key.
pub const KEY: &str = "x-standby";
const REMEDY: &str = "use something like `x-standby: {copies: 1, every: 5m, failover: auto}`";
/// Valid times between updates.
const INTERVAL_RANGE: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(24 * 3600);
pub(crate) static FORMAT: LazyLock<Format<StandbyRules>> = LazyLock::new(|| {
    let rules =
        |Standby { copies, every, failover }| StandbyRules { copies, every, auto: failover };
    let format = Standby::format(REMEDY).strict().map(rules);
    format.switchable().nullable().describe("copies of a volume on other hosts")
});

fields! {
    struct Standby {
        /// number of other hosts with a copy, up to 9
        copies: u32 = integer(STANDBY_COPIES, ("a number from 1 to 9", REMEDY)).or(1),
        /// time between updates, from 10 s to a day
        every: u64 = seconds().or("5m"),
        /// `auto`: a copy takes over by itself after the volume's host has failed
        failover: bool = choice("a failover mode", &[("auto", true), ("manual", false)]).or("manual"),
    }
}

/// Returns the rules of a volume.
pub(crate) fn volume_rules(
    project: &Project,
    key: &str,
    notes: &mut Notes,
) -> Option<StandbyRules> {
    FORMAT.read(&format!("volumes.{key}.{KEY}"), project.volumes.get(key)?.other.get(KEY)?, notes)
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
            assert_eq!(FORMAT.parse(KEY, &value).0, Some(StandbyRules { copies, every, auto }));
        }
        assert_eq!(FORMAT.parse(KEY, &json!(false)), (None, Vec::new()));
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
