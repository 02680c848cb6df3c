//! The example `rented-server`: real HAProxy and `ssh -R` in front of two hosts behind a NAT router. The lab's `outside`
//! is the server.

use std::path::{Path, PathBuf};

use crate::support::{Cluster, LONG_TIMEOUT, SHORT_TIMEOUT, example, repository_file, wait_for};

const VISITOR: &str = "203.0.113.9";
/// The example's SSH settings, with its user. It stores nothing in the machine's folders.
const SSHD: &str = "set -e
    mount -t tmpfs tmpfs /run
    mkdir /run/sshd
    { cat /etc/passwd; echo tunnel:x:4321:4321::/:/usr/sbin/nologin; } >passwd
    echo 'tunnel:*:19000::::::' >shadow
    mount --bind passwd /etc/passwd
    mount --bind shadow /etc/shadow
    install -m 644 key.pub /run/authorized_keys
    exec /usr/sbin/sshd -D -e -f server/sshd.conf -o HostKey=$PWD/host -o PidFile=none \
      -o AuthorizedKeysFile=/run/authorized_keys -o StrictModes=no -o UsePAM=no";
/// Sites for the LAN with and without `trust`, and an image with the name of a known tunnel.
const PRIVATE: &str = "services:
  web:
    image: busybox:1
    command: [sh, -c, 'echo private >/tmp/index.html; exec httpd -f -h /tmp']
    stop_signal: SIGKILL
    expose: [80]
    x-ingress:
      - {host: lan.test, tls: false, allow: lan}
      - {host: trusting.test, tls: false, allow: lan, trust: 10.208.0.0/12}
  known: {image: cloudflare/cloudflared, command: sleep 1d, stop_signal: SIGKILL}
";

/// Starts the server, and deploys the example at home. Returns its folder.
fn deploy(cluster: &Cluster) -> PathBuf {
    let (folder, server) = (cluster.folder("rented-server"), cluster.address("outside"));
    let prepare = format!(
        "set -e; cp -r {}/. .
        for key in host key; do ssh-keygen -q -t ed25519 -N '' -f $key; done
        echo \"{server} $(cat host.pub)\" >known_hosts
        printf 'SERVER={server}\\nDOMAIN=test\\n' >.env
        ip address add {VISITOR}/32 dev lo",
        example("rented-server").display()
    );
    cluster.shell("outside", &folder, &prepare).success();
    cluster.spawn_in("outside", "sshd", &folder, &["unshare", "--mount", "sh", "-c", SSHD]);
    let haproxy = ["/usr/sbin/haproxy", "-db", "-f", "server/haproxy.cfg"];
    cluster.spawn_in("outside", "haproxy", &folder, &haproxy);
    // The lab has no package mirror, so the machine's programs stand in for the Dockerfile.
    let up = format!(
        "set -e; {} bash haproxy ssh | docker import - programs
        echo 'FROM programs' >Dockerfile
        docker tag busybox:1 cloudflare/cloudflared
        MUSTER secret create tunnel_key key
        MUSTER secret create tunnel_known_hosts known_hosts
        MUSTER up --no-monitor
        MUSTER ingress ca >ca.pem",
        repository_file("tests/lab/wrap.sh").display()
    );
    cluster.shell("h1", &folder, &up).success();
    folder
}

/// Returns the page and status that a visitor from the internet gets.
fn visit(cluster: &Cluster, folder: &Path, arguments: &str) -> String {
    let line = format!(
        "curl -sm 5 -w ' %{{http_code}}' --interface {VISITOR} --connect-to ::{}: --cacert ca.pem {arguments} | xargs",
        cluster.address("outside")
    );
    cluster.shell("outside", folder, &line).success()
}

/// Returns a `bash` script that sends a PROXY header for `named` and a request to `HOST/PORT`, and prints the response.
fn request_for(named: &str, to: &str, site: &str) -> String {
    format!(
        "exec 3<>/dev/tcp/{to}
        printf -v text 'PROXY TCP4 {named} 192.0.2.1 1 80\\r\\nGET / HTTP/1.0\\r\\nHost: {site}\\r\\n\\r\\n'
        echo -n \"$text\" >&3
        while read -rt 10 line <&3; do echo \"$line\"; done"
    )
}

fn check_guards(cluster: &Cluster, folder: &Path) {
    let visit = |arguments: &str| visit(cluster, folder, arguments);
    let claim = "-H 'X-Forwarded-For: 192.168.1.9'";
    assert_eq!(visit(&format!("{claim} https://hello.test")), format!("Hello, {VISITOR} 200"));
    assert!(visit("http://hello.test").ends_with("308"));
    assert!(visit("--haproxy-protocol http://hello.test").ends_with("400"));

    cluster.up("h1", "private", PRIVATE, &["--no-monitor"]);
    let at_home = |arguments: &[&str]| {
        let curl = ["exec", "r1", "curl", "-sm5", "-w%{http_code}", "-HHost:trusting.test"];
        cluster.routers(&[&curl[..], arguments].concat())
    };
    for host in ["192.168.1.11", "192.168.1.12"] {
        wait_for("the LAN gets its site", SHORT_TIMEOUT, || at_home(&[host]).contains("private"));
        assert!(at_home(&["--haproxy-protocol", host]).ends_with("400"));
    }
    for site in ["lan.test", "trusting.test"] {
        let page = visit(&format!("{claim} http://{site}"));
        assert!(page.ends_with("403"), "{site}: {page}");
        // Not even the server itself gets into the LAN.
        let script = request_for("192.168.1.9", "127.0.0.1/8081", site);
        let response = cluster.exec("outside", &["bash", "-c", &script]).stdout;
        assert!(response.contains(" 403 "), "{site}: {response}");
    }
    let unnamed = ["curl", "-sm5", "-w%{http_code}", "-HHost:lan.test", "127.0.0.1:8081"];
    assert_eq!(cluster.exec("outside", &unnamed).stdout.trim(), "000");

    // Another host sees the container with the address of its host.
    let tunnel = &cluster.containers("h1", "tunnel")[0];
    for (named, expected) in [("192.168.1.9", " 200 "), (VISITOR, " 403 ")] {
        let script = request_for(named, "192.168.1.12/80", "trusting.test");
        let response = cluster.docker("h1", &["exec", tunnel, "bash", "-c", &script]);
        assert!(response.contains(expected), "{named}: {response}");
    }

    let report = cluster.muster("h1", &["doctor", "--json"]).stdout;
    assert!(report.contains("tunnel `private/known`"), "{report}");
    assert!(report.contains("without `trust` on `lan.test`\""), "{report}");
}

#[test]
fn rented_server_names_visitors_and_survives_the_loss_of_either_host() {
    let cluster = &Cluster::agents(2);
    cluster.routers(&["connect", "r1", "port-restricted"]);
    for host in ["h1", "h2"] {
        cluster.routers(&["attach", "r1", host]);
    }
    cluster.init_and_join(&[]);
    cluster.load_everywhere(&["busybox:1"]);
    let folder = &deploy(cluster);
    let await_tunnels = |n: usize| {
        wait_for(&format!("the server has {n} tunnels"), LONG_TIMEOUT, || {
            let filter = "( sport = :8081 or sport = :8082 )";
            cluster.exec("outside", &["ss", "-Hltn", filter]).stdout.lines().count() == n
        });
    };
    // HAProxy alternates between the tunnels, and each ingress between the replicas.
    let await_pages = || {
        wait_for("all visits succeed", LONG_TIMEOUT, || {
            let expected = format!("Hello, {VISITOR} 200");
            (0..8).all(|_| visit(cluster, folder, "https://hello.test") == expected)
        })
    };
    await_tunnels(2);
    await_pages();
    check_guards(cluster, folder);

    for host in ["h2", "h1"] {
        cluster.routers(&["exec", "r1", "ip", "link", "set", host, "down"]);
        println!("without {host}, all visits succeed after {:?}", await_pages());
        await_tunnels(1);
        cluster.routers(&["exec", "r1", "ip", "link", "set", host, "up"]);
        await_tunnels(2);
        cluster.await_alive("h1", 2);
        cluster.await_settled("h1", "rented-server");
        await_pages();
    }
}
