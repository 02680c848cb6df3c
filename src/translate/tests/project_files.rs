//! Which files of the project folder become part of the revision.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use data_encoding::BASE64;
use muster_model::FileSpec;
use tempfile::TempDir;

use super::*;

/// Creates a project folder with `conf/site.conf`, `conf/more/a.conf`, `start.sh`, `empty` and `private`.
fn folder() -> TempDir {
    let folder = tempfile::tempdir().unwrap();
    let at = |name: &str| folder.path().join(name);
    fs::create_dir_all(at("conf/more")).unwrap();
    for (name, content, mode) in [
        ("conf/site.conf", "listen 80;", 0o644),
        ("conf/more/a.conf", "a", 0o600),
        ("start.sh", "#!/bin/sh\n", 0o755),
        ("empty", "", 0o644),
        ("private", "{}", 0o600),
        ("binary", "SQLite\0", 0o644),
    ] {
        fs::write(at(name), content).unwrap();
        fs::set_permissions(at(name), Permissions::from_mode(mode)).unwrap();
    }
    folder
}

/// Translates a project with the services `web` and `db`, and their bind mounts from the project folder
/// (`source:target[:ro]`).
fn with_mounts(folder: &Path, web: &[&str], db: &[&str], remote: bool) -> Translation {
    let volumes = |lines: &[&str]| -> Value {
        let volume = |line: &&str| {
            let mut parts = line.split(':');
            let source = folder.join(parts.next().unwrap_or_default());
            let target = parts.next().unwrap_or_default();
            json!({"type": "bind", "source": source, "target": target, "read_only": parts.next() == Some("ro")})
        };
        lines.iter().map(volume).collect()
    };
    let mut project = project(json!({"name": "app", "services": {
        "web": {"image": "nginx:1", "volumes": volumes(web)},
        "db": {"image": "postgres:15", "volumes": volumes(db)},
    }}));
    folder.clone_into(&mut project.working_dir);
    translate(&project, &Context { remote, ..context() })
}

fn files(translation: &Translation) -> &[FileSpec] {
    &translation.revision.deployments[&ServiceName::new("web")].container.files
}

/// Returns the paths in the container of the files that become part of the revision.
fn targets(translation: &Translation) -> Vec<&str> {
    files(translation).iter().map(|file| file.target.as_str()).collect()
}

#[test]
fn read_only_mounts_are_embedded_in_the_revision() {
    let folder = folder();
    let web = ["conf:/etc/nginx/conf.d:ro", "conf/site.conf:/site.conf:ro"];
    let translation = with_mounts(folder.path(), &web, &[], false);
    let found = files(&translation).iter().map(|file| {
        let content = BASE64.decode(file.content.as_bytes()).unwrap();
        let mount = file.mount.as_deref().unwrap_or_default();
        (file.target.as_str(), mount, String::from_utf8(content).unwrap(), file.mode)
    });
    let expected = [
        ("/etc/nginx/conf.d/more/a.conf", "/etc/nginx/conf.d", "a".to_owned(), 0o600),
        ("/etc/nginx/conf.d/site.conf", "/etc/nginx/conf.d", "listen 80;".to_owned(), 0o644),
        ("/site.conf", "/site.conf", "listen 80;".to_owned(), 0o644),
    ];
    assert_eq!(found.collect::<Vec<_>>(), expected);
    assert!(files(&translation).iter().all(|file| file.secret), "viewers cannot read them");
    let web = deployment_of(&translation, "web");
    assert!(!web.has_binds(), "it can run on any host");
    let note = &translation.notes[0];
    assert_eq!(note.reason, "edits of `./conf` arrive with the next `up`, in a new container");
    assert!(translation.notes.iter().all(|note| note.verdict == Verdict::Done));
}

#[test]
fn data_stays_on_its_host() {
    let folder = folder();
    let path = folder.path();
    fs::create_dir(path.join("none")).unwrap();
    fs::create_dir(path.join("linked")).unwrap();
    symlink("/etc/hostname", path.join("linked/name")).unwrap();
    fs::create_dir(path.join("large")).unwrap();
    for name in ["a", "b", "c", "d", "e"] {
        fs::write(path.join("large").join(name), vec![b'x'; 1 << 20]).unwrap();
    }
    for (web, db) in [
        ("conf:/data", ""),
        ("conf:/data:ro", "conf:/data"),
        ("conf/site.conf:/data:ro", "conf:/data"),
        ("conf:/data:ro", "conf/site.conf:/data"),
        ("conf/site.conf:/site.conf", ""),
        (":/code:ro", ""),
        ("../other:/data:ro", ""),
        ("missing:/data:ro", ""),
        ("none:/data:ro", ""),
        ("linked:/data:ro", ""),
        ("large:/data:ro", ""),
    ] {
        let db: Vec<&str> = Some(db).filter(|db| !db.is_empty()).into_iter().collect();
        let translation = with_mounts(path, &[web], &db, false);
        assert_eq!(targets(&translation), [""; 0], "{web} {db:?}");
        assert!(deployment_of(&translation, "web").has_binds(), "{web}");
    }
}

#[test]
fn scripts_are_embedded_read_only() {
    let folder = folder();
    let web = ["start.sh:/start.sh", "conf:/docker-entrypoint-initdb.d"];
    let translation = with_mounts(folder.path(), &web, &[], false);
    let scripts = "/docker-entrypoint-initdb.d";
    let expected =
        ["/start.sh".to_owned(), format!("{scripts}/more/a.conf"), format!("{scripts}/site.conf")];
    assert_eq!(targets(&translation), expected);
    let note = &translation.notes[0];
    assert_eq!(note.reason, "`./start.sh` is part of the app, and is mounted read-only");
}

#[test]
fn config_files_from_a_remote_client_are_embedded() {
    let folder = folder();
    let web = ["conf/site.conf:/site.conf", "empty:/empty", "private:/private", "binary:/binary"];
    let translation = with_mounts(folder.path(), &web, &[], true);
    assert_eq!(targets(&translation), ["/site.conf"]);
    let file = &files(&translation)[0];
    assert_eq!((file.uid, file.gid, file.mode), (0, 0, 0o644), "accounts differ");
}

#[test]
fn step_inherits_the_files_of_its_service() {
    let folder = folder();
    let bind = |source: &str, target: &str| {
        let source = folder.path().join(source);
        json!({"type": "bind", "source": source, "target": target, "read_only": true})
    };
    let mut project = web(json!({
        "networks": {"default": null},
        "volumes": [bind("conf", "/conf"), bind("start.sh", "/start.sh")],
        "pre_start": [{"image": "tool", "networks": {"default": null},
                       "volumes": [bind("conf/site.conf", "/start.sh")]}],
    }));
    folder.path().clone_into(&mut project.working_dir);
    let translation = translate(&project, &context());
    let web = deployment_of(&translation, "web");
    let step = &web.container.hooks.pre_start[0].container;
    let found = step.files.iter().map(|file| (file.target.as_str(), file.content.len()));
    let site = BASE64.encode(b"listen 80;").len();
    let expected = [("/start.sh", site), ("/conf/more/a.conf", 4), ("/conf/site.conf", site)];
    assert_eq!(found.collect::<Vec<_>>(), expected);
}

#[test]
fn writable_folder_on_a_remote_client_becomes_a_volume() {
    let folder = folder();
    let web = ["conf:/data", "new:/new", "/nowhere:/x", "conf/site.conf:/site.conf:ro", "/etc:/e"];
    let translation = with_mounts(folder.path(), &web, &["conf:/conf:ro"], true);
    assert_eq!(translation.refusals, []);
    let shown = |folder: &Folder| (folder.path.clone(), folder.volume.clone());
    let path = |name: &str| folder.path().join(name).to_string_lossy().into_owned();
    let folders: Vec<_> = translation.folders.iter().map(shown).collect();
    let [(first, data), (second, new)] = &folders[..] else { panic!("{folders:?}") };
    assert_eq!([first, second], [&path("conf"), &path("new")]);
    assert!(data.starts_with("conf-") && new.starts_with("new-"), "{data} {new}");
    assert_eq!(translation.revision.volumes[data].name, format!("app_{data}"));
    let mounted = |service: &str| -> Vec<String> {
        let service = &translation.revision.deployments[&ServiceName::new(service)];
        service.volumes().into_iter().map(str::to_owned).collect()
    };
    assert_eq!(mounted("web"), [data.as_str(), new.as_str()]);
    assert_eq!(mounted("db"), [data.as_str()], "both see the same files");
    assert_eq!(targets(&translation), ["/site.conf"]);
    // Hosts may have the other paths.
    assert!(deployment_of(&translation, "web").has_binds());
    let again = with_mounts(folder.path(), &web, &[], true);
    assert_eq!(again.folders[0].volume, *data);
    assert!(with_mounts(folder.path(), &web, &[], false).folders.is_empty());
}

#[test]
fn untransferable_remote_mount_is_refused_with_a_remedy() {
    let folder = folder();
    fs::write(folder.path().join("conf/app.db"), "SQLite").unwrap();
    for (web, expected) in [
        (&["empty:/empty"][..], "no host has the file `./empty`"),
        (&["conf:/a", "conf/app.db:/b:ro"], "`./conf/app.db` is data in a folder"),
        (&["conf:/a", "conf/more:/b"], "`./conf/more` overlaps with"),
    ] {
        let refusals = with_mounts(folder.path(), web, &[], true).refusals;
        assert!(refusals[0].reason.starts_with(expected), "{refusals:?}");
        assert!(refusals[0].path == "services.web.volumes" && refusals[0].remedy.is_some());
    }
}
