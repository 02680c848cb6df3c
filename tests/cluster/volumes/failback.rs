//! Data returns to its preferred host after a failover.

use std::time::Duration;

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, holds_for, wait_for};
use crate::volumes::moves::{DATABASE, sql};

#[test]
fn database_returns_to_its_preferred_host_unless_a_user_moves_it() {
    let cluster = Cluster::with_images(3, &["postgres:15"]);
    let file = |preference: &str| {
        let db =
            DATABASE.replace("  db:\n", &format!("  db:\n    x-preferred-host: {preference}\n"));
        db.replace("  data:\n", "  data:\n    x-standby: {every: 10s, failover: auto}\n")
    };
    let folder = cluster.compose("shop", &file("h33"));
    let muster = |arguments: &[&str]| cluster.muster_in("h1", &folder, arguments);
    let plan = muster(&["plan"]);
    assert!(format!("{plan:?}").contains("prefers `h33`, but no single host"), "{plan:?}");
    let await_text = |command: &[&str], text: &str| {
        wait_for(&format!("{command:?} shows: {text}"), 2 * LONG_TIMEOUT, || {
            muster(command).stdout.contains(text)
        });
    };
    cluster.up("h1", "shop", &file("{name: h3, after: 2s}"), &[]);
    assert_eq!(cluster.host_of("db"), "h3");
    await_text(&["volume", "ls", "--json"], "standby copy from `h3`");

    cluster.control(&["kill", "h3"]);
    await_text(&["ps"], "moves back to `h3` once that host is healthy (it does not respond)");
    sql(&cluster, &folder, "CREATE TABLE log AS SELECT generate_series(1, 1000) AS n");
    cluster.muster("h1", &["host", "drain", "h3"]).success();
    cluster.boot("h3");
    await_text(&["ps"], "moves back to `h3` once that host is healthy (drained)");

    // The move cannot receive the data while a volume of the user has the name that it needs.
    cluster.docker("h3", &["volume", "create", "shop_data.incoming"]);
    cluster.muster("h1", &["host", "activate", "h3"]).success();
    await_text(&["ps"], "the last attempt failed: cannot copy to host `h3`");
    assert_ne!(cluster.host_of("db"), "h3");
    cluster.docker("h3", &["volume", "rm", "shop_data.incoming"]);
    sql(&cluster, &folder, "INSERT INTO log VALUES (1001)");
    await_text(&["events"], "moved `shop_data` back to `h3`");
    assert_eq!(cluster.host_of("db"), "h3");
    assert_eq!(sql(&cluster, &folder, "SELECT count(*), max(n) FROM log").trim(), "1001|1001");
    let volumes = cluster.docker("h3", &["volume", "ls", "-q"]);
    let old = volumes.lines().find(|name| name.starts_with("shop_data.old-")).expect("it is kept");
    let mount = format!("{old}:/old:ro");
    cluster.docker("h3", &["run", "--rm", "-v", &mount, "postgres:15", "ls", "/old/PG_VERSION"]);

    muster(&["volume", "mv", "--replace", "shop_data", "h2"]).success();
    wait_for("`ps` shows the preference", SHORT_TIMEOUT, || {
        muster(&["ps"]).stdout.contains("prefers `h3`; `muster volume mv shop_data h3`")
    });
    holds_for(Duration::from_secs(8), || {
        let events = muster(&["events"]).success();
        let n_attempts = events.matches("moving `shop_data` back to its preferred host").count();
        assert_eq!((n_attempts, events.matches("failed to move").count()), (2, 1), "{events}");
    });
}
