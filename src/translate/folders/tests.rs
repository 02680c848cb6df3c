//! Which volume a folder of a Git checkout becomes.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use crate::{Checkout, Context, RepositoryFolders, Translation, translate_checkout};
use muster_compose::LoadOptions;
use muster_model::{AppName, FOLDER_LABEL, HostId, MountSource, Revision, WallSeconds, folder_key};

/// A repository whose apps are in `apps`, and what has been deployed of it.
struct Repository {
    top: tempfile::TempDir,
    id: Option<String>,
    known: BTreeMap<AppName, RepositoryFolders>,
    revisions: BTreeMap<String, Revision>,
}

impl Repository {
    fn new() -> Self {
        let (top, id) = (tempfile::tempdir().unwrap(), Some("1234".to_owned()));
        Self { top, id, known: BTreeMap::new(), revisions: BTreeMap::new() }
    }

    fn write(&self, path: &str, text: &str) -> PathBuf {
        let path = self.top.path().join("a/b/c/lab").join(path);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(&path, text).unwrap();
        path
    }

    /// `app` is a folder, or `FOLDER/NAME`.
    fn deploy(&mut self, app: &str, mounts: &str) -> Translation {
        let (folder, app) = app.split_once('/').unwrap_or((app, app));
        let text = format!("name: {app}\nservices: {{web: {{image: nginx, volumes: [{mounts}]}}}}");
        let file = self.write(&format!("apps/{folder}/compose.yaml"), &text);
        let working_directory = file.parent().unwrap().to_owned();
        let options = LoadOptions { working_directory, ..LoadOptions::default() };
        let project = muster_compose::load(&options).unwrap().project;
        let top = self.top.path();
        let mut checkout = Checkout::new(&top.join("a/b/c/lab"), top, Some("/m/git".as_ref()));
        checkout.share(self.id.clone(), self.known.clone());
        self.revisions.get(app).inspect(|last| checkout.remember(last, |_| true));
        let (host, command) = (HostId::new("h1"), "up".to_owned());
        let context = Context { host, remote: false, command, at: WallSeconds(0) };
        let done = translate_checkout(&project, &context, &checkout);
        if done.refusals.is_empty() {
            let folders = done.folders.iter().filter_map(|folder| folder.git.clone());
            self.known.insert(app.into(), folders.map(|it| (it.place, it.record)).collect());
            self.revisions.insert(app.to_owned(), done.revision.clone());
        }
        done
    }

    /// Returns the volume or host path of each mount.
    fn data(&mut self, app: &str, mounts: &str) -> Vec<String> {
        let Translation { revision, refusals, .. } = self.deploy(app, mounts);
        assert_eq!(refusals, []);
        let data = |source: &MountSource| match source {
            MountSource::Volume { name, .. } => revision.volumes[name].name.clone(),
            MountSource::Bind { path, .. } => path.clone(),
            other => panic!("{other:?}"),
        };
        revision.deployments[&"web".into()].mounts().map(|mount| data(&mount.source)).collect()
    }
}

fn says(translation: &Translation, text: &str) -> bool {
    translation.notes.iter().chain(&translation.refusals).any(|note| note.reason.contains(text))
}

#[test]
fn apps_share_paths_outside_their_folder_even_above_the_repository() {
    let mut lab = Repository::new();
    lab.write("media/.gitkeep", "");
    let reader = lab.data("player", "../../media:/a:ro, ../../../files/db:/b, ./media:/c");
    let writer = lab.data("downloads", "../../media:/a, ../../../files/db:/b, ./media:/c");
    let shared = ["media", "../files/db"].map(|path| format!("git.1234_{}", folder_key(path)));
    assert_eq!((&reader[..2], &writer[..2]), (&shared[..], &shared[..]));
    assert_eq!(
        [&reader[2], &writer[2]],
        ["player", "downloads"].map(|it| format!("{it}_{}", folder_key("media"))).each_ref()
    );
    assert_eq!(lab.data("backup", "../player/media:/a:ro"), reader[2..]);
    assert_ne!(lab.data("player/staging", "./media:/c"), reader[2..], "instances stay apart");
    let other = lab.data("cleaner", "../later/data:/a");
    assert_eq!(lab.data("later", "./data:/a"), other);
}

#[test]
fn app_that_may_not_share_gets_volumes_with_its_own_name() {
    let mut lab = Repository { id: None, ..Repository::new() };
    let data = lab.data("shop", "../../media:/a, ../../../files:/b, ./media:/c");
    assert!(data.iter().all(|name| name.starts_with("shop_")), "{data:?}");
    assert!(data[0] != data[2], "{data:?}");
}

#[test]
fn app_keeps_its_volume_when_the_repository_or_its_folder_changes() {
    let mut lab = Repository::new();
    let before = lab.data("shop", "../../media:/a, ./data:/b");
    assert_eq!(lab.data("store/shop", "../../media:/a, ./data:/b"), before);
    (lab.id, lab.known) = (Some("5678".to_owned()), BTreeMap::new());
    assert_eq!(lab.data("store/shop", "../../media:/c, ./data:/d"), before);
}

#[test]
fn data_of_older_versions_stays_in_use() {
    let mut lab = Repository::new();
    // Older versions gave `../../media` the key of `./media`, and mounted the paths above the repository.
    let old = lab.data("shop", "./media:/a, /m/git/shop/files/db:/b, /m/data:/c");
    lab.known.clear();
    let mounts = "../../media:/a, ../../../files/db:/b, ../../../../../data:/c";
    assert_eq!(lab.data("shop", mounts), old);
    assert_eq!(
        lab.revisions["shop"].volumes[&folder_key("media")].labels[FOLDER_LABEL],
        "../../media"
    );
    let more = lab.data("shop", &format!("{mounts}, ./media:/d"));
    assert!(more[..3] == old && more[3] != old[0], "{more:?}");
    assert_eq!(lab.data("shop", &format!("{mounts}, ./media:/d")), more);
    assert_eq!(lab.data("new", "../../media:/a"), old[..1]);

    let own = lab.data("wiki", "./media:/a");
    lab.known.remove(&"wiki".into());
    assert!(says(&lab.deploy("wiki", "../../media:/a"), "is not shared with app `shop`"));
    assert_eq!(lab.data("wiki", "../../media:/a"), own);
}

#[test]
fn another_path_is_other_data() {
    let mut lab = Repository::new();
    let own = lab.data("shop", "./media:/a, /srv/files:/b");
    let other = lab.data("shop", "../../media:/a, ../../../files:/b");
    assert!(own[0] != other[0] && own[1] != other[1], "{other:?}");
}

#[test]
fn what_cannot_be_shared_is_refused_or_named() {
    let mut lab = Repository::new();
    lab.write("conf/site.conf", "v1");
    lab.data("shop", "../../media:/a, ../../conf:/b");
    let nested = lab.deploy("wiki", "../../media/tv:/a");
    assert!(
        !nested.refusals.is_empty() && says(&nested, "overlaps with `../../media` of app `shop`")
    );
    let file = lab.deploy("wiki", "../../../site.conf:/etc/site.conf:ro");
    assert!(!file.refusals.is_empty() && says(&file, "is not in the repository"));
    assert!(says(&lab.deploy("wiki", "../../conf:/b:ro"), "without what app `shop` writes"));
}

#[test]
fn mount_of_the_root_of_a_host_does_not_turn_files_into_data() {
    let mut lab = Repository::new();
    lab.write("apps/exporter/conf/rules", "a");
    assert_eq!(lab.data("exporter", "'/:/host:ro', './conf:/conf:ro'"), ["/"]);
}

#[test]
fn file_only_counts_as_delivered_if_it_hides_its_copy_in_the_volume() {
    for (target, n_shipped) in [("/conf/x", 1), ("/x", 0)] {
        let mut lab = Repository::new();
        lab.write("apps/wiki/conf/x", "a");
        let done = lab.deploy("wiki", &format!("'./conf:/conf', './conf/x:{target}:ro'"));
        assert_eq!(done.folders[0].git.as_ref().unwrap().shipped.len(), n_shipped, "{target}");
    }
}
