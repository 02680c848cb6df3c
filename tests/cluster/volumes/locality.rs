//! Data that is on one host, and commands that are run on another.

use std::collections::BTreeSet;
use std::path::Path;
use std::thread;

use muster::api::PlanPreview;

use crate::support::{Cluster, HOSTS, LONG_TIMEOUT, SHORT_TIMEOUT, wait_for};

/// An app whose volumes have no names; the image declares `/own`.
const DIARY: &str = "services:
  diary:
    image: diary:1
    command: sh -c \"echo PAGE >>/own/pages; echo PAGE >>/data/pages; exec sleep 100000\"
    volumes: [/data]
    stop_signal: SIGKILL
";

/// The volume was created by hand.
const PHOTOS: &str = "services:
  photos:
    image: busybox:1
    command: sh -c \"cat /photos/*; exec sleep 100000\"
    volumes: [photos:/photos]
    stop_signal: SIGKILL
volumes:
  photos: { external: true, name: family-photos }
";

/// Each lab host has its own `/var/lib/muster`, which survives a power cut.
const FOLDER: &str = "/var/lib/muster/notes";

/// A service that writes to a folder on its host.
fn notes(colour: &str) -> String {
    format!(
        "services:
  notes:
    image: busybox:1
    command: sh -c \"echo {colour} >>/data/starts; exec sleep 100000\"
    volumes: ['{FOLDER}:/data']
    stop_signal: SIGKILL
"
    )
}

/// A database whose volume has this key.
fn diary(volume: &str) -> String {
    format!(
        "services:
  diary:
    image: busybox:1
    command: sh -c \"echo once >>/data/starts; exec sleep 100000\"
    volumes: ['{volume}:/data']
    stop_signal: SIGKILL
volumes:
  {volume}:
"
    )
}

/// A proxy with a file of the project, which serves what another service writes.
const SHOP: &str = "services:
  app:
    image: busybox:1
    command: sh -c \"echo hello >/static/index.html; exec sleep 100000\"
    volumes: [static:/static]
    stop_signal: SIGKILL
  worker:
    image: busybox:1
    command: sleep 100000
    volumes: [static:/static]
    stop_signal: SIGKILL
  proxy:
    image: busybox:1
    command: httpd -f -p 80 -c /etc/httpd.conf
    volumes: ['./httpd.conf:/etc/httpd.conf:ro', 'static:/static:ro']
    ports: ['8080:80']
    stop_signal: SIGKILL
volumes:
  static:
";

/// Replicas that share a volume, which has these options.
fn media(volume: &str) -> String {
    format!(
        "services:
  media:
    image: busybox:1
    command: sh -c \"echo once >>/media/starts; exec sleep 100000\"
    volumes: [media:/media]
    deploy: {{ replicas: 3 }}
    stop_signal: SIGKILL
volumes:
  media: {{ {volume} }}
"
    )
}

#[test]
fn services_are_placed_with_their_data_from_any_host() {
    let cluster = Cluster::with_images(3, &["busybox:1"]);
    check_external_volume(&cluster);
    check_update_stays_with_folder(&cluster);
    check_renamed_volume(&cluster);
    check_shared_files_colocate(&cluster);
    check_network_volume_is_unpinned(&cluster);
    check_shared_mount_failover(&cluster);
    check_data_on_dead_host(&cluster);
}

fn check_external_volume(cluster: &Cluster) {
    let folder = cluster.compose("photos", PHOTOS);
    let missing = cluster.muster_in("h1", &folder, &["up"]);
    assert_eq!(missing.code, 1, "{missing:?}");
    let message = "the external volume `family-photos`, which does not exist on any host\n  hint: \
                 create it";
    assert!(missing.stderr.contains(message), "{missing:?}");
    cluster.docker("h3", &["volume", "create", "family-photos"]);
    fill(cluster, "h3", "family-photos");
    let plan = cluster.muster_in("h1", &folder, &["plan"]);
    assert_eq!(plan.code, 2, "{plan:?}");
    assert!(plan.stdout.contains("h3     new; its data `family-photos` is on `h3`"), "{plan:?}");
    cluster.muster_in("h1", &folder, &["up"]).success();
    assert_eq!(cluster.host_of("photos"), "h3");
    cluster.muster("h2", &["scale", "-p", "photos", "photos=2"]).success();
    assert_eq!(cluster.spread(&HOSTS, "photos"), [("h3".to_owned(), 2)].into());
    cluster.muster("h1", &["down", "-p", "photos"]).success();

    // With a second volume of that name, the reference is ambiguous.
    cluster.docker("h2", &["volume", "create", "wedding"]);
    cluster.docker("h3", &["volume", "create", "wedding"]);
    fill(cluster, "h2", "wedding");
    fill(cluster, "h3", "wedding");
    let album = cluster.compose("album", &PHOTOS.replace("family-photos", "wedding"));
    let unclear = cluster.muster_in("h1", &album, &["up"]);
    assert_eq!(unclear.code, 1, "{unclear:?}");
    let message = [
        "mounts `wedding`, whose content differs between `h2` (last change ",
        "node.hostname == h3",
    ];
    assert!(message.iter().all(|message| unclear.stderr.contains(message)), "{unclear:?}");
    assert!(cluster.ps("h1", "album").is_none(), "nothing was changed");
    let chosen = PHOTOS.replace("family-photos", "wedding").replace(
        "    stop_signal",
        "    deploy: { placement: { constraints: [node.hostname == h2] } }\n    stop_signal",
    );
    cluster.compose("album", &chosen);
    cluster.muster_in("h1", &album, &["up"]).success();
    assert_eq!(cluster.host_of("photos"), "h2");
    cluster.muster("h1", &["down", "-p", "album"]).success();
}

/// Writes a file that identifies the host into a volume.
fn fill(cluster: &Cluster, host: &str, volume: &str) {
    let (mount, write) = (format!("{volume}:/files"), format!("echo {host} >/files/1.jpg"));
    cluster.docker(host, &["run", "--rm", "-v", &mount, "busybox:1", "sh", "-c", &write]);
}

fn check_update_stays_with_folder(cluster: &Cluster) {
    let folder = cluster.up("h3", "notes", &notes("blue"), &[]);
    cluster.compose("notes", &notes("green"));
    cluster.muster_in("h1", &folder, &["up", "--wait"]).success();
    assert_eq!(cluster.host_of("notes"), "h3");
    let again = cluster.muster_in("h2", &folder, &["plan"]);
    assert_eq!(again.code, 0, "nothing is to change: {again:?}");
    cluster.muster("h2", &["rollback", "-p", "notes", "1"]).success();
    assert_eq!(starts(cluster), "blue\ngreen\nblue\n");
    assert_ne!(cluster.exec("h1", &["test", "-e", FOLDER]).code, 0, "nothing was created there");

    // Another folder of the same name, where `up` is run.
    cluster.shell("h1", &folder, &format!("mkdir {FOLDER}; echo old >{FOLDER}/starts")).success();
    let unclear = cluster.muster_in("h1", &folder, &["up"]);
    assert_eq!(unclear.code, 1, "{unclear:?}");
    let expected = ["differs between `h1` (last change ", "node.hostname == h3"];
    assert!(expected.iter().all(|phrase| unclear.stderr.contains(phrase)), "{unclear:?}");
    assert_eq!(starts(cluster), "blue\ngreen\nblue\n", "nothing was changed");
    cluster.exec("h1", &["rm", "-r", FOLDER]).success();
}

/// What the service wrote into its folder.
fn starts(cluster: &Cluster) -> String {
    cluster.exec("h3", &["cat", &format!("{FOLDER}/starts")]).stdout
}

fn check_renamed_volume(cluster: &Cluster) {
    let folder = cluster.up("h1", "diary", &diary("db"), &[]);
    let host = cluster.host_of("diary");
    cluster.compose("diary", &diary("data"));
    let message = format!(
        "note: `diary_data` replaces `diary_db` and starts empty; the data of `diary_db` stays on \
         `{host}`\n  hint: to keep using its data, set `name: diary_db` for the volume `data`\n"
    );
    cluster.muster_in("h2", &folder, &["up"]).assert_exit(1, "but would get `diary_data`");
    for command in [&["plan"][..], &["up", "--yes"]] {
        let output = cluster.muster_in("h2", &folder, command);
        assert!(output.stderr.contains(&message), "{output:?}");
    }
    cluster.muster("h1", &["down", "-p", "diary"]).success();
}

fn check_shared_files_colocate(cluster: &Cluster) {
    let folder = cluster.compose("shop", SHOP);
    std::fs::write(folder.join("httpd.conf"), "H:/static\n").expect("the folder is ours");
    // In the lab's folder, every host would have the project.
    let on = |host: &str, line: &str| {
        let copy = "mkdir -p /var/lib/shop && cp * /var/lib/shop && cd /var/lib/shop";
        cluster.shell(host, &folder, &format!("{copy} && {line}"))
    };
    on("h2", "MUSTER up").success();
    let hosts = ["app", "worker", "proxy"].map(|service| cluster.host_of(service));
    assert!(hosts.iter().all(|host| *host == hosts[0]), "{hosts:?}");
    wait_for("the proxy serves the file of the app", SHORT_TIMEOUT, || {
        cluster.page("h1", 8080).is_some_and(|page| page == "hello\n")
    });
    // A copy of the project on another host is the same project.
    let again = on("h3", "MUSTER plan");
    assert_eq!(again.code, 0, "nothing is to change: {again:?}");
    cluster.muster("h1", &["down", "-p", "shop"]).success();
}

fn check_network_volume_is_unpinned(cluster: &Cluster) {
    let nfs = "driver: local, driver_opts: { type: nfs, o: 'addr=10.0.0.5,rw', device: ':/media' }";
    let folder = cluster.compose("media", &media(nfs));
    let plan = cluster.muster_in("h1", &folder, &["plan", "--json"]);
    let plan: PlanPreview = serde_json::from_str(&plan.stdout).expect("it is a plan");
    let replicas = plan.changes.iter().filter(|change| change.subject.starts_with("media/"));
    let hosts: BTreeSet<&str> = replicas.map(|change| change.host.as_str()).collect();
    assert_eq!(hosts, HOSTS.into(), "{plan:?}");

    // The lab's kernel may lack NFS, so the running service mounts through a plugin.
    let server = cluster.folder("server");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/cluster/support/nas.py");
    let socket = "/run/docker/plugins/nfs.sock";
    for host in HOSTS {
        let [script, server] = [&script, &server].map(|path| path.to_str().expect("it is plain"));
        cluster.spawn_in(host, "nas", &folder, &["python3", script, socket, server]);
        wait_for("the plugin answers", SHORT_TIMEOUT, || {
            cluster.exec(host, &["test", "-S", socket]).code == 0
        });
    }
    cluster.compose("media", &media("driver: nfs"));
    cluster.muster_in("h1", &folder, &["up"]).success();
    assert_eq!(cluster.spread(&HOSTS, "media").len(), 3);
    let n_starts = || {
        let text = std::fs::read_to_string(server.join("media_media/starts"));
        text.unwrap_or_default().lines().count()
    };
    assert_eq!(n_starts(), 3, "all write into one file");
    cluster.muster("h2", &["host", "drain", "h1"]).success();
    assert_eq!(cluster.spread(&HOSTS[1..], "media").values().sum::<usize>(), 3);
    assert_eq!(n_starts(), 4, "one moved");
    cluster.muster("h2", &["host", "activate", "h1"]).success();
    cluster.muster("h1", &["down", "-p", "media"]).success();
}

fn check_shared_mount_failover(cluster: &Cluster) {
    const SHARE: &str = "/var/lib/muster/share";
    let server = cluster.folder("files");
    let mount = |host: &str| {
        let server = server.to_str().expect("it is plain");
        // The lab's kernel may lack NFS, but FUSE can report any file system type.
        let line = format!("mkdir -p {SHARE} && bindfs -o subtype=sshfs {server} {SHARE}");
        cluster.exec(host, &["sh", "-c", &line]).success();
    };
    mount("h1");
    mount("h2");
    let text = notes("one").replace(FOLDER, SHARE).replace("notes", "files");
    // Otherwise, the service is a single writer, which takes a minute to fail over.
    let text = text + "    deploy: {update_config: {order: start-first}}\n";
    cluster.up("h1", "files", &text, &[]);
    let first = cluster.host_of("files");
    let other = if first == "h1" { "h2" } else { "h1" };
    cluster.control(&["kill", &first]);
    wait_for("it runs on the other host that mounts the path", LONG_TIMEOUT, || {
        cluster.spread(&[other], "files").len() == 1
    });
    let starts = std::fs::read_to_string(server.join("starts")).expect("it has written it");
    assert_eq!(starts, "one\none\n", "with the same files");
    cluster.muster(other, &["down", "-p", "files"]).success();
    cluster.boot(&first);
    cluster.await_alive(other, 3);
}

/// Goes on with what [`check_update_stays_with_folder`] left.
fn check_data_on_dead_host(cluster: &Cluster) {
    cluster.control(&["kill", "h3"]);
    cluster.up("h1", "notes", &notes("red"), &["--detach"]);
    cluster.await_alive("h1", 2);
    let expected = format!("`{FOLDER}` is on `h3`, which is not responding");
    wait_for("it is said where the data is", LONG_TIMEOUT, || {
        let replicas = cluster.ps("h1", "notes").map(|app| app.replicas).unwrap_or_default();
        replicas.into_iter().any(|replica| replica.reason.as_ref() == Some(&expected))
    });
    let album = cluster.compose("album", &PHOTOS.replace("family-photos", "holidays"));
    let missing = cluster.muster_in("h1", &album, &["plan"]);
    missing.assert_exit(1, "`h3` did not respond and may have it");
    // Services that can start do so, and the output says what is unknown.
    let diary = cluster.compose("journal", &diary("db"));
    let output = cluster.muster_in("h1", &diary, &["up"]);
    let message =
        "`journal_db` is not on any host that responded, and starts empty; `h3` did not respond";
    output.assert_exit(0, message);
    assert_eq!(cluster.spread(&["h1", "h2"], "notes").len(), 0);

    // The host is back with its data.
    cluster.boot("h3");
    wait_for("the new version runs with the data", LONG_TIMEOUT, || {
        let starts = starts(cluster);
        starts.starts_with("blue\ngreen\nblue\n") && starts.ends_with("red\n")
    });
    wait_for("it runs there alone", SHORT_TIMEOUT, || cluster.spread(&HOSTS, "notes").len() == 1);
}

#[test]
fn anonymous_volumes_outlive_their_container() {
    let cluster = Cluster::with_images(2, &["busybox:1"]);
    let folder = cluster.folder("diary");
    let write = |name: &str, text: &str| {
        std::fs::write(folder.join(name), text).expect("the folder is ours");
    };
    write("Dockerfile", "FROM busybox:1\nVOLUME /own\n");
    cluster.exec_in("h1", &folder, &["docker", "build", "-q", "-t", "diary:1", "."]).success();
    let volumes = |host: &str| -> Vec<String> {
        cluster.docker(host, &["volume", "ls", "-q"]).lines().map(str::to_owned).collect()
    };
    let is_set_aside = |name: &String| name.contains(".old-");
    let pages = |expected: &str| {
        let [there, other] = cluster.host_and_other("diary");
        let container = &cluster.containers(&there, "diary")[0];
        for path in ["/own/pages", "/data/pages"] {
            let text = cluster.docker(&there, &["exec", container, "cat", path]);
            assert_eq!(text.replace('\n', " "), expected, "{path}");
        }
        assert!(volumes(&other).iter().all(is_set_aside), "{:?}", volumes(&other));
    };
    let muster = |arguments: &[&str]| cluster.muster_in("h1", &folder, arguments).success();
    for (page, expected) in [("one", "one"), ("two", "one two")] {
        write("compose.yaml", &DIARY.replace("PAGE", page));
        muster(&["up", "--wait"]);
        pages(expected);
    }
    muster(&["up", "--wait", "--force-recreate"]);
    pages("one two two");
    let drain = ["host", "drain", "--dry-run", &cluster.host_of("diary")];
    let warning = cluster.muster("h1", &drain).stderr;
    assert!(warning.contains("loses the data in its anonymous volumes"), "{warning}");
    muster(&["rm", "-fs"]);
    muster(&["up"]);
    pages("two");
    muster(&["down"]);
    wait_for("`rm` and `down` have each set both volumes aside", SHORT_TIMEOUT, || {
        let left: Vec<String> = HOSTS[..2].iter().flat_map(|host| volumes(host)).collect();
        left.len() == 4 && left.iter().all(is_set_aside)
    });
}

#[test]
fn volume_listing_handles_concurrent_requests_and_a_failing_host() {
    let cluster = Cluster::form(2);
    cluster.docker("h2", &["volume", "create", "photos"]);
    let list = || cluster.muster("h1", &["volume", "ls"]);
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                let output = list();
                assert!(output.code == 0 && output.stdout.contains("photos"), "{output:?}");
            });
        }
    });

    // The request is sent before h2 is considered dead, and must not wait for its timeout.
    cluster.control(&["stop", "h2", "agent", "TERM"]);
    list().assert_exit(0, "no response from `h2`: it is considered dead");
}
