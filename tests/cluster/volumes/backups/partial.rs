//! Restores in a running cluster: single files and folders, a copy beside its original, and an app that was removed.

use super::*;
use crate::support::{SHORT_TIMEOUT, start_times, wait_for};

const SHOP: &str = r#"services:
  store:
    image: busybox:1
    command: [sh, -c, 'cat /data/index.html >/tmp/at-start; exec httpd -f -h /data']
    stop_signal: SIGKILL
    ports: ['8080:80']
    x-ingress: [{ host: '*', tls: false, port: 80 }]
    volumes: ['data:/data', './files:/files']
volumes:
  data:
"#;
const FILL: &str = "cd /files && mkdir -p 'my album/inner' && echo saved | tee /data/index.html /data/other \
                    note 'my album/a' 'my album/inner/b' && chown 12:34 'my album/a' && chmod 640 'my album/a'";
const CHANGE: &str = "cd /files && rm -r 'my album/inner' && echo changed | tee /data/index.html /data/other \
                      note 'my album/a' 'my album/new'";

#[test]
fn files_copies_and_removed_apps_are_restored() {
    let cluster = &Cluster::with_images(1, &IMAGES);
    up(cluster, "shop", SHOP);
    create_repository(cluster, "");
    inside(cluster, "shop", FILL);
    back_up(cluster);
    inside(cluster, "shop", CHANGE);

    let original = start_times(cluster, "h1", &["store"]);
    check_downloads(cluster);
    check_copy(cluster);
    assert_eq!(start_times(cluster, "h1", &["store"]), original);
    check_files_in_place(cluster);
    check_removed_app(cluster);
}

fn await_pages(cluster: &Cluster, text: &str) {
    wait_for(&format!("the site and the port serve `{text}`"), SHORT_TIMEOUT, || {
        [80, 8080].iter().all(|port| cluster.page("h1", *port).is_some_and(|it| it.trim() == text))
    });
}

fn check_downloads(cluster: &Cluster) {
    assert_prints(cluster, "MUSTER backup ls shop --volume data", 0, &["index.html", "other"]);
    let album = "--volume '/srv/shop/files/my album'";
    let listed = sh(cluster, &format!("MUSTER backup ls shop {album}")).success();
    assert!(listed.contains("inner") && !listed.contains("new"), "{listed}");

    let file = "MUSTER restore shop --volume shop_data/other -o other";
    assert_eq!(sh(cluster, &format!("{file} && cat other")).success(), "saved");
    sh(cluster, &format!("echo mine >other && {file}")).assert_exit(1, "exists");
    assert_eq!(sh(cluster, "cat other").success(), "mine");
    sh(cluster, "MUSTER restore shop --volume data/none -o none").assert_exit(1, "none");
    sh(cluster, "test ! -e none").success();
    let folder = format!("MUSTER restore shop {album} -o - | tar -xC $(mktemp -dp . album.XXX)");
    let files = sh(cluster, &format!("{folder} && cd album.* && grep -r . | sort")).success();
    assert_eq!(files, "a:saved\ninner/b:saved");
}

fn check_copy(cluster: &Cluster) {
    let sites = || sh(cluster, "MUSTER ingress ls").success();
    let before = sites();
    sh(cluster, "MUSTER restore shop --as trial").success();
    assert_eq!(inside(cluster, "trial", "cat /tmp/at-start /files/note"), "saved\nsaved");
    inside(cluster, "trial", "echo trial | tee /data/index.html /files/note");
    let notes = sh(cluster, "cat shop/files/note shop/files.trial/note").success();
    assert_eq!(notes, "changed\ntrial");
    assert_eq!(sites(), before);
    await_pages(cluster, "changed");
    sh(cluster, "MUSTER down -v -p trial").success();
    assert_eq!(inside(cluster, "shop", "cat /data/index.html /files/note"), "changed\nchanged");
}

fn check_files_in_place(cluster: &Cluster) {
    sh(cluster, "MUSTER restore -y shop --volume data/other").success();
    assert_eq!(inside(cluster, "shop", "cat /data/other /data/index.html"), "saved\nchanged");
    sh(cluster, "cd shop && MUSTER restore -y --volume './files/my album'").success();
    let files =
        inside(cluster, "shop", "cd /files && grep -r . * | sort && stat -c '%u:%g %a' */a");
    assert_eq!(files, "my album/a:saved\nmy album/inner/b:saved\nnote:changed\n12:34 640");
    let aside =
        "find /var/lib/docker/volumes/*.old-* shop -name other -o -name new | xargs -d '\\n' cat";
    assert_eq!(sh(cluster, aside).success(), "changed\nchanged");
}

fn check_removed_app(cluster: &Cluster) {
    sh(cluster, "MUSTER down -v -p shop && rm -r shop").success();
    sh(cluster, "MUSTER restore shop").success();
    assert_eq!(inside(cluster, "shop", "cat /tmp/at-start /files/note"), "saved\nsaved");
    await_pages(cluster, "saved");
}
