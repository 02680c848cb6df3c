//! Single runs, for what the scenarios do not ask of the model: bad requests, and the choice among copies.

use muster_data::{Blocked, DataId, Input, Kind, Refusal, Request, RequestId};

use crate::cluster::{A, B, Cluster, HostId, ITEMS};
use crate::{delete, regroup};

fn cluster() -> Cluster {
    Cluster::new(3).with_sets(&[&[A, B]], true).with_copies(&[1])
}

fn submit(
    cluster: &mut Cluster,
    host: HostId,
    id: u128,
    kind: Kind<HostId>,
) -> Result<(), Refusal> {
    cluster.input(host, &Input::Submit(cluster.request(host, id, kind)))
}

fn owner_after_losing_the_disk(mut cluster: Cluster) -> Option<HostId> {
    cluster.host(0).disks.missing = [B].into();
    cluster.observe(0);
    assert_eq!(cluster.look(0, |view| view.may_write(A)), Err(Blocked::Missing));
    assert!(cluster.settle());
    cluster.look(0, |view| view.owner(A).copied())
}

#[test]
fn bad_requests_are_refused() {
    for (host, kind, expected) in [
        (1, Kind::Capture, Refusal::NotOwner),
        (2, Kind::Promote, Refusal::NoCopy),
        (0, Kind::Promote, Refusal::NoCopy),
        (0, Kind::Move { to: 0 }, Refusal::BadTarget),
        (0, Kind::Move { to: 9 }, Refusal::BadTarget),
        (0, delete(&[]), Refusal::WrongItems),
        (0, delete(&[DataId(9)]), Refusal::WrongItems),
        (0, regroup(&[&[A]], true), Refusal::WrongItems),
        (0, regroup(&[&[A, B], &[B]], true), Refusal::WrongItems),
    ] {
        assert_eq!(submit(&mut cluster(), host, 1, kind.clone()), Err(expected), "{kind:?}");
    }
    assert_eq!(cluster().input(1, &Input::Adopt([A].into())), Err(Refusal::Known));
}

#[test]
fn part_of_a_set_cannot_move() {
    let mut cluster = cluster();
    let mut request = cluster.request(0, 1, Kind::Move { to: 1 });
    request.epochs.remove(&B);
    assert_eq!(cluster.input(0, &Input::Submit(request)), Err(Refusal::WrongItems));
}

#[test]
fn operations_run_one_at_a_time_and_outdate_older_requests() {
    let mut cluster = cluster();
    let late = Request { id: RequestId(3), ..cluster.request(0, 0, delete(&[A])) };
    assert_eq!(submit(&mut cluster, 0, 1, Kind::Replace), Ok(()));
    assert_eq!(submit(&mut cluster, 0, 2, Kind::Capture), Err(Refusal::Busy));
    assert!(cluster.settle());
    assert_eq!(cluster.input(0, &Input::Cancel(RequestId(1))), Err(Refusal::TooLate));
    assert_eq!(cluster.input(0, &Input::Submit(late)), Err(Refusal::Stale));
}

#[test]
fn missing_data_can_only_be_deleted() {
    let mut cluster = Cluster::new(2).with_sets(&[&[A, B]], false);
    cluster.host(0).disks.missing = ITEMS.into();
    assert!(cluster.settle());
    assert_eq!(submit(&mut cluster, 0, 1, Kind::Capture), Err(Refusal::NotOwner));
    cluster.observe(0);
    assert!(cluster.settle());
    assert_eq!(submit(&mut cluster, 0, 1, Kind::Capture), Err(Refusal::Missing));
    assert_eq!(submit(&mut cluster, 0, 1, delete(&[A, B])), Ok(()));
}

#[test]
fn containers_keep_running_during_a_regroup() {
    for (before, after) in [(true, true), (true, false), (false, true)] {
        let mut cluster = Cluster::new(3).with_sets(&[&[A], &[B]], before).with_write();
        assert_eq!(submit(&mut cluster, 0, 1, regroup(&[&[A, B]], after)), Ok(()));
        assert!(cluster.settle());
        assert!(cluster.hosts[0].files.iter().all(|files| files.is_in_use), "{before}, {after}");
    }
}

#[test]
fn newest_copy_that_is_not_overdue_takes_over() {
    let both = Cluster::new(3).with_sets(&[&[A, B]], true).with_copies(&[2]).with_write();
    let mut both = both.with_copies(&[1]);
    assert_eq!(owner_after_losing_the_disk(both.clone()), Some(1));
    for (overdue, expected) in [(1, 2), (2, 0)] {
        both.host(overdue).disks.overdue = [A].into();
        both.observe(overdue);
        assert_eq!(owner_after_losing_the_disk(both.clone()), Some(expected));
    }
}

#[test]
fn ledger_keeps_a_bounded_number_of_operations() {
    let mut cluster = cluster();
    for id in 0..100 {
        assert_eq!(submit(&mut cluster, 0, id, Kind::Capture), Ok(()));
        assert!(cluster.settle());
    }
    assert_eq!(cluster.hosts[0].ledger.operations.len(), 33);
}
