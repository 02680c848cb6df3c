//! Commands under the names of earlier releases: they work as before, and nothing advertises them.

use crate::access::operators::Host;
use crate::harness::{Cluster, Sandbox, isolated};

const SHOP: &str = "services: {web: {image: 'nginx:1.27'}}";

const OLD_NAMES: [&str; 15] = [
    "init", "join", "leave", "upgrade", "ca", "log-sink", "nodes", "node", "operator", "project",
    "token", "audit", "registry", "deploy", "notify",
];

#[test]
fn old_spelling_gives_the_result_of_the_new_one() {
    for (old, new) in [
        ("init --name one", "cluster init --name one"),
        ("join good-token", "cluster join good-token"),
        ("leave", "cluster leave"),
        ("upgrade --program missing", "cluster upgrade --program missing"),
        ("ca", "cluster ca"),
        ("ca rotate -y", "cluster ca rotate -y"),
        ("nodes", "host ls"),
        ("node ls -q", "host ls -q"),
        ("node drain beta --detach", "host drain beta --detach"),
        ("node activate beta --yes", "host activate beta --yes"),
        ("node label beta a=b --dry-run", "host label beta a=b --dry-run"),
        ("node reboot beta --dry-run", "host reboot beta --dry-run"),
        ("node whatif", "host whatif"),
        ("node provider", "host provider"),
        ("node rm gamma", "host forget --yes gamma"),
        ("operator create anna", "access invite anna"),
        ("token create", "access token create"),
        ("audit", "access audit"),
        ("backup rm", "backup off"),
    ] {
        let [old_result, new_result] = [old, new].map(|line| Cluster::new(SHOP).run(line));
        assert_ne!(new_result.code, 2, "{new_result:?}");
        assert_eq!(old_result, new_result, "{old}");
    }
}

#[test]
fn old_spelling_reaches_the_same_part_of_a_real_agent() {
    isolated(|| {
        let host = Host::initialized();
        host.succeeds("project limit shop --replicas 3");
        host.succeeds("notify add own --command /bin/true --no-test");
        for (old, new) in [
            ("operator ls", "access ls"),
            ("operator rm anna", "access rm anna"),
            ("operator viewers", "access viewers"),
            ("project ls", "access apps"),
            ("project show shop", "access show shop"),
            ("project revoke shop anna", "access revoke shop anna"),
            ("token ls", "access token ls"),
            ("log-sink ls", "cluster log-sink ls"),
            ("registry ls", "image registry ls"),
            ("deploy ls", "git ls"),
            ("deploy git --dry-run /missing", "git add --dry-run /missing"),
            ("deploy webhook ls", "git webhook ls"),
            ("notify ls", "alert ls"),
        ] {
            let new_result = host.run(new);
            assert_ne!(new_result.code, 2, "{new_result:?}");
            assert_eq!(host.run(old), new_result, "{old}");
        }
    });
}

#[test]
fn help_completions_and_man_pages_list_no_old_name() {
    let sandbox = Sandbox::new();
    sandbox.succeeds("completion man pages");
    let mut completion = sandbox.command("-- muster");
    let completions =
        sandbox.end_of(completion.arg("").env("MUSTER_COMPLETE", "fish").spawn().unwrap());
    for text in [completions.stdout, sandbox.succeeds("help").stdout] {
        let names: Vec<&str> =
            text.lines().filter_map(|line| line.split_whitespace().next()).collect();
        assert!(names.contains(&"host"), "{text}");
        assert!(!OLD_NAMES.iter().any(|old| names.contains(old)), "{text}");
    }
    let has_page = |name: &str| sandbox.project().join(format!("pages/muster-{name}.1")).exists();
    assert!(has_page("cluster-init"));
    assert_eq!(OLD_NAMES.into_iter().find(|old| has_page(old)), None);
}

#[test]
fn misspelt_old_name_suggests_the_new_one() {
    let sandbox = Sandbox::new();
    for (typed, suggested, hidden) in [
        ("nodse", "'host ls'", "'nodes'"),
        ("notfy", "'alert'", "'notify'"),
        ("ingres", "'ingress'", "'ingress-proxy'"),
        ("cluster int", "'init'", "'cluster init'"),
    ] {
        let stderr = sandbox.exits(typed, 2).stderr;
        assert!(stderr.contains(suggested) && !stderr.contains(hidden), "{stderr}");
    }
}
