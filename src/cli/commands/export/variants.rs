//! Loads the project of an export with other files and profiles, for overlays and switches.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::args::ProjectArgs;
use crate::deploy::load;
use muster_compose::{Loaded, Skip};

/// Returns the project without its override files, if that is possible, and the overlays: one with
/// all files, and one for each disabled profile.
pub(crate) fn load(args: &ProjectArgs, loaded: &Loaded) -> (Option<Loaded>, Vec<(String, Loaded)>) {
    let mut variants = Vec::new();
    let mut base = None;
    let files = if args.files.is_empty() { default_files(loaded) } else { args.files.clone() };
    if let [first, .., last] = files.as_slice() {
        let only = with_project(args, loaded, |args| args.files = vec![first.clone()]);
        base = load::load(&only, &[], None).ok();
        if base.is_some() {
            variants.push((overlay_name(first, last), loaded.clone()));
        }
    }
    let base_args = match (&base, files.first()) {
        (Some(_), Some(first)) => {
            with_project(args, loaded, |args| args.files = vec![first.clone()])
        }
        (_, _) => args.clone(),
    };
    let of_base = base.as_ref().unwrap_or(loaded);
    let active = active_profiles(loaded);
    for profile in inactive_profiles(of_base) {
        let args = with_project(&base_args, loaded, |args| {
            args.rest.profiles = active.iter().cloned().chain([profile.clone()]).collect();
        });
        // Skip a profile that contradicts the others, because it could not run with them.
        if let Ok(loaded) = load::load(&args, &[], None) {
            variants.push((profile, loaded));
        }
    }
    (base, variants)
}

/// Returns the project with all profiles. `None` if they contradict each other, or there are none.
pub(crate) fn with_all_profiles(args: &ProjectArgs, loaded: &Loaded) -> Option<Loaded> {
    if inactive_profiles(loaded).is_empty() {
        return None;
    }
    let all = with_project(args, loaded, |args| args.rest.profiles = vec!["*".to_owned()]);
    load::load(&all, &[], None).ok()
}

/// Returns the files without interpolation.
pub(crate) fn uninterpolated(args: &ProjectArgs) -> Option<serde_json::Value> {
    load::try_load_raw(Skip::default(), args).map(|loaded| loaded.value)
}

/// Returns the enabled profiles.
pub(crate) fn active_profiles(loaded: &Loaded) -> Vec<String> {
    let services = loaded.project.services.values();
    let all: BTreeSet<&String> = services.flat_map(|service| &service.profiles).collect();
    all.into_iter().cloned().collect()
}

/// Returns the disabled profiles.
fn inactive_profiles(loaded: &Loaded) -> Vec<String> {
    let disabled = loaded.project.disabled_services.values();
    let all: BTreeSet<&String> = disabled.flat_map(|service| &service.profiles).collect();
    all.into_iter().cloned().collect()
}

/// Sets the current name and folder of the project in the arguments.
fn with_project(
    args: &ProjectArgs,
    loaded: &Loaded,
    change: impl FnOnce(&mut ProjectArgs),
) -> ProjectArgs {
    let mut args = args.clone();
    args.rest.project_name = Some(loaded.project.name.clone());
    args.rest.project_directory = Some(loaded.project.working_dir.clone());
    change(&mut args);
    args
}

/// Returns the files that were found by their default names: the first one, and its override file.
fn default_files(loaded: &Loaded) -> Vec<PathBuf> {
    let files = &loaded.project.compose_files;
    let is_override = |path: &&PathBuf| {
        let name = path.file_name().map(|name| name.to_string_lossy().into_owned());
        name.is_some_and(|name| name.contains(".override."))
    };
    let first = files.first().cloned();
    first.into_iter().chain(files.iter().skip(1).find(is_override).cloned()).collect()
}

/// Returns `prod` for `compose.prod.yaml`.
fn overlay_name(first: &Path, last: &Path) -> String {
    let stem = |path: &Path| path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
    let (first, last) = (stem(first).unwrap_or_default(), stem(last).unwrap_or_default());
    let rest = last.strip_prefix(&format!("{first}.")).or(last.strip_prefix(&format!("{first}-")));
    rest.or(last.rsplit('.').next()).unwrap_or(&last).to_owned()
}

#[cfg(test)]
mod tests {
    use super::overlay_name;
    use std::path::Path;

    #[test]
    fn overlays_are_named_after_their_files() {
        let cases = [
            ("compose.yaml", "compose.prod.yaml", "prod"),
            ("docker-compose.yml", "docker-compose.override.yml", "override"),
            ("docker-compose.yml", "docker-compose-dev.yml", "dev"),
            ("compose.yaml", "production.yaml", "production"),
        ];
        for (first, last, expected) in cases {
            assert_eq!(overlay_name(Path::new(first), Path::new(last)), expected);
        }
    }
}
