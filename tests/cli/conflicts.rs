//! Changes that `up` refuses because another app or an existing volume is in the way.

use muster::docker::fake::{Behaviour, FakeImage};

use crate::access::operators::Host;
use crate::git_deploys::web;
use crate::harness::isolated;

fn host_with_postgres() -> Host {
    let host = Host::initialized();
    host.engine
        .with(|engine| engine.add_image("postgres:15", FakeImage::new(Behaviour::default())));
    host
}

fn postgres_file(mount: &str, more: &str) -> String {
    format!("services:\n  db:\n    image: postgres:15\n    volumes: ['{mount}']\n{more}")
}

#[test]
fn second_app_cannot_take_a_site() {
    isolated(|| {
        let host = Host::initialized();
        let site = |more: &str| {
            let file = web("nginx:1.27", &format!("x-ingress: {{host: a.test, port: 80{more}}}"));
            host.sandbox.write("site.yaml", &file);
        };
        site("");
        host.succeeds("-p one -f site.yaml up -d");
        host.refuses("-p two -f site.yaml up -d", "`a.test` is already served by app `one`");
        host.succeeds("-p one -f site.yaml up -d --force-recreate");
        site(", path: /api");
        host.succeeds("-p two -f site.yaml up -d");
        host.succeeds("-p one down");
        site("");
        host.succeeds("-p two -f site.yaml up -d");
    });
}

#[test]
fn second_database_server_cannot_use_the_same_files() {
    isolated(|| {
        let host = host_with_postgres();
        let shared = "volumes: {data: {name: shared}}\n";
        host.sandbox.write("db.yaml", &postgres_file("data:/var/lib/postgresql/data", shared));
        host.sandbox.write("dumps.yaml", &postgres_file("data:/var/lib/postgresql/dumps", shared));
        host.succeeds("-p one -f db.yaml up -d");
        host.refuses("-p two -f db.yaml up -d", "on `shared`, which `one/db` is using");
        let elsewhere = format!("    environment: {{PGDATA: /pg}}\n{shared}");
        host.sandbox.write("other.yaml", &postgres_file("data:/pg", &elsewhere));
        host.refuses("-p two -f other.yaml up -d", "which `one/db` is using");
        host.succeeds("-p three -f dumps.yaml up -d");
        host.succeeds("-p one down");
        host.succeeds("-p two -f db.yaml up -d");
    });
}

#[test]
fn up_confirms_a_changed_volume_target_or_driver_options() {
    isolated(|| {
        let host = host_with_postgres();
        let write = |target: &str, options: &str| {
            let volumes = format!("volumes: {{data: {{{options}}}}}\n");
            host.sandbox.write("db.yaml", &postgres_file(&format!("data:{target}"), &volumes));
        };
        let up = "-p shop -f db.yaml up --no-monitor";
        write("/var/lib/postgresql/data", "");
        host.succeeds(up);
        write("/var/lib/postgresql/dat", "");
        host.refuses(up, "but would get it at `/var/lib/postgresql/dat` instead");
        write("/var/lib/postgresql/data", "driver_opts: {type: ext4, device: /dev/sdb1}");
        host.refuses(up, "volume `shop_data` would keep its old `driver`");
        write("/var/lib/postgresql/data", "driver: local");
        host.succeeds(up);
        write("/var/lib/postgresql", "");
        host.succeeds(&format!("{up} --yes"));
    });
}

#[test]
fn up_confirms_a_changed_bind_mount_target() {
    isolated(|| {
        let host = host_with_postgres();
        host.sandbox.write("../disk/PG_VERSION", "15");
        let up = "-p shop -f db.yaml up --no-monitor";
        host.sandbox.write("db.yaml", &postgres_file("../disk:/var/lib/postgresql/data", ""));
        host.succeeds(up);
        host.sandbox.write("db.yaml", &postgres_file("../disk:/var/lib/postgresql/dat", ""));
        host.refuses(up, "but would get it at `/var/lib/postgresql/dat` instead");
    });
}
