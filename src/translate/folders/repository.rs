//! What is special about folders in a Git checkout: other apps may have them too, and no user owns them.

use std::collections::BTreeMap;
use std::path::Path;

use super::checkout::{Checkout, Data, RepositoryFolder, committed_files, shown_from};
use crate::files::project_files::{ProjectFiles, source};
use crate::verdict::{Notes, Verdict};
use muster_compose::project::{Project, VolumeMount};
use muster_model::{clean_path, is_within, relative_to};

/// Details of a [`super::Folder`] from Git.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GitFolder {
    /// The folder's path from the top of the repository.
    pub place: String,
    /// What the cluster stores about the folder, without the hashes.
    pub record: RepositoryFolder,
    /// User and group of a service that writes to it, unless that is root.
    pub owner: Option<(u32, u32)>,
    /// Files in the folder that are also mounted on their own in the same place, and so arrive with each commit.
    pub shipped: Vec<String>,
}

/// The mounts of a project in a checkout.
pub(super) struct Repository<'a> {
    pub(super) checkout: &'a Checkout,
    project: &'a Project,
    home: &'a str,
    pub(super) data: BTreeMap<String, Data>,
}

impl<'a> Repository<'a> {
    pub(super) fn new(checkout: &'a Checkout, project: &'a Project, home: &'a str) -> Self {
        Self { checkout, project, home, data: checkout.assign(project, home) }
    }

    /// Returns true for a folder without content that other apps may write to, even if this one only reads it.
    pub(super) fn awaits_data(&self, path: &str) -> bool {
        let is_shared = !is_within(path, self.home)
            || self.checkout.others(&self.project.name).any(|(_, at, it)| at == path && !it.is_own);
        is_shared && Path::new(path).is_dir() && committed_files(path.as_ref()).next().is_none()
    }

    /// Returns true for a read-only mount of what seems to be a file above the repository.
    pub(super) fn is_missing_file(&self, mount: &VolumeMount, path: &str) -> bool {
        let has_extension = |path: &str| Path::new(path).extension().is_some_and(|it| it != "d");
        let is_above = !is_within(path, &self.checkout.root);
        is_above && mount.read_only && has_extension(path) && has_extension(&mount.target)
    }

    /// Says which apps get the same data at a path, and which do not. `volume` is `None` for files of the commit.
    pub(super) fn note_sharing(
        &self,
        key: &str,
        path: &str,
        volume: Option<&str>,
        notes: &mut Notes,
    ) {
        let (shown, is_own) = (shown_from(self.home, path), is_within(path, self.home));
        let mut add = |verdict, reason: String, remedy: &str| {
            notes.add(key.to_owned(), verdict, reason, remedy);
        };
        for (app, at, theirs) in self.checkout.others(&self.project.name) {
            let are_instances = is_own && theirs.is_own;
            let is_nested = at != path && (is_within(&at, path) || is_within(path, &at));
            match volume {
                Some(name) if at == path && theirs.volume == name => {
                    let reason =
                        format!("`{shown}` is a volume that app `{app}` mounts too, on one host");
                    add(Verdict::Approximated, reason, "");
                }
                Some(_) if at == path && are_instances => {
                    let reason = format!("app `{app}` has the same folder, but its own `{shown}`");
                    add(Verdict::Approximated, reason, "");
                }
                Some(name) if at == path => {
                    let reason = format!(
                        "`{shown}` is not shared with app `{app}`; to give up this app's data for \
                         theirs, run `muster down`, `muster volume rm {name}` and `muster git sync`"
                    );
                    add(Verdict::Approximated, reason, "");
                }
                Some(name) if is_nested && !are_instances => {
                    let other = shown_from(self.home, &at);
                    let reason = format!(
                        "`{shown}` overlaps with `{other}` of app `{app}`, but each is a volume of its own"
                    );
                    let is_new = !self.checkout.has_volume(name);
                    let verdict = if is_new { Verdict::Refused } else { Verdict::Approximated };
                    add(
                        verdict,
                        reason,
                        "mount the same folder in both apps, or use absolute paths",
                    );
                }
                None if at == path && !are_instances => {
                    let reason = format!(
                        "`{shown}` has the files of the commit, without what app `{app}` writes"
                    );
                    add(Verdict::Approximated, reason, "to share that, remove `:ro`");
                }
                Some(_) | None => {}
            }
        }
    }

    /// Returns true if each service that mounts a folder also mounts `inner` over its place there.
    fn is_covered(&self, folder: &str, inner: &str) -> bool {
        let rest = relative_to(inner, folder).unwrap_or_default();
        self.project.services.values().all(|service| {
            let targets = |path| {
                let mounts =
                    service.volumes.iter().filter(move |it| source(it).as_deref() == Some(path));
                mounts.map(|mount| clean_path(&mount.target))
            };
            targets(folder)
                .all(|outer| targets(inner).any(|it| relative_to(&it, &outer) == Some(rest)))
        })
    }

    /// Describes the folder at a path, which becomes this volume.
    pub(super) fn folder(
        &self,
        path: &str,
        volume: &str,
        files: &mut ProjectFiles,
        notes: &mut Notes,
    ) -> GitFolder {
        let (mut owner, mut shipped, shown) = (None, Vec::new(), shown_from(self.home, path));
        for (name, service) in &self.project.services {
            for mount in &service.volumes {
                let Some(at) = source(mount).filter(|at| is_within(at, path)) else { continue };
                if at != path {
                    let is_shipped = files.size_of(mount).is_some() && self.is_covered(path, &at);
                    shipped.extend(is_shipped.then_some(at));
                    continue;
                }
                let user = service.user.as_deref().unwrap_or_default();
                let (uid, gid) = user.split_once(':').unwrap_or((user, user));
                match uid.parse::<u32>() {
                    _ if mount.read_only || ["", "0", "root"].contains(&uid) => {}
                    Ok(uid) => _ = owner.get_or_insert((uid, gid.parse().unwrap_or(uid))),
                    Err(_) if self.checkout.has_volume(volume) => {}
                    Err(_) => {
                        let reason = format!(
                            "`{shown}` belongs to root; if `{uid}` has to write to it, run `muster run \
                             --rm -u root --entrypoint chown {name} -R {user} {}`",
                            mount.target
                        );
                        notes.add(
                            format!("services.{name}.volumes"),
                            Verdict::Approximated,
                            reason,
                            "",
                        );
                    }
                }
            }
        }
        let (volume, is_own) = (volume.to_owned(), is_within(path, self.home));
        let record = RepositoryFolder { volume, is_own, ..RepositoryFolder::default() };
        GitFolder { place: self.checkout.place(path), record, owner, shipped }
    }
}
