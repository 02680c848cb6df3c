//! `muster volume`.

use crate::harness::{Cluster, check};

const FILE: &str =
    "services: {db: {image: 'postgres:17', volumes: ['data:/data']}}\nvolumes: {data: {}}\n";

#[test]
fn volumes_are_listed_with_their_apps() {
    let cluster = Cluster::new(FILE);
    let table = "\
VOLUME      HOST    SIZE   APPS   STATE
shop_data   alpha   5MB    shop   in use
shop_old    alpha   5MB    -      unused
";
    check(&cluster.run("volume ls"), 0, table, "");
    check(&cluster.run("volume ls -q"), 0, "shop_data\nshop_old\n", "");
    assert_eq!(cluster.json("volume ls --json")["hosts"][0]["volumes"][1]["size"], 5_000_000);
}

#[test]
fn only_unused_volumes_are_removed() {
    let cluster = Cluster::new(FILE);
    let kept = cluster.run("volume rm -y shop_data");
    let why = "error: `shop_data` stays on host `alpha`: container `shop-db-1.1` uses it\n  hint: \
               remove its app first with `muster down`\n";
    check(&kept, 1, "", why);
    let none = cluster.run("volume rm -y other");
    let why = "error: no host has volume `other`\n  hint: run `muster volume ls` to see all \
               volumes\n";
    check(&none, 1, "", why);
    check(&cluster.run("volume rm -qy shop_old"), 0, "alpha: shop_old (5MB)\n", "");
    check(&cluster.run("volume prune -qy"), 0, "alpha: shop_old (5MB)\n", "");
}

#[test]
fn volume_moves_only_if_its_app_can() {
    let cluster = Cluster::new(FILE);
    for (line, why) in [
        ("volume mv other beta", "error: no host has volume `other`"),
        ("volume mv shop_old beta", "error: no app uses volume `shop_old`"),
        ("volume mv shop_data omega", "error: there is no host `omega`"),
    ] {
        let output = cluster.run(line);
        assert!(output.code == 1 && output.stderr.starts_with(why), "{line}: {output:?}");
    }
}

#[test]
fn standby_promotion_requires_confirmation() {
    let cluster = Cluster::new(FILE);
    let preview = cluster.run("volume promote --dry-run shop_data");
    let found = "`shop_data` will continue on host `beta` with the copy from ";
    assert!(preview.code == 0 && preview.stdout.starts_with(found), "{preview:?}");
    assert_eq!(cluster.json("volume promote --dry-run --json shop_data")["age_seconds"], 240);

    let unsure = cluster.run("volume promote shop_data");
    assert!(unsure.code != 0 && unsure.stderr.contains("--yes"), "{unsure:?}");
    cluster.succeeds("up -d");
    let done = cluster.run("volume promote -y shop_data beta");
    let message = "the volume is now active on host `beta`\n";
    done.assert_exit(0, message);
}
