//! Differences between revisions.

use super::*;
use crate::testing::{deployment, revision};
use muster_model::{FileSpec, Protocol, PublishedPort, Replicas};

#[test]
fn diff_shows_a_range_of_ports_as_one_key() {
    let mut turn = deployment("turn", 1);
    let before = revision(1, &[("turn", turn.clone())]).into();
    turn.ports.extend((5000..6000).map(|port| PublishedPort {
        host_ip: None,
        published: port,
        target: port + 1,
        protocol: Protocol::Udp,
        mode: PortMode::Ingress,
    }));
    let all = differences(Some(&before), &revision(2, &[("turn", turn)]).into());
    let all = Vec::from_iter(all.iter().map(|it| (it.key.as_str(), it.after.as_deref())));
    assert_eq!(all, [("ports.5000-5999/udp", Some("5001-6000"))]);
}

#[test]
fn diff_lists_services_and_keys_and_redacts_secrets() {
    let mut web = deployment("web:1", 2);
    web.container.environment.insert("A".to_owned(), "1".to_owned());
    let secret = |content: &str| FileSpec {
        target: "/run/secrets/key".to_owned(),
        content: content.to_owned(),
        uid: 0,
        gid: 0,
        mode: 0o400,
        secret: true,
        external: None,
        mount: None,
    };
    web.container.files.push(secret("b25l"));
    let mut new = web.clone();
    new.container.image = "web:2".to_owned();
    new.container.environment.insert("A".to_owned(), "2".to_owned());
    new.container.files = vec![secret("dHdv")];
    new.replicas = Replicas::Count(3);
    let old = SealedRevision::new(revision(1, &[("web", web), ("db", deployment("db:1", 1))]));
    let new = SealedRevision::new(revision(2, &[("web", new), ("mail", deployment("m:1", 1))]));
    let changes: Vec<String> = differences(Some(&old), &new)
        .into_iter()
        .map(|Difference { service, key, before, after }| {
            let service = service.map(|service| service.to_string()).unwrap_or_default();
            let [before, after] = [before, after].map(|value| value.unwrap_or("-".to_owned()));
            format!("{service} {key} {before} {after}")
        })
        .collect();
    let expected = [
        "db  db:1 -",
        "mail  - m:1",
        "web environment.A 1 2",
        "web files./run/secrets/key.content (secret) (secret)",
        "web image web:1 web:2",
        "web replicas.count 2 3",
    ];
    assert_eq!(changes, expected);
}
