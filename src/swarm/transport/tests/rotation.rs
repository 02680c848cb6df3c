//! Rotating the CA while hosts join and leave. A stolen old key admits nobody.

use super::*;
use crate::identity::{Credentials, HostKey, Identity, Succession};
use crate::incoming::Caller;
use crate::join::{JoinError, join};
use crate::remote::{Remote, RemoteError};
use crate::store::encryption::Encryption;
use crate::testing::{operator, unnamed_host};
use muster_model::Role;

fn ids(hosts: &[&Host]) -> BTreeSet<HostId> {
    hosts.iter().map(|host| host.id().clone()).collect()
}

/// Does the same as `cluster ca rotate` on one host.
fn rotate(host: &mut Host, known: BTreeSet<HostId>) -> Succession {
    let rotated = host.identity.rotated(known, now()).unwrap();
    set_identity(host, rotated)
}

fn set_identity(host: &mut Host, identity: Identity) -> Succession {
    host.transport.set_identity(identity.clone()).unwrap();
    host.identity = identity;
    host.identity.succession()
}

/// Passes a CA to a host. Returns whether the host adopted it.
fn adopt(host: &mut Host, succession: &Succession) -> bool {
    let adopted = host.identity.adopting(succession, BTreeSet::new(), now()).unwrap();
    let is_new = adopted.is_some();
    if let Some(identity) = adopted {
        set_identity(host, identity);
    }
    is_new
}

/// Closes all connections of the hosts, so that the next connections are checked again.
async fn close_connections<const N: usize>(hosts: [&mut Host; N]) {
    for host in hosts {
        let address = host.address();
        host.restart(address).await;
    }
}

async fn is_accepted(from: &Host, to: &mut Host) -> bool {
    match can_reach(from, to).await {
        Ok(()) => true,
        Err(TransportError::Refused { .. }) => false,
        Err(error) => panic!("neither let in nor refused: {error}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_succeeds_with_one_of_three_hosts_offline() {
    let mut a = founder();
    let (mut b, mut c) = (member(&a), member(&a));
    let cluster = a.identity.cluster().to_owned();
    let known = ids(&[&a, &b, &c]);
    let succession = rotate(&mut a, known);
    assert!(adopt(&mut b, &succession));
    assert!(!adopt(&mut b, &succession), "twice is once");
    // The host that was away only knows the old CA, and both sides accept each other.
    close_connections([&mut a, &mut b, &mut c]).await;
    assert!(is_accepted(&a, &mut c).await && is_accepted(&c, &mut a).await);
    assert!(is_accepted(&c, &mut b).await && is_accepted(&a, &mut b).await);
    assert!(adopt(&mut c, &succession));
    close_connections([&mut a, &mut b, &mut c]).await;
    for host in [&a, &b, &c] {
        assert_eq!(host.identity.cluster(), cluster);
        assert_eq!(host.identity.authority_id(), succession.read_id());
    }
    assert!(is_accepted(&b, &mut c).await && is_accepted(&c, &mut a).await);
    // The state can be stored, and the next rotation continues from it. Even a host that missed both can follow.
    let mut late = c;
    let first = late.identity.clone();
    late.identity.replace(late.dir(), &Encryption::default()).unwrap();
    let kept = Identity::load(late.dir(), &Encryption::default()).unwrap().unwrap();
    assert_eq!((kept.chain(), kept.authority_id()), (first.chain(), first.authority_id()));
    let known = ids(&[&a, &b, &late]);
    let second = rotate(&mut a, known.clone());
    let third = rotate(&mut a, known);
    assert_eq!(third.read_id().number, 4);
    close_connections([&mut a, &mut late]).await;
    assert!(is_accepted(&late, &mut a).await && is_accepted(&a, &mut late).await);
    assert!(adopt(&mut late, &third));
    assert!(!adopt(&mut late, &second), "an older one does not count");
}

#[tokio::test(flavor = "multi_thread")]
async fn row_35_stolen_ca_key_admits_nobody_after_rotation() {
    let (mut a, mut b) = two_hosts();
    let old = a.identity.clone();
    let stolen = |old: &Identity| {
        let key = HostKey::generate().unwrap();
        let admission = old.admit(key.public_key().try_into().unwrap(), now()).unwrap();
        Host::start(Identity::from_admission(key, &admission).unwrap(), WallClock::system())
    };
    let mut before = stolen(&old);
    assert!(is_accepted(&before, &mut a).await, "that is what rotating is for");
    let [anna, eve] = [(); 2].map(|()| operator(&old, "eve", Role::Operator));
    let mut known = ids(&[&a, &b]);
    known.insert(anna.id().clone());
    let succession = rotate(&mut a, known);
    adopt(&mut b, &succession);
    close_connections([&mut a, &mut b]).await;
    // Certificates from before the rotation whose keys are unknown, and new ones, in both directions.
    close_connections([&mut before]).await;
    let mut after = stolen(&old);
    for thief in [&mut before, &mut after] {
        assert!(!is_accepted(thief, &mut a).await);
        assert!(!is_accepted(thief, &mut b).await);
        assert!(!is_accepted(&a, thief).await);
        a.transport.set_known(ids(&[&b, &*thief]));
        assert!(!is_accepted(thief, &mut a).await, "gossip of members makes nobody known");
    }
    let calls = async |credentials: &Credentials, a: &mut Host| -> Result<String, RemoteError> {
        let members = [(a.id().clone(), a.address())];
        let call = async {
            let remote = Remote::reach(credentials, &members).await?;
            assert!(remote.has_other_authority(credentials));
            let mut stream = remote.open().await?;
            stream.write_all(b"x").await.ok();
            let mut message = String::new();
            match stream.read_to_string(&mut message).await {
                Ok(_) => Ok(message),
                Err(_) => Err(remote.end().expect("it has ended")),
            }
        };
        let serve = async {
            while let Some(incoming) = a.inbox.recv().await {
                if let Incoming::Call { caller: Caller { name, .. }, mut stream } = incoming {
                    stream.write_all(name.as_bytes()).await.unwrap();
                    stream.shutdown().await.unwrap();
                }
            }
        };
        tokio::select! {
            called = with_timeout("an answer", call) => called,
            () = serve => panic!("the inbox ended"),
        }
    };
    assert_eq!(calls(&anna, &mut a).await.unwrap(), "eve", "she was there when it was rotated");
    let refused = calls(&eve, &mut a).await;
    assert!(matches!(refused, Err(RemoteError::Refused { .. })), "{refused:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_rotations_converge_on_one_ca() {
    for order in [[0, 1], [1, 0]] {
        let mut a = founder();
        let (mut b, mut c) = (member(&a), member(&a));
        let known = ids(&[&a, &b, &c]);
        let rotated = [rotate(&mut a, known.clone()), rotate(&mut b, known)];
        // The hosts connect before the new CA is sent.
        close_connections([&mut a, &mut b]).await;
        assert!(is_accepted(&a, &mut b).await && is_accepted(&b, &mut a).await);
        for index in order {
            adopt(&mut c, &rotated[index]);
        }
        let (took_a, took_b) = (adopt(&mut a, &rotated[1]), adopt(&mut b, &rotated[0]));
        assert_ne!(took_a, took_b, "one of them counts");
        let winner = a.identity.authority_id();
        assert_eq!(
            (b.identity.authority_id(), c.identity.authority_id()),
            (winner.clone(), winner)
        );
        close_connections([&mut a, &mut b, &mut c]).await;
        assert!(is_accepted(&a, &mut b).await && is_accepted(&b, &mut c).await);
        assert!(is_accepted(&c, &mut a).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rotation_invalidates_old_tokens_and_new_tokens_work() {
    let (mut a, b) = two_hosts();
    let old = a.token();
    let known = ids(&[&a, &b]);
    rotate(&mut a, known);
    let error = with_timeout("an answer", join(&old, unnamed_host())).await.unwrap_err();
    assert!(matches!(error, JoinError::OtherCluster { .. }), "{error:?}");
    assert!(
        error.hint().unwrap().contains("`muster cluster ca rotate` invalidates"),
        "{:?}",
        error.hint()
    );
    let new = a.token();
    let joined = a.while_answering(Ok("{}".into()), join(&new, unnamed_host())).await.unwrap();
    assert_eq!(joined.identity.authority_id(), a.identity.authority_id());
    assert_eq!(joined.identity.cluster(), a.identity.cluster());
    // The new host has the list of earlier keys, so it also accepts a host that missed the rotation.
    let mut c = Host::start(joined.identity, WallClock::system());
    assert!(is_accepted(&b, &mut c).await);
}

#[test]
fn crash_during_rotation_leaves_a_matching_ca_and_certificate() {
    let dir = tempfile::tempdir().unwrap();
    let old = Identity::make(now()).unwrap();
    old.save(dir.path(), &Encryption::default()).unwrap();
    let new = old.rotated(BTreeSet::from([old.host().clone()]), now()).unwrap();
    // Authority and certificate are in one file: until it is renamed, the old version is complete.
    let kept = Identity::load(dir.path(), &Encryption::default()).unwrap().unwrap();
    assert_eq!((kept.authority_id(), kept.chain()), (old.authority_id(), old.chain()));
    new.replace(dir.path(), &Encryption::default()).unwrap();
    let kept = Identity::load(dir.path(), &Encryption::default()).unwrap().unwrap();
    assert_eq!((kept.authority_id(), kept.chain()), (new.authority_id(), new.chain()));
    assert_eq!((kept.host(), kept.cluster()), (old.host(), old.cluster()));
    // An older version does not mistake the file for the identity of another cluster.
    let text = std::fs::read_to_string(dir.path().join("identity.json")).unwrap();
    let text: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(text["format"], 2);
}

#[test]
fn foreign_or_inconsistent_ca_is_rejected() {
    let (identity, two) = (Identity::make(now()).unwrap(), Identity::make(now()).unwrap());
    let known = || BTreeSet::from([identity.host().clone()]);
    let stray = two.rotated(known(), now()).unwrap().succession();
    identity.adopting(&stray, BTreeSet::new(), now()).unwrap_err();
    let good =
        serde_json::to_value(identity.rotated(known(), now()).unwrap().succession()).unwrap();
    let other =
        serde_json::to_value(identity.rotated(known(), now()).unwrap().succession()).unwrap();
    for part in ["authority_key", "authority_certificate"] {
        let mut mixed = good.clone();
        mixed[part] = other[part].clone();
        let mixed: Succession = serde_json::from_value(mixed).unwrap();
        identity.adopting(&mixed, BTreeSet::new(), now()).unwrap_err();
    }
    let message = format!("{:?}", identity.succession());
    assert!(!message.contains(good["authority_key"].as_str().unwrap()), "{message}");
}
