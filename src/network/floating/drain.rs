//! The rules that keep TCP connections working after their address has moved.
//!
//! The previous holder keeps the address, but hides it from the neighbours. The new one passes it the packets of all
//! connections that it does not know, unchanged. Replies go directly to the clients.
//!
//! A separate task runs `nft`, which may take longer than a lease on a busy host.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use tokio::sync::watch;
use tokio::time::timeout;

use super::interfaces::Interface;
use crate::nft::{self, Writer};
use crate::overlay::DEVICE as TUN;
use crate::reconcile::rules::OptionalTable;
use crate::send_if_changed;
use crate::table::{Ruleset, Table};
use muster_model::DrainRules;
use muster_runtime::supervisor::Supervisor;

const TABLES: [[&str; 2]; 3] = [["arp", NAME], ["ip", NAME], ["ip6", NAME]];
const NAME: &str = "muster_floating";
/// Interval between checks for changes by other programs.
const REPAIR_INTERVAL: Duration = Duration::from_secs(1);

/// The rules for one address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Drain {
    pub(super) interface: Option<Interface>,
    pub(super) rules: DrainRules,
}

type Drains = BTreeMap<IpAddr, Drain>;

/// Handle of the task, which ends when this is dropped.
pub(super) struct Firewall {
    wanted: watch::Sender<Option<Drains>>,
    /// The last attempt, and whether it has failed.
    applied: watch::Receiver<(Drains, bool)>,
}

impl Firewall {
    pub(super) fn start(pool_address: Ipv4Addr, supervisor: &Supervisor) -> Self {
        let (wanted, changes) = watch::channel(None);
        let (results, applied) = watch::channel(Default::default());
        supervisor.spawn_until_stop("drain rules", run(pool_address, changes, results));
        Self { wanted, applied }
    }

    pub(super) fn set(&self, drains: Drains) {
        send_if_changed(&self.wanted, Some(drains));
    }

    /// Returns the last rules for an address, and whether they have failed. Then it moves without them.
    pub(super) fn applied(&self, address: IpAddr) -> (DrainRules, bool) {
        let (all, has_failed) = &*self.applied.borrow();
        (all.get(&address).map(|one| one.rules).unwrap_or_default(), *has_failed)
    }
}

async fn run(
    pool_address: Ipv4Addr,
    mut changes: watch::Receiver<Option<Drains>>,
    results: watch::Sender<(Drains, bool)>,
) {
    let (mut writer, mut tables) = (Writer::default(), <[OptionalTable; 3]>::default());
    let mut interval = Duration::MAX;
    while !matches!(timeout(interval, changes.changed()).await, Ok(Err(_))) {
        let Some(wanted) = changes.borrow_and_update().clone() else { continue };
        let [arp, ip, ip6] = TABLES;
        let rulesets = [
            hiding(arp, &wanted),
            forwarding(ip, &wanted, pool_address),
            forwarding(ip6, &wanted, pool_address),
        ];
        let mut result = Ok(());
        for (table, rules) in tables.iter_mut().zip(rulesets) {
            result = result.and(table.ensure(&mut writer, rules).await);
        }
        interval =
            if wanted.is_empty() && result.is_ok() { Duration::MAX } else { REPAIR_INTERVAL };
        let (_, had_failed) = results.send_replace((wanted, result.is_err()));
        if let Some(error) = result.err().filter(|_| !had_failed) {
            tracing::warn!(
                error = error.describe(),
                "connections will not survive a move of their floating address"
            );
        }
    }
}

pub(super) async fn remove() {
    for table in TABLES {
        // The kernel may not support the family.
        _ = nft::remove(table).await;
    }
}

fn hiding(name: [&'static str; 2], all: &Drains) -> Ruleset {
    let mut rules = Vec::new();
    for (address, one) in
        all.iter().filter(|(address, one)| address.is_ipv4() && one.rules.is_hidden)
    {
        let Some(Interface { own, .. }) = one.interface else { continue };
        rules.push(format!("arp saddr ip {address} arp operation reply drop"));
        // A request has the source of the packet that caused it, and would draw its receiver back here.
        rules.push(format!("arp saddr ip {address} arp saddr ip set {own}"));
    }
    let mut table = Table::new(name);
    table.chain("hide_addresses", Some("type filter hook output priority 0"), &rules);
    table.finish()
}

fn forwarding(name: [&'static str; 2], all: &Drains, pool_address: Ipv4Addr) -> Ruleset {
    let (ip, mut rules, mut sources) = (name[0], Vec::new(), Vec::new());
    for (address, one) in all.iter().filter(|(address, _)| address.is_ipv4() == (ip == "ip")) {
        let unknown =
            format!("{ip} daddr {address} tcp flags & (syn | ack) != syn ct state new,invalid");
        rules.push(match one.rules.forward_to.zip(one.interface) {
            Some((previous, Interface { index, .. })) => {
                format!("{unknown} dup to {previous} device {index} drop")
            }
            // The kernel only tracks connections while a rule needs that.
            None => format!("{unknown} accept"),
        });
        // The holder connects to the address from the address itself, which a previous holder would reject.
        sources.extend(
            address
                .is_ipv4()
                .then(|| format!("ip saddr {address} oifname \"{TUN}\" snat to {pool_address}")),
        );
    }
    let mut table = Table::new(name);
    table.chain("previous_holder", Some("type filter hook prerouting priority -170"), &rules);
    if !sources.is_empty() {
        table.chain("nat_holder", Some("type nat hook postrouting priority 75"), &sources);
    }
    table.finish()
}
