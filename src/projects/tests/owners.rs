//! Other spellings of what belongs to muster, to another project or to a locked service.

use super::*;
use crate::complete::keep_paths;
use crate::requests::{check_pull, check_volume};
use muster_model::{DataChoice, Intent};

const LOCKED: (&str, &str) = ("cap_add: [NET_ADMIN], volumes: [data:/a]", "volumes: {data: }");

fn mounting(name: &str) -> Revision {
    file("shop", "volumes: [copy:/a]", &format!("volumes: {{copy: {{name: '{name}'}}}}"))
}

#[test]
fn copies_and_anonymous_volumes_belong_to_muster() {
    let cluster = shared();
    for name in [
        "shop_data.old-20260621-143000",
        "shop_data.old-20260621-14300{{.Task.Slot}}",
        "shop_data.files.old-20260621-143000",
        "shop_data.standby",
        "shop_data.incoming",
        "shop_data.backup",
        "shop_data.backup-0123456789abcdef",
        "shop_admin-1_0123456789ab",
        "shop_admin-{{.Task.Slot}}_0123456789ab",
    ] {
        check_any(&cluster, &mounting(name), "whose name muster reserves");
        assert!(check_volume(&cluster.state, &app(), name).is_err(), "{name}");
    }
    let computed = r#"shop_data{{if eq .Node.Hostname "h1"}}.standby{{end}}"#;
    let mut requested = mounting("shop_data");
    requested.volumes.values_mut().for_each(|spec| spec.name = computed.to_owned());
    check_any(&cluster, &requested, "whose name is invalid");
    for name in ["shop_my.data", "shop_backup", "shop_db-1_data"] {
        check_any(&cluster, &mounting(name), "");
    }
}

#[test]
fn volume_stays_locked_after_its_service_and_its_history_are_gone() {
    let (mut cluster, refusal) = (shared(), "which belongs to a locked service");
    cluster.submit(file("shop", LOCKED.0, LOCKED.1));
    check_any(&cluster, &mounting("shop_data"), refusal);
    record_sharing(&mut cluster);
    let record = Sharing::stored_name(&app());
    let mut later = shared();
    let file_of = |state: &muster_logic::state::State| {
        state.stored_info(&record).cloned().zip(state.stored_text(&record))
    };
    later.state.store(&StoredChange { name: record.clone(), file: file_of(&cluster.state) });
    later.submit(file("shop", "", ""));
    check_any(&later, &mounting("shop_data"), refusal);
    assert!(check_volume(&later.state, &app(), "shop_data").is_err());

    // An operator gives the volume to an open service, and a member takes the app down and up.
    later.submit(Revision { sequence: 2, ..mounting("shop_data") });
    later.submit(Revision { sequence: 3, ..file("shop", "", "") });
    check_any(&later, &mounting("shop_data"), "");
}

#[test]
fn port_has_one_owner_on_all_addresses() {
    let mut cluster = shared();
    cluster.submit(file("wiki", "ports: ['127.0.0.1:9000:80']", ""));
    check(&cluster, "ports: ['192.0.2.1:9000:80']", "", "which another app publishes");
    check(&cluster, "ports: ['192.0.2.1:7400:80/udp']", "", "which muster uses");
    check(&cluster, "ports: ['7443:80']", "", "which muster uses");
    check(&cluster, "ports: ['9000:80/udp']", "", "");
}

#[test]
fn names_that_other_projects_only_use_are_not_free() {
    let mut cluster = shared();
    let rest = "volumes: {dump: {external: true, name: shop_dump}}\nnetworks: {n: {external: true, name: shop_link}}";
    cluster.submit(file("wiki", "volumes: [dump:/a], networks: [n]", rest));
    check(&cluster, "volumes: [dump:/a]", "volumes: {dump: }", "the volume `shop_dump`");
    let joining = file("shop", "networks: [link]", "networks: {link: }");
    check_any(&cluster, &joining, "the network `shop_link`, whose name");
    check(&cluster, "networks: [a]", "networks: {a: {name: shop_b.muster}}", "muster reserves");
}

#[test]
fn member_takes_no_name_or_address_on_a_shared_network() {
    let (mut cluster, rest) = (shared(), "networks: {proxy: {external: true}}");
    cluster.submit(file("login", "networks: {proxy: {aliases: [sso]}}", rest));
    cluster.submit(file("shop", "networks: [proxy]", rest));
    for (keys, message) in [
        ("networks: {proxy: {aliases: [store]}}", ""),
        ("networks: {proxy: {aliases: [SSO]}}", "the name `sso` on the shared network"),
        ("networks: {proxy: {aliases: [git.example.org]}}", "the name `git.example.org`"),
        ("networks: [proxy], hostname: sso", "the name `sso`"),
        ("networks: [proxy], container_name: sso", "the name `sso`"),
        ("networks: {proxy: {ipv4_address: 192.0.2.9}}", "the static address `192.0.2.9`"),
    ] {
        check(&cluster, keys, rest, message);
    }
}

#[test]
fn built_images_belong_to_their_project() {
    let mut cluster = shared();
    cluster.submit(file("wiki", "", "  app: {image: 'pages:muster-0123456789ab'}"));
    for image in [
        "pages",
        "docker.io/library/pages:muster-0123456789ab",
        "gone-web:muster-01",
        "sha256:0f",
        "0f",
    ] {
        check(&cluster, "", &format!("  api: {{image: '{image}'}}"), "built by another app");
        assert!(check_pull(&cluster.state, "git:shop", image).is_err(), "{image}");
    }
    check(&cluster, "", "  api: {image: 'shop-app:muster-0123456789ab'}", "");
}

#[test]
fn member_neither_moves_data_nor_chooses_what_is_copied() {
    let (cluster, mut requested) = (shared(), mounting("shop_data"));
    let choices =
        ["/etc", "blog_data", "shop_data"].map(|name| (name.to_owned(), DataChoice::Exclude));
    for (intent, kept) in [(Intent::Run, &["shop_data"][..]), (Intent::Remove, &[])] {
        let mut revision = Revision { intent, ..requested.clone() };
        revision.data.choices = choices.clone().into();
        keep_paths(&cluster.state, &mut revision);
        assert_eq!(Vec::from_iter(revision.data.choices.keys()), kept);
    }
    requested.deployments.values_mut().for_each(|it| it.placement.data_from = Some("h2".into()));
    check_any(&cluster, &requested, "may not move data");
}
