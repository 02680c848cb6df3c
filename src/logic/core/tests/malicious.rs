//! Malicious messages of members: replayed messages, records of other hosts, and extreme numbers.

use serde_json::Value;

use super::*;
use crate::{Digest, Have, Want};

fn update(n: usize, incarnation: u64, liveness: Liveness) -> MemberUpdate {
    MemberUpdate { host: host(n), address: facts(n).address, incarnation, liveness }
}

/// Returns the relevant state as text.
fn dump_state(core: &Core) -> String {
    let members = core.membership().members().iter();
    let members: Vec<_> =
        members.map(|(id, m)| (id.clone(), m.address, m.incarnation, m.liveness)).collect();
    format!("{:?} {members:?}", core.state().everything())
}

/// Captures the messages about host 2 as it joins, runs a replica, is declared dead, and refutes that.
fn capture(core: &Core) -> Vec<Message> {
    let mut messages = vec![
        ping(vec![update(2, 1, Liveness::Alive)]),
        delta(vec![facts_record(2, 2), facts_record(3, 1)]),
        ping(vec![update(3, 1, Liveness::Alive), update(3, 1, Liveness::Suspect)]),
        ping(vec![update(3, 1, Liveness::Dead)]),
        ping(vec![update(3, 2, Liveness::Alive)]),
        delta(vec![facts_record(3, 2)]),
    ];
    let digest = core.state().digest(7, vec![update(3, 1, Liveness::Dead)], false);
    messages.push(Message::Digest(digest));
    messages
}

#[test]
fn row_38_replayed_messages_change_nothing() {
    let mut core = synced_core();
    let messages = capture(&core);
    for (index, message) in messages.iter().enumerate() {
        handle(&mut core, 10 + index as u64, from(2, message.clone()));
    }
    // In the meantime, host 2 withdrew its records, and host 3 was removed.
    let withdrawn =
        record(2, RecordKey::Replicas("shop".into()), Version { epoch: 2, counter: 1 }, &true);
    handle(&mut core, 50, from(2, delta(vec![facts_record(2, 9), withdrawn])));
    handle(&mut core, 60, Event::Removed(host(3)));
    // An hour passes, during which host 2 is alive.
    let hour = 3_600_000;
    handle(&mut core, hour, from(2, ping(Vec::new())));
    let before = dump_state(&core);
    for (index, message) in messages.iter().enumerate() {
        let out = handle(&mut core, hour + 1 + index as u64, from(2, message.clone()));
        let kept = out.iter().find(|effect| matches!(effect, Effect::Persist { .. }));
        assert!(kept.is_none(), "message {index} wrote {kept:?}");
        let done = out.iter().find(|effect| matches!(effect, Effect::Execute(..)));
        assert!(done.is_none(), "message {index} did {done:?}");
        assert_eq!(dump_state(&core), before, "message {index} changed something");
    }
}

#[test]
fn row_36_peers_cannot_forge_the_receivers_records() {
    let mut core = synced_core();
    // Its decisions are different: its disk may have lost them, and any member may make the same decision in a record
    // of its own.
    let forged = HostFacts { name: "mine now".to_owned(), ..facts(1) };
    for (epoch, counter) in [(1, 1), (1, 99), (7, 7), (u64::MAX, u64::MAX)] {
        let version = Version { epoch, counter };
        let records = vec![
            record(1, RecordKey::Host, version, &forged),
            record(1, RecordKey::Replicas("shop".into()), version, &true),
        ];
        handle(&mut core, 10, from(2, delta(records)));
        assert_eq!(core.view().host_name(&host(1)), "name1", "{epoch}.{counter}");
        let own = core.state().records().filter(|record| record.owner == host(1));
        let of_shop = own.filter(|record| record.key == RecordKey::Replicas("shop".into()));
        // It withdraws records with a higher version than others have.
        let reported: Vec<_> = of_shop.filter(|record| !record.body.is_null()).collect();
        assert!(reported.is_empty(), "{epoch}.{counter}: {reported:?}");
    }
}

#[test]
fn row_36_peers_cannot_declare_the_receiver_dead() {
    let mut core = synced_core();
    let out = handle(&mut core, 10, from(2, ping(vec![update(1, 5, Liveness::Dead)])));
    let contradicted = out.iter().any(|effect| {
        let Effect::Send { message: Message::Probe(probe), .. } = effect else { return false };
        probe
            .news
            .iter()
            .any(|n| n.host == host(1) && n.liveness == Liveness::Alive && n.incarnation > 5)
    });
    assert!(contradicted, "{out:?}");
}

/// Replaces the `n`-th number or text of a message with `with`.
fn poison(value: &mut Value, n: &mut usize, with: &Value) -> bool {
    match value {
        Value::Number(_) | Value::String(_) | Value::Bool(_) | Value::Null => {
            if *n == 0 {
                *value = with.clone();
                return true;
            }
            *n -= 1;
            false
        }
        Value::Array(all) => all.iter_mut().any(|value| poison(value, n, with)),
        Value::Object(all) => all.values_mut().any(|value| poison(value, n, with)),
    }
}

#[test]
fn row_37_corrupt_message_values_never_panic() {
    let mut honest = synced_core();
    let revision = coordinated_app(&honest);
    let submitted = handle(&mut honest, 10, Event::Submitted(Box::new(revision.clone())));
    let sent = submitted.into_iter().filter_map(|effect| match effect {
        Effect::Send { message, .. } => Some(message),
        _ => None,
    });
    let mut messages: Vec<Message> = sent.collect();
    // As if the sender owned it.
    for message in &mut messages {
        if let Message::Delta(delta) = message {
            delta.records.iter_mut().for_each(|record| record.owner = host(2));
        }
    }
    messages.extend(capture(&honest));
    let summary = honest.state().digest(0, Vec::new(), true);
    let owners = summary
        .owners
        .keys()
        .map(|owner| (owner.clone(), vec![(RecordKey::Host, Version::default())]));
    messages.push(Message::Have(Have {
        owners: owners.collect(),
        apps: BTreeMap::new(),
        pages: true,
    }));
    messages.push(Message::Digest(Digest { answer: true, ..summary }));
    messages.push(Message::Want(Want {
        records: [(host(9), RecordKey::Host)].into(),
        revisions: [(revision.app.clone(), revision.id().clone())].into(),
    }));
    let extremes = [
        Value::from(u64::MAX),
        Value::from(0),
        Value::from(i64::MIN),
        Value::from(""),
        Value::from("h1"),
        Value::from("\u{0}/../"),
        Value::Null,
        Value::from(true),
    ];
    let (mut read, mut tried) = (0, 0);
    for message in &messages {
        let plain = serde_json::to_value(message).unwrap();
        for end in &extremes {
            for position in 0.. {
                let mut value = plain.clone();
                if !poison(&mut value, &mut { position }, end) {
                    break;
                }
                tried += 1;
                let Ok(message) = serde_json::from_value::<Message>(value) else { continue };
                read += 1;
                let mut core = synced_core();
                handle(&mut core, 20, Event::Submitted(Box::new(revision.clone())));
                for (round, millis) in [30, 40, 5_000, 10_000].into_iter().enumerate() {
                    let event = if round == 2 { Event::Timer } else { from(2, message.clone()) };
                    handle(&mut core, millis, event);
                }
            }
        }
    }
    assert!(read > 100, "{read} of {tried} could be read: this tests nothing");
}
