//! Which events are kept, and in which order they are sent.

use muster_api::ClusterEventKind;
use muster_logic::core::{Event, Now, Start};
use muster_logic::testing::{deployment, facts, host, revision};
use muster_model::{Availability, HostWanted, Moment, SealedRevision};

use super::*;

fn at(seconds: u64, kind: ClusterEventKind) -> ClusterEvent {
    ClusterEvent {
        at: seconds,
        host: "alpha".to_owned(),
        kind,
        subject: "shop/web/1".to_owned(),
        app: Some("shop".into()),
        message: format!("at {seconds}"),
    }
}

fn ready(seconds: u64) -> ClusterEvent {
    at(seconds, ClusterEventKind::ReplicaReady)
}

async fn all(events: &Events, query: EventsQuery) -> Vec<String> {
    let (items, mut inbox) = mpsc::channel(HISTORY_SIZE + 1);
    send_to(events.clone(), query, items).await;
    let mut lines = Vec::new();
    while let Ok(Ok(item)) = inbox.try_recv() {
        lines.push(match item {
            Item::Event(event) => event.message,
            Item::CaughtUp => "caught up".to_owned(),
            Item::Host(note) => panic!("a host tells of itself alone: {note:?}"),
        });
    }
    lines
}

#[tokio::test]
async fn oldest_events_are_evicted_and_queries_filter() {
    let events = Events::default();
    events.add((0..HISTORY_SIZE as u64 + 3).map(ready).collect());
    let lines = all(&events, EventsQuery::default()).await;
    assert_eq!(lines.len(), HISTORY_SIZE + 1);
    assert_eq!(lines[0], "at 3");
    let since = EventsQuery { since: Some(HISTORY_SIZE as u64 + 2), ..EventsQuery::default() };
    assert_eq!(
        all(&events, since).await,
        [format!("at {}", HISTORY_SIZE + 2), "caught up".to_owned()]
    );
    let other = EventsQuery { app: Some("blog".into()), ..EventsQuery::default() };
    assert_eq!(all(&events, other).await, ["caught up"]);
}

#[tokio::test(start_paused = true)]
async fn past_events_are_sorted_and_precede_live_ones() {
    let (items, from) = mpsc::channel(16);
    let (lines, mut inbox) = mpsc::channel(16);
    let follow = EventsQuery { follow: true, notes: true, ..EventsQuery::default() };
    let missing = HostNote { host: "delta".to_owned(), missing: Some("it is dead".to_owned()) };
    // The third host never responds.
    for item in [
        Item::Host(missing.clone()),
        Item::Event(ready(5)),
        Item::CaughtUp,
        Item::Event(ready(2)),
        Item::Event(ready(7)),
        Item::CaughtUp,
    ] {
        items.send(Ok(item)).await.map_err(|_| ()).unwrap();
    }
    let live = async {
        tokio::time::sleep(HISTORY_TIMEOUT * 2).await;
        items.send(Ok(Item::Event(ready(1)))).await.map_err(|_| ()).unwrap();
        drop(items);
    };
    tokio::join!(merge(4, from, lines, &follow), live);
    assert_eq!(inbox.try_recv(), Ok(Ok(FollowItem::Host(missing))));
    let mut seen = Vec::new();
    while let Ok(Ok(FollowItem::Line(event))) = inbox.try_recv() {
        seen.push(event.at);
    }
    assert_eq!(seen, [2, 5, 7, 1]);
}

#[tokio::test]
async fn slow_reader_misses_no_retained_event() {
    let events = Events::default();
    let (items, mut inbox) = mpsc::channel(1);
    let follow = EventsQuery { follow: true, ..EventsQuery::default() };
    let sending = tokio::spawn(send_to(events.clone(), follow, items));
    assert!(matches!(inbox.recv().await, Some(Ok(Item::CaughtUp))));
    let n = HISTORY_SIZE as u64;
    events.add((0..n).map(ready).collect());
    for at in 0..n {
        let item = inbox.recv().await;
        assert!(matches!(item, Some(Ok(Item::Event(event))) if event.at == at), "{at}");
    }
    // The limit is exceeded, so the first events are dropped.
    events.add((0..2 * n).map(ready).collect());
    let error = loop {
        match inbox.recv().await.expect("it says what was missed") {
            Ok(_) => {}
            Err(error) => break error,
        }
    };
    assert!(
        error.message.ends_with("events were lost because there were too many at once"),
        "{error:?}"
    );
    sending.await.unwrap();
}

#[tokio::test]
async fn cluster_wide_events_are_reported_by_one_host() {
    let (items, inbox) = mpsc::channel(4);
    for item in [Item::Event(at(1, ClusterEventKind::HostDead)), Item::Event(ready(2))] {
        items.send(Ok(item)).await.map_err(|_| ()).unwrap();
    }
    items.send(Ok(Item::CaughtUp)).await.map_err(|_| ()).unwrap();
    drop(items);
    let mut wire = Vec::new();
    serve(inbox, &mut wire).await;
    let wire = String::from_utf8(wire).unwrap();
    let mut events = wire.lines().map(parse_line);
    assert!(matches!(events.next(), Some(Some(Item::Event(event))) if event == ready(2)));
    assert!(matches!(events.next(), Some(Some(Item::CaughtUp))));
    assert!(events.next().is_none());
    assert!(parse_line(r#"{"kind":"of a later version"}"#).is_none());
}

#[test]
fn watcher_reports_changes_to_the_core() {
    let start = Start::new(host(1), "10.208.0.0/12".parse().unwrap(), facts(1));
    let now = |millis| Now { moment: Moment(millis), wall: WallSeconds(millis) };
    let mut core = Core::new(now(1), start);
    let mut watcher = Watcher::default();
    let mut after = |millis, event| {
        core.handle(now(millis), event, &mut Vec::new());
        let events = watcher.diff(&core, WallSeconds(millis));
        events.into_iter().map(|event| event.message).collect::<Vec<_>>()
    };
    assert_eq!(after(1, Event::Observed(Default::default())), ["the agent of `name1` started"]);
    assert_eq!(after(2, Event::Timer), [""; 0]);
    let web = SealedRevision::new(revision(1, &[("web", deployment("nginx", 1))]));
    let id = web.id().clone();
    let events = after(3, Event::Submitted(Box::new(web)));
    let expected = [
        format!("app `shop` has revision 1 ({}): `up`", id.short()),
        "plan 1 of app `shop`: replicas 1, hosts 1".to_owned(),
    ];
    assert_eq!(events[..2], expected, "{events:?}");
    let wanted = HostWanted { number: 1, availability: Availability::Drain, labels: None };
    let events = after(4, Event::Wanted(host(1), wanted));
    assert!(
        events.contains(&"host `name1` is set to drained, with no labels".to_owned()),
        "{events:?}"
    );
    assert_eq!(after(5, Event::Timer), [""; 0]);
}
