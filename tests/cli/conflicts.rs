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
fn up_asks_once_before_two_services_share_a_data_directory() {
    isolated(|| {
        let (host, mount) = (host_with_postgres(), "data:/var/lib/postgresql/data");
        let write = |mode: &str| {
            let backup = format!(
                "  backup:\n    image: postgres:15\n    entrypoint: /backup.sh\n    volumes: ['{mount}:{mode}']\n\
                 volumes: {{data: }}\n"
            );
            host.sandbox.write("db.yaml", &postgres_file(mount, &backup));
        };
        let (up, question) = ("-p one -f db.yaml up -d", "`backup` and `db` could both write");
        write("rw");
        host.refuses(up, question);
        write("ro");
        host.succeeds(up);
        write("rw");
        host.refuses(&format!("{up} backup"), question);
        host.succeeds(&format!("{up} --yes"));
        host.succeeds(up);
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

#[test]
fn up_confirms_other_data_at_the_same_target() {
    isolated(|| {
        let host = host_with_postgres();
        host.sandbox.write("../disk/PG_VERSION", "15");
        let write = |source: &str| {
            let mount = format!("{source}:/var/lib/postgresql/data");
            let volumes = "volumes: {data: , dta: , alias: {name: shop_data}}\n";
            host.sandbox.write("db.yaml", &postgres_file(&mount, volumes));
        };
        let up = "-p shop -f db.yaml up --no-monitor";
        write("data");
        host.succeeds(up);
        for other in ["dta", "./data", "../disk"] {
            write(other);
            host.refuses(up, "in `shop_data`, but would get `");
        }
        write("alias");
        host.succeeds(up);
        write("../disk");
        host.succeeds(&format!("{up} --yes"));
        for other in ["../dsik", "data"] {
            write(other);
            host.refuses(up, "/disk`, but would get `");
        }
    });
}

#[test]
fn up_confirms_every_edit_that_hides_a_database() {
    isolated(|| {
        let host = host_with_postgres();
        let file = "services:
  db:
    image: postgres:15
    environment: {PGDATA: /pg/main}
    volumes: ['store:/pg']
volumes: {store: }";
        let up = "-p shop -f db.yaml up --no-monitor --remove-orphans";
        host.sandbox.write("db.yaml", file);
        host.succeeds(up);
        let renamed = file.replace("db:", "sql:");
        for (edited, expected) in [
            (file.replace("/pg/main", "/pg/mian"), "but `PGDATA` would be `/pg/mian`"),
            (file.replace("PGDATA", "PG_DATA"), "has its database in `/pg/main`"),
            (file.replace("'store:/pg'", ""), "but would start without it"),
            (file.replace("store:/pg", "/pg"), "but would start without it"),
            (file.replace("/pg']", "/pg']\n    tmpfs: [/pg/main]"), "would hide it"),
            (renamed.replace("'store:/pg'", "").replace(":15", ":16"), "would start without it"),
            (renamed.replace("store", "other"), "in `shop_store`, but would get `shop_other`"),
        ] {
            host.sandbox.write("db.yaml", &edited);
            host.refuses(up, expected);
        }
        host.sandbox.write("db.yaml", &renamed);
        host.succeeds(up);
    });
}
