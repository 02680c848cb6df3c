//! Sentences that say what a power cut on the host of some data would cost. Pure.

use crate::ui::show;
use muster_api::DatabaseSync;
use muster_model::{AppName, StandbyRules};

/// Describes the cost for the data of a new app, which has neither a standby copy nor a backup yet.
pub(crate) fn without_copy(app: &AppName, hosts: &[&String], has_backups: bool) -> String {
    let hosts = Vec::from_iter(hosts.iter().map(|host| format!("`{host}`"))).join(" or ");
    let text = format!(
        "if {hosts} loses power, `{app}` waits until it is back; a dead disk loses all data on it"
    );
    if has_backups {
        format!("{text}, until it is backed up (`muster backup run {app}`)")
    } else {
        text
    }
}

/// Describes the cost for data with a standby copy. `in_sync` are the databases in that data that lose no commit.
pub(crate) fn with_copy(
    apps: &[&AppName],
    host: &str,
    rules: StandbyRules,
    in_sync: &[&DatabaseSync],
) -> String {
    let (names, every) = (show::quoted_list(apps), show::age(rules.every));
    let text = match rules.auto {
        true => format!("if `{host}` loses power, {names} will fail over and lose"),
        false => format!(
            "if `{host}` loses power, {names} will wait for it; `muster volume failover {host}` instead loses"
        ),
    };
    if !in_sync.is_empty() {
        let names = show::quoted_list(in_sync.iter().map(|database| database.name()));
        return format!(
            "{text} no commit of {names}, and up to the last {every} of any other data"
        );
    }
    format!("{text} up to the last {every} of changes")
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_api::DatabaseState;

    #[test]
    fn cost_depends_on_the_protection() {
        let (shop, host) = (AppName::from("shop"), "h1".to_owned());
        let database = DatabaseSync {
            app: shop.clone(),
            service: "db".into(),
            host: host.clone(),
            standby: Some("h2".to_owned()),
            state: DatabaseState::InSync,
            reason: None,
        };
        let rules = |auto| StandbyRules { auto, every: 300, ..StandbyRules::default() };
        for (text, end) in [
            (without_copy(&shop, &[&host], false), "is back; a dead disk loses all data on it"),
            (
                without_copy(&shop, &[&host], true),
                "until it is backed up (`muster backup run shop`)",
            ),
            (
                with_copy(&[&shop], &host, rules(false), &[]),
                "`muster volume failover h1` instead loses up to the last 5m of changes",
            ),
            (
                with_copy(&[&shop], &host, rules(true), &[&database]),
                "fail over and lose no commit of `shop/db`, and up to the last 5m of any other data",
            ),
        ] {
            assert!(
                text.starts_with("if `h1` loses power, `shop` ") && text.ends_with(end),
                "{text}"
            );
        }
    }
}
