//! Files that SOPS has encrypted. A service gets their plaintext, or the user is told that it does not.

use std::collections::{BTreeSet, VecDeque};
use std::fs;
use std::path::{Path, PathBuf};

use super::ciphertext::{KEY, decrypts, is_encrypted};
use super::project_files::{ProjectFiles, containers, source};
use crate::scope::Scope;
use crate::verdict::{Notes, Verdict};
use muster_compose::inputs::key;
use muster_compose::project::Project;
use muster_compose::secrets::has_ciphertext;
use muster_model::{is_system_path, is_within};

/// Maximum number of entries of a mounted folder that are searched, from the top. The folder may hold a photo library.
const SEARCHED_MAX: usize = 500;

/// Returns the plaintext of a file of a service, or `None` if the service gets the file unchanged. If decryption fails,
/// refuses the key `setting`.
pub(crate) fn decrypt(
    scope: &mut Scope<'_>,
    setting: &str,
    path: &Path,
    content: &[u8],
) -> Option<Vec<u8>> {
    if !decrypts(scope.service) || !has_ciphertext(content) {
        return None;
    }
    let cached = scope.project_files.plaintexts.entry(path.to_owned());
    let plain = cached.or_insert_with(|| scope.project.decrypter.decrypt(path, content)).clone();
    plain.unwrap_or_else(|locked| {
        let shown = scope.relative_path(&key(path));
        let remedy =
            format!("{}; if the service decrypts the file itself, set `{KEY}: false`", locked.hint);
        scope.refused(setting, format!("cannot decrypt `{shown}`: {}", locked.reason), &remedy);
        None
    })
}

/// Warns about encrypted files in mounts that are not part of the revision.
pub(crate) fn add_notes(
    project: &Project,
    checkout: Option<&str>,
    files: &mut ProjectFiles,
    notes: &mut Notes,
) {
    let home = key(&project.working_dir);
    let mut seen = BTreeSet::new();
    for (name, service) in
        project.services.iter().filter(|(_, it)| !project.is_sealed && decrypts(it))
    {
        for mount in &service.volumes {
            let path =
                source(mount).filter(|path| !is_system_path(path) && seen.insert(path.clone()));
            let Some(path) = path.filter(|_| files.size_of(mount).is_none()) else { continue };
            let is_searched =
                is_within(&path, checkout.unwrap_or(&home)) || Path::new(&path).is_file();
            let found = is_searched.then(|| find_encrypted(project, path.into())).flatten();
            let Some(found) = found else { continue };
            let shown = found.strip_prefix(checkout.unwrap_or(&home)).unwrap_or(&found).display();
            let reason = format!(
                "`{shown}` is mounted as ciphertext, because the mount is not part of the app"
            );
            let remedy = format!("list the file under `secrets`, or set `{KEY}: false`");
            notes.add(format!("services.{name}.volumes"), Verdict::Ignored, reason, &remedy);
        }
    }
}

/// Returns an encrypted file at or below a path, other than the project's env files.
fn find_encrypted(project: &Project, top: PathBuf) -> Option<PathBuf> {
    let (mut queue, mut n_left) = (VecDeque::from([top]), SEARCHED_MAX);
    while let Some(path) = queue.pop_front() {
        let Ok(metadata) = fs::symlink_metadata(&path) else { continue };
        if metadata.is_dir() {
            let entries = fs::read_dir(&path).into_iter().flatten().flatten().take(n_left);
            let paths = Vec::from_iter(entries.map(|entry| entry.path()));
            n_left -= paths.len();
            queue.extend(paths);
        } else if is_encrypted(&path) && !project.inputs.files.contains_key(&key(&path)) {
            return Some(path);
        }
    }
    None
}

/// Returns a file that a service of the project expects to get decrypted.
pub fn encrypted_file(project: &Project) -> Option<PathBuf> {
    containers(project).filter(decrypts).find_map(|service| {
        let configs = service.configs.iter().filter_map(|it| project.configs.get(&it.source));
        let secrets = service.secrets.iter().filter_map(|it| project.secrets.get(&it.source));
        let named = configs
            .chain(secrets)
            .filter_map(|it| Some(project.working_dir.join(it.file.as_ref()?)));
        let mounted = service.volumes.iter().filter_map(source).map(PathBuf::from);
        let mounted = mounted.filter(|path| path.starts_with(&project.working_dir));
        let is_named =
            |path: &PathBuf| super::contents::read(path).is_ok_and(|it| has_ciphertext(&it));
        named
            .into_iter()
            .find(is_named)
            .or_else(|| mounted.into_iter().find_map(|it| find_encrypted(project, it)))
    })
}
