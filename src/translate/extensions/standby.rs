//! `x-standby`: copies of a volume on other hosts. An extension key of muster.

use std::ops::RangeInclusive;
use std::time::Duration;

use serde_json::Value;

use crate::verdict::{Notes, Verdict};
use muster_compose::project::{Project, parse_duration};
use muster_model::StandbyRules;
use muster_model::limits::STANDBY_COPIES;

/// Name of the key.
pub const KEY: &str = "x-standby";
const REMEDY: &str = "use for example `x-standby: {copies: 1, every: 5m, failover: auto}`";
/// Valid times between updates.
const INTERVAL_RANGE: RangeInclusive<Duration> =
    Duration::from_secs(10)..=Duration::from_secs(24 * 3600);

/// Returns the rules of a volume.
pub(crate) fn volume_rules(
    project: &Project,
    key: &str,
    notes: &mut Notes,
) -> Option<StandbyRules> {
    let value = project.volumes.get(key)?.other.get(KEY)?;
    read(value).unwrap_or_else(|reason| {
        notes.add(format!("volumes.{key}.{KEY}"), Verdict::Refused, reason, REMEDY);
        None
    })
}

fn read(value: &Value) -> Result<Option<StandbyRules>, String> {
    let mut rules = StandbyRules::default();
    let all = match value {
        Value::Null | Value::Bool(false) => return Ok(None),
        Value::Bool(true) => return Ok(Some(rules)),
        Value::Object(all) => all,
        Value::Number(_) | Value::String(_) | Value::Array(_) => {
            return Err(format!("`{value}` is not a valid `{KEY}`"));
        }
    };
    for (key, value) in all {
        let is_valid = match key.as_str() {
            "copies" => {
                let copies = value.as_u64().filter(|copies| STANDBY_COPIES.contains(copies));
                copies.map(|copies| rules.copies = copies as u32).is_some()
            }
            "every" => {
                let every = value.as_str().and_then(parse_duration);
                let every = every.filter(|every| INTERVAL_RANGE.contains(every));
                every.map(|every| rules.every = every.as_secs()).is_some()
            }
            "failover" => match value.as_str() {
                Some("auto") => {
                    rules.auto = true;
                    true
                }
                Some("manual") => true,
                _ => false,
            },
            _ => return Err(format!("`{key}` is not a part of `{KEY}`")),
        };
        if !is_valid {
            let valid = match key.as_str() {
                "copies" => "a number from 1 to 9",
                "every" => "a time from 10 s to a day",
                _ => "`auto` or `manual`",
            };
            return Err(format!("`{value}` is not a valid value of `{key}`: it has to be {valid}"));
        }
    }
    Ok(Some(rules))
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
            assert_eq!(read(&value), Ok(Some(StandbyRules { copies, every, auto })), "{value}");
        }
        assert_eq!(read(&json!(false)), Ok(None));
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
            assert!(read(&value).unwrap_err().contains(part), "{value}");
        }
    }
}
