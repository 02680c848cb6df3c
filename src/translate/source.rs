//! Records what a project was loaded from, and loads it again from that record without access to any disk.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use data_encoding::BASE64;

use crate::files::contents::read_for;
use crate::files::project_files::{ProjectFiles, containers};
use crate::{Translation, limits};
use muster_compose::inputs::{SealedFiles, key, write_variables};
use muster_compose::project::Project;
use muster_compose::secrets::SecretSources;
use muster_compose::{Failed, LoadOptions, Loaded};
use muster_model::{AppName, AppSource, SourceFile, SourceKind, sha256_hex};
use muster_os::path::portable;

/// The variable that keeps an app on one host.
pub const HOST_VARIABLE: &str = "MUSTER_HOST";
/// Variables that affect a load although no file refers to them.
const SETTINGS: [&str; 6] = [
    "COMPOSE_DISABLE_ENV_FILE",
    "COMPOSE_ENV_FILES",
    "COMPOSE_FILE",
    "COMPOSE_PATH_SEPARATOR",
    "COMPOSE_PROFILES",
    HOST_VARIABLE,
];
/// Shorter values, such as `1g` or `yes`, may be in a service in another form.
const CREDENTIAL_LENGTH_MIN: usize = 8;
/// The name that a Compose file from standard input gets.
const STDIN_NAME: &str = "compose.stdin.yaml";

/// Returns the source of a project that was loaded with `options`. Data and build contexts are not part of it.
pub fn capture(
    options: &LoadOptions,
    project: &Project,
    translation: &Translation,
    remote: bool,
) -> AppSource {
    let (inputs, home) = (&project.inputs, options.environment.get("HOME"));
    let stdin = key(&project.working_dir.join(STDIN_NAME));
    let absolute = |path: &PathBuf| match (path.strip_prefix("~"), home) {
        _ if path.as_os_str() == "-" => stdin.clone(),
        (Ok(rest), Some(home)) => key(&Path::new(home).join(rest)),
        _ => key(&options.working_directory.join(path)),
    };
    let used = used_variables(project, translation);
    let mut variables = options.environment.clone();
    variables.retain(|name, _| {
        let is_used = used.contains(name) || inputs.indirect_variables.contains(name);
        is_used && !["HOME", "PWD", "COMPOSE_PROJECT_NAME"].contains(&name.as_str())
    });
    let mut source = AppSource {
        directory: key(&project.working_dir),
        working_directory: key(&options.working_directory),
        home: home.cloned(),
        remote,
        compose_files: options.files.iter().map(absolute).collect(),
        project_directory: options.project_directory.as_ref().map(absolute),
        env_files: options.env_files.iter().map(absolute).collect(),
        profiles: options.profiles.clone(),
        variables,
        files: loaded_files(project, &used),
        folders: translation.folders.iter().map(|folder| folder.path.clone()).collect(),
        built: translation.builds.iter().map(|build| build.service.clone()).collect(),
        ..AppSource::default()
    };
    if let Some(content) = &inputs.stdin {
        source.files.insert(stdin, file(SourceKind::Compose, content));
    }
    add_container_files(project, &mut source);
    add_decrypted_hashes(project, translation, &mut source);
    with_portable_paths(source)
}

/// Converts the paths of Windows, because hosts load the source again.
fn with_portable_paths(mut source: AppSource) -> AppSource {
    let folders = [&mut source.directory, &mut source.working_directory].into_iter();
    let folders = folders.chain(&mut source.home).chain(&mut source.project_directory);
    for path in folders.chain(&mut source.compose_files).chain(&mut source.env_files) {
        *path = portable(path);
    }
    for paths in [&mut source.mounts, &mut source.folders] {
        *paths = paths.iter().map(|path| portable(path)).collect();
    }
    source.files = source.files.into_iter().map(|(path, file)| (portable(&path), file)).collect();
    source
}

/// Returns a file with this content.
pub fn file(kind: SourceKind, content: &[u8]) -> SourceFile {
    SourceFile { kind, content: BASE64.encode(content), ..SourceFile::default() }
}

/// Returns the Compose files and env files.
fn loaded_files(project: &Project, used: &BTreeSet<String>) -> BTreeMap<String, SourceFile> {
    let inputs = &project.inputs;
    let compose_files: BTreeSet<String> = project.compose_files.iter().map(|it| key(it)).collect();
    let files = inputs.files.iter().map(|(path, content)| {
        let defined = inputs.definitions.get(path);
        let kind = match defined {
            _ if compose_files.contains(path) => SourceKind::Compose,
            Some(_) => SourceKind::Variables,
            None => SourceKind::Other,
        };
        // Many people share one env file between all their projects.
        let is_used = |name: &String| used.contains(name) || name == "COMPOSE_PROJECT_NAME";
        let shared = defined
            .filter(|all| !inputs.service_files.contains(path) && !all.keys().all(is_used))
            .map(|all| write_variables(all.iter().filter(|(name, _)| is_used(name))));
        (path.clone(), SourceFile { shared, ..file(kind, content) })
    });
    files.collect()
}

/// Adds configs, secrets, seccomp profiles and the mounted files that are part of the revision.
fn add_container_files(project: &Project, source: &mut AppSource) {
    let mut paths = BTreeSet::new();
    for container in containers(project) {
        paths.extend(limits::named_files(&container).filter_map(|(kind, name)| {
            let path = match kind {
                "configs" => project.configs.get(name)?.file.as_deref()?,
                "secrets" => project.secrets.get(name)?.file.as_deref()?,
                _ => name,
            };
            Some(project.working_dir.join(path))
        }));
    }
    for path in paths {
        // Names such as `unconfined` are not files.
        if let Ok(content) = read_for(project, &path) {
            let file = source.files.entry(key(&path)).or_default();
            (file.content, file.shared) = (BASE64.encode(&content), None);
        }
    }
    let mut mounted = ProjectFiles::new(project, source.remote, None);
    // Reads the files in the same order as the translation, which has reported any error.
    _ = limits::check_copies(project, &mut mounted);
    for (mount, entries) in mounted.into_read() {
        for entry in entries {
            let file = source.files.entry(key(&Path::new(&mount).join(entry.name))).or_default();
            (file.content, file.shared) = (entry.content, None);
            file.access = Some((entry.uid, entry.gid, entry.mode));
        }
        source.mounts.insert(mount);
    }
}

/// Links encrypted files to their content in the revision, so that the source loads again without the key.
fn add_decrypted_hashes(project: &Project, translation: &Translation, source: &mut AppSource) {
    for (path, file) in &mut source.files {
        let content = BASE64.decode(file.content.as_bytes()).unwrap_or_default();
        let plain = project.decrypter.decrypt(Path::new(path), &content).ok().flatten();
        let plain = plain.map(|plain| BASE64.encode(&plain));
        // The hash of an env file would confirm a guess of values that the cluster does not have.
        let plain =
            plain.filter(|plain| translation.revision.files().any(|it| it.content == *plain));
        file.decrypted = plain.map(|plain| sha256_hex(plain.as_bytes()));
    }
}

/// Returns the variables that the revision depends on. Variables that only reach builds or disabled services are left
/// out: they may be credentials that the cluster has no use for.
fn used_variables(project: &Project, translation: &Translation) -> BTreeSet<String> {
    let builds: Vec<_> = project.services.values().filter_map(|it| it.build.as_ref()).collect();
    let unused = serde_json::json!([builds, project.disabled_services]).to_string();
    let deployed = containers(project).map(|mut container| {
        container.build = None;
        container
    });
    let deployed: Vec<_> = deployed.collect();
    let Project { networks, volumes, configs, secrets, extensions, .. } = project;
    let settings = extensions.get(crate::extensions::update::KEY);
    let text =
        serde_json::json!([deployed, networks, volumes, configs, secrets, settings]).to_string();
    let mut used = project.inputs.variables.clone();
    used.retain(|name| {
        let value = serde_json::json!(project.environment.get(name)).to_string();
        let value = value.trim_matches('"');
        value.len() < CREDENTIAL_LENGTH_MIN || text.contains(value) || !unused.contains(value)
    });
    let deployments = translation.revision.all_deployments();
    for container in deployments.flat_map(|(_, deployment)| deployment.containers()) {
        let is_inherited = |(name, value): &(&String, &String)| {
            let mut scopes = project.inputs.definitions.values().chain([&project.environment]);
            scopes.any(|scope| scope.get(*name) == Some(*value))
        };
        used.extend(
            container.environment.iter().filter(is_inherited).map(|(name, _)| name.clone()),
        );
    }
    for (kind, name) in deployed.iter().flat_map(limits::named_files) {
        let object = if kind == "configs" { configs.get(name) } else { secrets.get(name) };
        used.extend(object.and_then(|object| object.environment.clone()));
    }
    used.into_iter().chain(SETTINGS.map(str::to_owned)).collect()
}

/// Removes the shell variables that only reach those lines of env files that a member does not get.
pub fn reduce_variables(source: &mut AppSource, member: &str) {
    let (mut whole, mut shared, mut withheld) = (String::new(), String::new(), String::new());
    for file in source.files.values() {
        let content = BASE64.decode(file.content.as_bytes()).unwrap_or_default();
        let content = String::from_utf8_lossy(&content);
        match file.shared_with(member) {
            Some(text) => {
                shared.extend([text, "\n"]);
                withheld.extend([&content, "\n"]);
            }
            None => whole.extend(content.lines().flat_map(|line| [without_comment(line), "\n"])),
        }
    }
    let (used, indirect) = (words(&whole), words(&withheld));
    source.variables.retain(|name, value| {
        let name = name.as_str();
        // The reduced files have the values instead of the references.
        let is_shared = || !value.is_empty() && shared.contains(value.as_str());
        !indirect.contains(name) || used.contains(name) || SETTINGS.contains(&name) || is_shared()
    });
}

fn without_comment(line: &str) -> &str {
    let starts = |(at, _): &(usize, &str)| *at == 0 || line[..*at].ends_with([' ', '\t']);
    line.match_indices('#').find(starts).map_or(line, |(at, _)| &line[..at])
}

fn words(text: &str) -> BTreeSet<&str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_').collect()
}

/// Returns the options that a source was loaded with.
pub fn options(app: &AppName, source: &AppSource) -> LoadOptions {
    let home = source.home.clone().map(|home| ("HOME".to_owned(), home));
    LoadOptions {
        files: source.compose_files.iter().map(PathBuf::from).collect(),
        project_directory: source.project_directory.as_ref().map(PathBuf::from),
        project_name: Some(app.to_string()),
        profiles: source.profiles.clone(),
        env_files: source.env_files.iter().map(PathBuf::from).collect(),
        environment: home.into_iter().chain(source.variables.clone()).collect(),
        working_directory: PathBuf::from(&source.working_directory),
        // Never the standard input of the agent.
        stdin: Some(Vec::new()),
        ..LoadOptions::default()
    }
}

/// Loads a project from its source alone.
///
/// # Errors
///
/// If it is invalid, or needs a file that the source does not have.
pub fn load(app: &AppName, source: &AppSource, secrets: &SecretSources) -> Result<Loaded, Failed> {
    let (mounts, folders) = (source.mounts.clone(), source.folders.clone());
    let mut files = SealedFiles { mounts, folders, ..SealedFiles::default() };
    for (path, file) in &source.files {
        let content = BASE64.decode(file.content.as_bytes()).ok();
        files.contents.extend(content.map(|content| (path.clone(), content)));
        files.access.extend(file.access.map(|access| (path.clone(), access)));
    }
    muster_compose::load_sealed_with(&options(app, source), secrets, files)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Context, translate};

    /// Returns the examples, and the files of `CORPUS` if that is set, as for `make parity`.
    fn compose_files() -> Vec<PathBuf> {
        let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../compose-examples");
        let examples = std::fs::read_dir(examples.canonicalize().unwrap()).unwrap();
        let mut files: Vec<_> =
            examples.map(|it| it.unwrap().path().join("compose.yaml")).collect();
        if let Some(corpus) =
            std::env::var_os("CORPUS").map(PathBuf::from).filter(|it| it.is_absolute())
        {
            let list = std::fs::read_to_string(corpus.join("files.tsv")).unwrap();
            let rows = list.lines().skip(1).filter_map(|line| line.split_once('\t'));
            files.extend(rows.map(|(repo, path)| corpus.join(repo.replace('/', "+")).join(path)));
        }
        files
    }

    #[test]
    fn source_alone_gives_the_same_revision_as_the_disk() {
        let (mut n_compared, mut different) = (0, Vec::new());
        for (file, remote) in compose_files().iter().flat_map(|file| [(file, false), (file, true)])
        {
            let working_directory = file.parent().unwrap().to_owned();
            let options = LoadOptions {
                files: vec![file.clone()],
                working_directory,
                ..LoadOptions::default()
            };
            let Ok(Loaded { project, .. }) = muster_compose::load(&options) else { continue };
            let at = muster_model::WallSeconds(0);
            let context = Context { host: "".into(), remote, command: "up".into(), at };
            let translation = translate(&project, &context);
            if !translation.refusals.is_empty() {
                continue;
            }
            let mut source = capture(&options, &project, &translation, remote);
            source.deduplicate(&translation.revision);
            let source = source.with_contents(&translation.revision).unwrap();
            let again = load(&translation.revision.app, &source, &SecretSources::default());
            let again = again.map(|loaded| translate(&loaded.project, &context));
            if !again.is_ok_and(|it| it.refusals.is_empty() && it.revision == translation.revision)
            {
                different.push((file.clone(), remote));
            }
            n_compared += 1;
        }
        assert!(n_compared >= 10 && different.is_empty(), "of {n_compared}: {different:#?}");
    }
}
