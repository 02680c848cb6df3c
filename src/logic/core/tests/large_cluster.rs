//! What a host of a large cluster sends, and how often it derives names and rules.

use super::*;
use crate::Have;

const HOSTS: usize = 100;

/// Returns a core that knows all hosts.
fn large_cluster() -> Core {
    let peers: Vec<usize> = (2..=HOSTS).collect();
    let mut core = start_observed(&peers);
    for n in peers {
        handle(&mut core, 3, from(n, ping(Vec::new())));
    }
    core
}

fn sent(out: Vec<Effect>) -> Vec<(HostId, Message)> {
    let sent = out.into_iter().filter_map(|effect| match effect {
        Effect::Send { to, message, .. } => Some((to, message)),
        _ => None,
    });
    sent.collect()
}

#[test]
fn new_host_fetches_each_record_once_without_gossiping() {
    let mut old = large_cluster();
    let records = (2..=HOSTS).map(|n| facts_record(n, 1)).collect();
    handle(&mut old, 4, from(2, delta(records)));
    let owners = (2..=HOSTS).map(|n| (host(n), Vec::new())).collect();
    let have = Have { owners, apps: BTreeMap::new(), pages: true };
    let offered = sent(handle(&mut old, 1000, from(2, Message::Have(have))));
    let offers = |(to, message): &&(HostId, Message)| {
        *to == host(2) && matches!(message, Message::Page(page) if page.delta == Delta::default())
    };
    let (_, offer) = offered.iter().find(offers).expect("it offers what the host lacks");

    let mut new = large_cluster();
    let mut requests = Vec::new();
    for n in [2, 3] {
        let messages = sent(handle(&mut new, 1000, from(n, offer.clone())));
        requests.extend(messages.into_iter().filter_map(|(to, message)| match message {
            Message::Fetch(fetch) => Some((to, fetch)),
            _ => None,
        }));
    }
    let [(to, fetch)] = requests.as_slice() else { panic!("one request: {requests:?}") };
    assert_eq!((to, fetch.want.records.len()), (&host(2), HOSTS - 1));

    let answer = sent(handle(&mut old, 1001, from(2, Message::Fetch(fetch.clone()))));
    let is_page = |message: &Message| matches!(message, Message::Page(_));
    let (_, page) = answer.into_iter().find(|(_, message)| is_page(message)).expect("an answer");
    let outgoing = sent(handle(&mut new, 2000, from(2, page)));
    assert_eq!(new.state.records().filter(|record| record.owner != host(1)).count(), HOSTS - 1);
    let passes_on = |(_, message): &(HostId, Message)| match message {
        Message::Delta(delta) => delta.records.iter().any(|record| record.owner != host(1)),
        message => is_page(message),
    };
    assert!(!outgoing.iter().any(passes_on), "{outgoing:?}");
}

#[test]
fn rule_updates_are_batched_during_local_changes() {
    let mut core = large_cluster();
    let changes = |core: &mut Core, millis: u64, subnet: &str| {
        let facts = HostFacts { subnet: subnet.parse().unwrap(), ..facts(1) };
        let out = handle(core, millis, Event::Facts(Box::new(facts)));
        out.iter().any(|effect| matches!(effect, Effect::Network(_)))
    };
    assert!(changes(&mut core, 1000, "10.208.8.0/22"));
    assert!(!changes(&mut core, 1001, "10.208.12.0/22"));
    let due = core.next_deadline();
    assert!(due <= at(1000 + HOSTS as u64).moment, "{due:?}");
    let out = handle(&mut core, 1000 + HOSTS as u64, Event::Timer);
    let networks = out.iter().filter_map(|effect| match effect {
        Effect::Network(network) => Some(network.subnet.to_string()),
        _ => None,
    });
    assert_eq!(networks.collect::<Vec<_>>(), ["10.208.12.0/22"]);
}
