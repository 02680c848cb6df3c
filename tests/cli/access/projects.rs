//! Members and limits of projects: a real agent with a fake engine, and members on machines of their own.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use super::operators::Host;
use crate::harness::{Sandbox, check, isolated, wait_until};

const BLOG: &str = "name: blog\nservices:\n  web: {image: 'nginx:1.27', volumes: [data:/data]}\nvolumes: {data: }\n";

/// Returns a cluster in which an operator has deployed `blog`.
fn cluster() -> Host {
    let host = Host::initialized();
    host.sandbox.write("blog.yaml", BLOG);
    host.succeeds("-f blog.yaml up -d");
    host
}

/// Returns the machine of a new member with a role in `shop`.
pub(crate) fn member(host: &Host, name: &str, role: &str) -> Sandbox {
    let mut laptop = host.invite(&format!("{name} --role member"));
    laptop.set("MUSTER_CONTEXT", "lab");
    host.succeeds(&format!("access grant shop {name} {role}"));
    laptop
}

fn web(keys: &str) -> String {
    format!("services:\n  web: {{image: 'nginx:1.27', {keys}}}\n")
}

#[test]
fn deployer_works_in_one_app_and_sees_no_other() {
    isolated(|| {
        let host = cluster();
        let anna = member(&host, "anna", "deployer");
        let missing = anna.run("ps");
        assert!(!missing.stderr.contains("blog"), "{}", missing.stderr);
        host.succeeds("access grant blog2 anna viewer");
        for command in ["-p blog2 ps", "-p blog2 logs"] {
            assert!(!anna.run(command).stderr.contains("`blog`"), "{command}");
            assert!(host.run(command).stderr.contains("`blog`"), "{command}");
        }
        host.succeeds("access revoke blog2 anna");
        anna.succeeds("up --no-monitor");
        check(&anna.run("ls -q"), 0, "shop\n", "");
        check(&anna.run("access apps -q"), 0, "shop\n", "");
        check(&anna.run("ps -q"), 0, "api/1\nweb/1\nweb/2\n", "");
        check(&anna.run("logs web --no-log-prefix"), 0, "served\nserved\n", "");
        for command in ["plan", "exec -T web cat", "scale -d web=3", "rollback -d", "history"] {
            anna.succeeds(command);
        }
        for command in ["events", "volume ls", "network ls", "ingress ls"] {
            let ended = anna.succeeds(command);
            assert!(!ended.stdout.contains("blog"), "{command}: {}", ended.stdout);
        }
        assert!(anna.run("events").stdout.contains("app `shop` has revision 1"));
        for command in ["ps", "logs", "exec web cat", "scale web=2", "up web", "plan", "down"] {
            anna.refuses(&format!("-p blog {command}"), "has no role in app `blog`");
        }
        assert!(host.run("access audit --json").stdout.contains("has no role in app `blog`"));
        for command in ["host ls", "secret ls", "access token create", "access limit shop --cpus 9"]
        {
            anna.refuses(command, "concerns the whole cluster");
        }
        anna.refuses("access grant shop anna admin", "but needs `admin`");
        anna.refuses("down -v", "but needs `admin`");
        check_project_isolation(&host, &anna);
        anna.succeeds("down");
        check(&host.run("ls -q"), 0, "blog\n", "");
    });
}

#[test]
fn member_sees_the_reduced_protection_of_its_own_database_only() {
    isolated(|| {
        let host = Host::initialized();
        // `db` never starts, so its host cannot find out that it is not a database.
        let file = "services:\n  first: {image: 'nginx:1.27'}\n  db: {image: 'nginx:1.27', \
                    depends_on: {first: {condition: service_completed_successfully}}, \
                    volumes: ['data:/var/lib/postgresql/data']}\n\
                    volumes: {data: {x-standby: {sync: true}}}\n";
        host.sandbox.write("db.yaml", file);
        for app in ["blog", "shop"] {
            host.succeeds(&format!("-p {app} -f db.yaml up -d"));
        }
        let anna = member(&host, "anna", "viewer");
        wait_until("both databases are listed", || {
            let list = host.succeeds("volume ls").stdout;
            list.contains("blog/db") && list.contains("shop/db")
        });
        for command in ["volume ls", "volume ls --json"] {
            let list = anna.succeeds(command).stdout;
            assert!(list.contains("behind") && !list.contains("blog"), "{list}");
        }
        anna.run("ps").assert_exit(0, "warning: the protection is reduced");
    });
}

fn check_project_isolation(host: &Host, anna: &Sandbox) {
    anna.write("root.yaml", &web("privileged: true"));
    for command in ["-f root.yaml plan", "-f root.yaml up"] {
        anna.refuses(command, "may not deploy service `web` with `privileged: true`");
    }
    anna.refuses("exec --privileged web cat", "may not run privileged commands");
    anna.refuses("run --cap-add SYS_ADMIN web", "`cap_add: SYS_ADMIN`");
    anna.write("build.yaml", "services:\n  web: {image: nginx, build: ./api}\n");
    anna.refuses("-f build.yaml build", "members may not build `nginx:");
    // What an operator has deployed can be scaled, but not entered.
    host.sandbox.write("root.yaml", &web("privileged: true"));
    host.succeeds("-f root.yaml up -d");
    anna.succeeds("scale -d web=2");
    anna.refuses("exec web cat", "may not enter service `web`");
    for command in ["restart -d", "stop", "start", "-f root.yaml up -d"] {
        anna.succeeds(command);
    }
    anna.write("open.yaml", &web("privileged: true, ports: ['8099:80']"));
    anna.refuses("-f open.yaml up", "may not change service `web`");
    let mount = "volumes: [{type: volume, source: a, target: /a, volume: {subpath: ../..}}]";
    anna.write("up.yaml", &(web(mount) + "volumes: {a: }"));
    anna.refuses("-f up.yaml up", "`../..` is outside of volume `a`");
}

#[test]
fn grants_and_revocations_apply_immediately() {
    isolated(|| {
        let host = cluster();
        let (anna, ben) = (member(&host, "anna", "admin"), member(&host, "ben", "viewer"));
        anna.write("compose.yaml", &(web("volumes: [data:/data]") + "volumes: {data: }\n"));
        anna.succeeds("up --no-monitor");
        check(&ben.run("ps -q"), 0, "web/1\n", "");
        ben.refuses("scale web=2", "`ben` is not a deployer of any app");
        anna.refuses("access grant blog anna admin", "no role in app `blog`");
        anna.refuses("access revoke shop bem", "`bem` has no role");
        host.refuses("access grant Shop ben admin", "invalid app name `Shop`");
        let granted = "`ben` has the role `deployer` in app `shop`\n";
        check(&anna.run("access grant shop ben deployer"), 0, "", granted);
        ben.succeeds("restart -d");

        let mut logs = ben.command("logs -f --no-log-prefix").spawn().unwrap();
        let mut shell = ben.command("exec -T web cat").stdin(Stdio::piped()).spawn().unwrap();
        let (_input, mut line) = (shell.stdin.take(), String::new());
        BufReader::new(logs.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        wait_until("the shell", || host.run("access audit").stdout.contains("exec shop"));
        anna.succeeds("access revoke shop ben");
        ben.refuses("ps", "has no role in app `shop`");
        for stream in [logs, shell] {
            let output = ben.end_of(stream);
            assert!(output.stderr.contains("has no role in app `shop`"), "{output:?}");
        }

        anna.succeeds("down");
        anna.refuses("volume rm blog_data", "is not an admin of an app with");
        anna.succeeds("volume rm --yes shop_data");
        host.stop();
        host.start();
        assert!(host.run("access show shop").stdout.contains("anna"));
        assert!(host.run("access ls").stdout.contains("member"));
        host.succeeds("access rm anna");
        check(&host.run("access apps -q"), 0, "blog\n", "");
    });
}

#[test]
fn limits_block_growth_but_stop_nothing() {
    isolated(|| {
        let host = cluster();
        let write = |keys: &str| host.sandbox.write("compose.yaml", &web(keys));
        assert!(host.run("access limit shop --memory lots").stderr.contains("such as `4G`"));
        host.succeeds("access limit shop --cpus 1 --memory 1G --ports 0 --sites 1");
        write("cpus: 0.5");
        host.refuses("plan", "service `web` has no memory limit, but app `shop`");
        write(
            "cpus: 0.5, mem_limit: 512M, scale: 3, ports: ['8080:80'], x-ingress: [a.test, b.test]",
        );
        for message in [
            "needs 1.5 CPUs, but the app's limit is 1 CPU",
            "needs 1536 MiB of memory",
            "needs 1 published port",
            "needs 2 sites",
        ] {
            host.refuses("plan", message);
        }
        write("cpus: 0.25, mem_limit: 128M, scale: 3");
        host.succeeds("up --no-monitor");
        host.refuses("scale web=5", "needs 1.25 CPUs");
        host.refuses("run --publish 9000:80 web", "needs 1 published port");

        let lowered = host.run("access limit shop --replicas 1 --ports none");
        assert!(lowered.stderr.contains("already has 3 replicas"), "{}", lowered.stderr);
        check(&host.run("ps -q"), 0, "web/1\nweb/2\nweb/3\n", "");
        host.succeeds("scale web=2");
        let table = "\
RESOURCE          USED     LIMIT
CPU               0.5      1
memory            256MiB   1GiB
volume size       0B       -
replicas          2        1
published ports   0        -
sites             0        1
egress            -        any
";
        let warning = "warning: `shop` exceeds its limit for replicas\n";
        check(&host.run("access show shop"), 0, table, warning);
        host.succeeds("run -d web");
        let jobs = host.run("job ls web-run").stdout;
        assert!(jobs.contains("fits within the app's limit of 1 replica"), "{jobs}");
    });
}

#[test]
fn first_deployer_restricts_egress_unless_an_operator_has_chosen() {
    isolated(|| {
        let host = cluster();
        let is_restricted = |app: &str| {
            let shown = host.succeeds(&format!("access show {app} --json")).stdout;
            serde_json::from_str::<serde_json::Value>(&shown).unwrap()["egress"] == "internet"
        };
        host.succeeds("access grant blog anna viewer");
        assert!(!is_restricted("blog"));
        let granted = host.succeeds("access grant blog anna admin").stderr;
        assert!(granted.contains("includes those that already run"), "{granted}");
        assert!(granted.contains("`muster access limit blog --egress any`"), "{granted}");
        host.succeeds("access revoke blog anna");
        assert!(is_restricted("blog"), "the containers of a former member may still run");

        host.succeeds("access limit shop --egress any");
        let anna = member(&host, "anna", "admin");
        assert!(!is_restricted("shop"));
        anna.refuses("access limit shop --egress any", "concerns the whole cluster");

        let created = host.succeeds("access token create -p wiki").stderr;
        assert!(is_restricted("wiki") && created.contains("--egress any"), "{created}");
    });
}

#[test]
fn misspelt_app_is_pointed_out() {
    isolated(|| {
        let host = cluster();
        for command in ["limit blgo --egress any", "limit blob --ports 1", "grant bloq anna viewer"]
        {
            host.run(&format!("access {command}")).assert_exit(0, "is not deployed yet");
        }
        assert!(!host.succeeds("access limit blog --ports 1").stderr.contains("is new"));
    });
}
