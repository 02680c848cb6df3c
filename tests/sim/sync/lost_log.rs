//! The standby loses its log after the database's host has died, so only that host has the last commits.

use muster_data_steps::damage;
use muster_logic::core::SyncEvent;
use muster_logic::volumes::standby::damage::Damage;
use muster_logic::volumes::standby::sync::Recovery;

use super::{END_PERIOD, RULES, await_takeover, heal, setup};
use crate::simulator::run::Run;
use crate::standby::VOLUME;

/// Nothing starts without those commits, whether the receiver or the takeover notices the loss.
pub(crate) fn failover_waits(run: &mut Run) {
    let (writer, standby) = setup(run, RULES);
    let (from, session) = (run.world.hosts[writer].id.clone(), run.world.session(writer).cloned());
    lose_log(run, (writer, standby));
    let id = session.expect("it is in sync").id;
    run.world.report_sync(standby, SyncEvent::Failed(from, id, "it was deleted".to_owned()));
    expect_no_server(run, writer);
    let hosts = heal(run);
    assert_eq!(hosts.0, writer);
    assert!(run.world.postgres.confirmed.is_subset(&run.world.contents.of(writer, VOLUME)));

    let standby = hosts.1;
    lose_log(run, hosts);
    expect_no_server(run, writer);
    let blocked = run.world.run_step(standby, async |agent| damage::blocked(&agent).await);
    let blocked = blocked.unwrap().remove(VOLUME).expect("the takeover is blocked");
    assert!(matches!(blocked.damage[..], [Damage::Log { .. }]), "{blocked:?}");
    let give_up = async move |agent| damage::give_up(&agent, VOLUME, &blocked).await;
    run.world.run_step(standby, give_up).unwrap();
    assert!(matches!(await_takeover(run, standby).0, Some(Recovery::Incomplete(_))));
}

fn lose_log(run: &mut Run, (writer, standby): (usize, usize)) {
    run.world.power_off(writer);
    run.world.postgres.delete_logs(standby);
}

#[track_caller]
fn expect_no_server(run: &mut Run, writer: usize) {
    run.world.run_for(6 * END_PERIOD);
    for host in run.world.others(writer) {
        assert_eq!(run.world.containers_on(host, "db"), [], "it has started without its commits");
    }
}
