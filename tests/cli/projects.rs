//! Members and limits of projects: a real agent with a fake engine, and members on machines of their own.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::harness::{Sandbox, check, inside, wait_until};
use crate::people::{Host, laptop, refused, well};

const BLOG: &str = "name: blog\nservices:\n  web: {image: 'nginx:1.27', volumes: [data:/data]}\nvolumes: {data: }\n";

/// Returns a cluster in which an operator has deployed `blog`.
fn cluster() -> Host {
    let host = Host::new();
    well(&host.run("init --name one"));
    host.sandbox.write("blog.yaml", BLOG);
    well(&host.run("-f blog.yaml up -d"));
    host
}

/// Returns the machine of a new member with a role in `shop`.
pub(crate) fn member(host: &Host, name: &str, role: &str) -> Sandbox {
    let token = host.token(&format!("operator create {name} --role member"));
    let mut laptop = laptop();
    well(&laptop.run(&format!("context add lab {token}")));
    laptop.set("MUSTER_CONTEXT", "lab");
    well(&host.run(&format!("project grant shop {name} {role}")));
    laptop
}

fn web(keys: &str) -> String {
    format!("services:\n  web: {{image: 'nginx:1.27', {keys}}}\n")
}

#[test]
fn a_deployer_works_in_one_project_and_sees_no_other() {
    inside("projects::a_deployer_works_in_one_project_and_sees_no_other", || {
        let host = cluster();
        let anna = member(&host, "anna", "deployer");
        let missing = anna.run("ps");
        assert!(!missing.stderr.contains("blog"), "{}", missing.stderr);
        well(&host.run("project grant blog2 anna viewer"));
        for command in ["-p blog2 ps", "-p blog2 logs"] {
            assert!(!anna.run(command).stderr.contains("`blog`"), "{command}");
            assert!(host.run(command).stderr.contains("`blog`"), "{command}");
        }
        well(&host.run("project revoke blog2 anna"));
        well(&anna.run("up --no-monitor"));
        check(&anna.run("ls -q"), 0, "shop\n", "");
        check(&anna.run("project ls -q"), 0, "shop\n", "");
        check(&anna.run("ps -q"), 0, "api/1\nweb/1\nweb/2\n", "");
        check(&anna.run("logs web --no-log-prefix"), 0, "served\nserved\n", "");
        for command in ["plan", "exec -T web cat", "scale -d web=3", "rollback -d", "history"] {
            well(&anna.run(command));
        }
        for command in ["events", "volume ls", "network ls", "ingress ls"] {
            let ended = anna.run(command);
            well(&ended);
            assert!(!ended.stdout.contains("blog"), "{command}: {}", ended.stdout);
        }
        assert!(anna.run("events").stdout.contains("app `shop` has revision 1"));
        for command in ["ps", "logs", "exec web cat", "scale web=2", "up web", "plan", "down"] {
            refused(&anna.run(&format!("-p blog {command}")), 1, "has no role in project `blog`");
        }
        assert!(host.run("audit --json").stdout.contains("has no role in project `blog`"));
        for command in ["nodes", "secret ls", "token create", "project limit shop --cpus 9"] {
            refused(&anna.run(command), 1, "concerns the whole cluster");
        }
        refused(&anna.run("project grant shop anna admin"), 1, "but needs `admin`");
        refused(&anna.run("down -v"), 1, "but needs `admin`");
        it_cannot_leave_the_project(&host, &anna);
        well(&anna.run("down"));
        check(&host.run("ls -q"), 0, "blog\n", "");
    });
}

fn it_cannot_leave_the_project(host: &Host, anna: &Sandbox) {
    anna.write("root.yaml", &web("privileged: true"));
    for command in ["-f root.yaml plan", "-f root.yaml up"] {
        refused(&anna.run(command), 1, "may not deploy service `web` with `privileged: true`");
    }
    refused(&anna.run("exec --privileged web cat"), 1, "may not run privileged commands");
    refused(&anna.run("run --cap-add SYS_ADMIN web"), 1, "`cap_add: SYS_ADMIN`");
    anna.write("build.yaml", "services:\n  web: {image: nginx, build: ./api}\n");
    refused(&anna.run("-f build.yaml build"), 1, "members may not build `nginx:");
    // What an operator has deployed can be scaled, but not entered.
    host.sandbox.write("root.yaml", &web("privileged: true"));
    well(&host.run("-f root.yaml up -d"));
    well(&anna.run("scale -d web=2"));
    refused(&anna.run("exec web cat"), 1, "may not enter service `web`");
    for command in ["restart -d", "stop", "start", "-f root.yaml up -d"] {
        well(&anna.run(command));
    }
    anna.write("open.yaml", &web("privileged: true, ports: ['8099:80']"));
    refused(&anna.run("-f open.yaml up"), 1, "may not change service `web`");
    let mount = "volumes: [{type: volume, source: a, target: /a, volume: {subpath: ../..}}]";
    anna.write("up.yaml", &(web(mount) + "volumes: {a: }"));
    refused(&anna.run("-f up.yaml up"), 1, "`../..` is outside of volume `a`");
}

#[test]
fn an_admin_grants_and_revokes_and_that_applies_at_once() {
    inside("projects::an_admin_grants_and_revokes_and_that_applies_at_once", || {
        let host = cluster();
        let (anna, ben) = (member(&host, "anna", "admin"), member(&host, "ben", "viewer"));
        anna.write("compose.yaml", &(web("volumes: [data:/data]") + "volumes: {data: }\n"));
        well(&anna.run("up --no-monitor"));
        check(&ben.run("ps -q"), 0, "web/1\n", "");
        refused(&ben.run("scale web=2"), 1, "has the role `viewer` in project `shop`");
        refused(&anna.run("project grant blog anna admin"), 1, "no role in project `blog`");
        refused(&anna.run("project revoke shop bem"), 1, "`bem` has no role");
        refused(&host.run("project grant Shop ben admin"), 1, "invalid project name `Shop`");
        let granted = "`ben` has the role `deployer` in project `shop`; stored on 1 of 1 host\n";
        check(&anna.run("project grant shop ben deployer"), 0, "", granted);
        well(&ben.run("restart -d"));

        let mut logs = ben.command("logs -f --no-log-prefix").spawn().unwrap();
        let mut shell = ben.command("exec -T web cat").stdin(Stdio::piped()).spawn().unwrap();
        let (_input, mut line) = (shell.stdin.take(), String::new());
        BufReader::new(logs.stdout.as_mut().unwrap()).read_line(&mut line).unwrap();
        wait_until("the shell", || host.run("audit").stdout.contains("exec shop"));
        well(&anna.run("project revoke shop ben"));
        refused(&ben.run("ps"), 1, "has no role in project `shop`");
        for stream in [logs, shell] {
            let ended = ben.end_of(stream);
            assert!(ended.stderr.contains("has no role in project `shop`"), "{ended:?}");
        }

        well(&anna.run("down"));
        refused(&anna.run("volume rm blog_data"), 1, "is not an admin of a project with");
        well(&anna.run("volume rm --yes shop_data"));
        host.stop();
        host.start();
        assert!(host.run("project show shop").stdout.contains("anna"));
        assert!(host.run("operator ls").stdout.contains("member"));
        well(&host.run("operator rm anna"));
        check(&host.run("project ls -q"), 0, "blog\n", "");
    });
}

#[test]
fn limits_refuse_growth_and_stop_nothing() {
    inside("projects::limits_refuse_growth_and_stop_nothing", || {
        let host = cluster();
        let write = |keys: &str| host.sandbox.write("compose.yaml", &web(keys));
        assert!(host.run("project limit shop --memory lots").stderr.contains("such as `4G`"));
        well(&host.run("project limit shop --cpus 1 --memory 1G --ports 0 --sites 1"));
        write("cpus: 0.5");
        refused(&host.run("plan"), 1, "service `web` has no memory limit, but project `shop`");
        write(
            "cpus: 0.5, mem_limit: 512M, scale: 3, ports: ['8080:80'], x-ingress: [a.test, b.test]",
        );
        for words in [
            "needs 1.5 CPUs, but the project's limit is 1 CPU",
            "needs 1536 MiB of memory",
            "needs 1 published port",
            "needs 2 sites",
        ] {
            refused(&host.run("plan"), 1, words);
        }
        write("cpus: 0.25, mem_limit: 128M, scale: 3");
        well(&host.run("up --no-monitor"));
        refused(&host.run("scale web=5"), 1, "needs 1.25 CPUs");
        refused(&host.run("run --publish 9000:80 web"), 1, "needs 1 published port");

        let lowered = host.run("project limit shop --replicas 1 --ports none");
        assert!(lowered.stderr.contains("already has 3 replicas"), "{}", lowered.stderr);
        check(&host.run("ps -q"), 0, "web/1\nweb/2\nweb/3\n", "");
        well(&host.run("scale web=2"));
        let table = "\
RESOURCE          USED     LIMIT
CPU               0.5      1
memory            256MiB   1GiB
volume size       0B       -
replicas          2        1
published ports   0        -
sites             0        1
";
        let warning = "warning: `shop` is above its limit for replicas\n";
        check(&host.run("project show shop"), 0, table, warning);
        well(&host.run("run -d web"));
        let jobs = host.run("job ls web-run").stdout;
        assert!(jobs.contains("fits into the project's limit of 1 replica"), "{jobs}");
    });
}
