//! Loads Compose files into a [`project::Project`]. Knows nothing about clusters, and writes no
//! files.
//!
//! The steps, in order: `files` finds the files. `source` and `parse` build a tree whose nodes know
//! their location. `interpolate` fills in variables. `canonical` checks each value against `schema`
//! and expands short forms. `include`, `extends` and `merge` combine files. `validate` finds
//! missing keys, and `normalise` adds defaults. `read` creates the typed project. `profiles`
//! selects services, `check` finds contradictions, and `env_files` reads files of variables.
//!
//! `secrets` keeps the values of stored and encrypted variables out of all that.
//!
//! `print` and `hash` implement `config`. `raw` handles files without interpolation, and `list_variables`
//! lists their variables.

mod budget;
mod check;
mod diagnostic;
mod dockerfile;
mod env_files;
mod files;
#[doc(hidden)]
pub mod fuzzing;
mod hash;
mod hints;
pub mod inputs;
mod list_variables;
mod load;
mod paths;
mod pre_start;
pub mod print;
mod profiles;
pub mod project;
mod raw;
mod read;
mod schema;
pub mod secrets;
mod source;
mod suggest;
mod syntax;
mod yaml;

use self::load::{merge, normalise, validate};
use self::syntax::{dotenv, interpolate, tree};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

pub use self::list_variables::{Variable, variables};
pub use self::suggest::nearest;
pub use self::syntax::mounts::{ShortMount, short_mount};
pub use self::syntax::ports::{LongPort, parse as parse_port};
pub use check::is_container_name;
pub use diagnostic::{
    Diagnostic, Excerpt, Location, Related, Severity, render_all, render_all_within,
};
#[doc(hidden)]
pub use dockerfile::dockerfile_instructions;
pub use files::has_project;
pub use hash::service_hash;
use load::Loader;
pub use profiles::{NoService, select};
use project::Project;
pub use schema::{key_choices, key_paths};
use secrets::SecretSources;

/// Parses the text of a file of variables, such as an `env_file`. Values can use variables from `lookup`.
///
/// # Errors
///
/// Returns the first error with its line.
pub fn read_variables(
    text: &str,
    lookup: &dyn Fn(&str) -> Option<String>,
) -> Result<BTreeMap<String, String>, String> {
    let mut variables = BTreeMap::new();
    let result = dotenv::read(text, &mut variables, lookup, &mut Vec::new());
    result.map_err(|error| format!("line {}: {error}", error.line()))?;
    Ok(variables)
}

/// What to load and how. The environment is an argument, which makes loading deterministic.
#[derive(Clone, Debug, Default)]
pub struct LoadOptions {
    /// Files in merge order; `-` is standard input. If empty: `COMPOSE_FILE`, then the default
    /// names in the working directory and above.
    pub files: Vec<PathBuf>,
    /// Base of relative paths. `None`: the folder of the first file.
    pub project_directory: Option<PathBuf>,
    /// Project name. `None`: `COMPOSE_PROJECT_NAME`, then `name:`, then the name of the project
    /// directory.
    pub project_name: Option<String>,
    /// Active profiles; `*` means all. If empty: `COMPOSE_PROFILES`.
    pub profiles: Vec<String>,
    /// Files of variables; later ones win. If empty: `COMPOSE_ENV_FILES`, then `.env`.
    pub env_files: Vec<PathBuf>,
    /// The process environment.
    pub environment: BTreeMap<String, String>,
    /// Working directory of the command, absolute.
    pub working_directory: PathBuf,
    /// Content of `-`. `None`: read standard input.
    pub stdin: Option<Vec<u8>>,
    /// Steps to skip.
    pub skip: Skip,
}

/// Steps of a load that can be skipped, to inspect the result of earlier steps. Such a project may not be runnable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Skip {
    /// Do not add default networks, names and implied dependencies.
    pub normalisation: bool,
    /// Keep paths relative to the project directory.
    pub paths: bool,
    /// Do not check for contradictions.
    pub consistency: bool,
    /// Do not read `env_file` into `environment`.
    pub env_files: bool,
}

/// A valid project.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The project.
    pub project: Project,
    /// Warnings.
    pub warnings: Vec<Diagnostic>,
    /// Location of each key path, such as `services.web.ports[0]`.
    pub locations: BTreeMap<String, Location>,
}

impl Loaded {
    /// Returns the location of a key path, or of its closest parent in the file.
    pub fn location(&self, path: &str) -> Option<&Location> {
        let mut path = path;
        loop {
            if let Some(location) = self.locations.get(path) {
                return Some(location);
            }
            path = &path[..path.rfind(['.', '['])?];
        }
    }
}

/// An invalid project.
#[derive(Clone, Debug, thiserror::Error)]
#[error("{}", render_all(.diagnostics, false))]
pub struct Failed {
    /// At least one error, and the warnings.
    pub diagnostics: Vec<Diagnostic>,
}

/// Loads a project.
///
/// # Errors
/// Returns all errors, not only the first.
pub fn load(options: &LoadOptions) -> Result<Loaded, Failed> {
    load_with_secrets(options, &SecretSources::default())
}

/// Loads a project that can use stored variables and encrypted env files.
///
/// # Errors
/// As [`load()`].
pub fn load_with_secrets(options: &LoadOptions, secrets: &SecretSources) -> Result<Loaded, Failed> {
    load_with(options, Loader::new(options, Some(secrets)))
}

/// Returns the name of a project that only fails to load because required variables are missing. A cluster may store
/// them.
pub fn name_despite(
    failed: &Failed,
    options: &LoadOptions,
    secrets: &SecretSources,
) -> Option<String> {
    let mut errors = failed.diagnostics.iter().filter(|one| one.severity == Severity::Error);
    if !errors.all(|error| error.message.starts_with(interpolate::REQUIRED_PREFIX)) {
        return None;
    }
    let (_, _, name) = find_project(options, &mut Loader::new(options, Some(secrets)))?;
    Some(name)
}

/// Why a sealed project cannot read a file.
pub const SEALED: &str = "only the files that are stored with the app are available here";

/// Loads a project from [`LoadOptions::stdin`] without access to any file. This is for text from users who may not read
/// the files of this machine.
///
/// # Errors
/// As [`load()`]. Every reference to a required file is an error.
pub fn load_sealed(options: &LoadOptions) -> Result<Loaded, Failed> {
    load_sealed_with(options, &SecretSources::default(), inputs::SealedFiles::default())
}

/// Like [`load_sealed`], for a project that can use stored variables, and read `files`.
///
/// # Errors
/// As [`load_sealed`].
pub fn load_sealed_with(
    options: &LoadOptions,
    secrets: &SecretSources,
    files: inputs::SealedFiles,
) -> Result<Loaded, Failed> {
    let mut loader = Loader::new(options, Some(secrets));
    loader.report.sealed = Some(Arc::new(files));
    load_with(options, loader)
}

fn load_with(options: &LoadOptions, mut loader: Loader<'_>) -> Result<Loaded, Failed> {
    let loaded = run(options, &mut loader);
    match loaded.filter(|_| !loader.report.has_errors()) {
        Some((project, spans)) => {
            let mut locations = spans.locations(&loader.report);
            for (path, at) in std::mem::take(&mut loader.consumed) {
                if let Some(location) = loader.report.location(at) {
                    locations.entry(path).or_insert(location);
                }
            }
            Ok(Loaded { project, warnings: loader.report.finish(), locations })
        }
        None => Err(Failed { diagnostics: loader.report.finish() }),
    }
}

/// A merged project that is not interpolated. Values are as in the file, and short forms are
/// expanded where variables allow it. Keys are sorted, or in the order of the file with
/// `any_value`.
#[derive(Clone, Debug)]
pub struct Uninterpolated {
    /// The merged files.
    pub value: serde_json::Value,
    /// Warnings.
    pub warnings: Vec<Diagnostic>,
}

/// Loads a project without interpolation.
///
/// # Errors
/// Returns all errors that do not depend on variables. With `any_value`, returns only those that
/// leave nothing to show.
pub fn load_uninterpolated(
    options: &LoadOptions,
    any_value: bool,
) -> Result<Uninterpolated, Failed> {
    let mut loader = Loader::new(options, None);
    loader.raw = true;
    loader.check_raw = !any_value;
    let value = merge_files(options, &mut loader).map(|merged| {
        let MergedTree { name, mut tree, .. } = merged;
        merge::strip(&mut tree);
        if !options.skip.normalisation {
            pre_start::inherit(&mut tree, true, &mut loader.report);
        }
        let checks = validate::CheckOptions {
            values: !any_value,
            paths: !options.skip.paths,
            consistency: false,
        };
        validate::check(&tree, checks, &mut loader.report);
        let no_variables = BTreeMap::new();
        normalise::fill_defaults(&mut tree, &no_variables, true);
        if !options.skip.normalisation {
            normalise::normalise(&mut tree, &name, &no_variables);
        }
        let mut value = raw::value(&tree);
        if !any_value {
            value.sort_all_objects();
        }
        value
    });
    match value.filter(|_| !loader.report.has_errors()) {
        Some(value) => Ok(Uninterpolated { value, warnings: loader.report.finish() }),
        None => Err(Failed { diagnostics: loader.report.finish() }),
    }
}

/// All files merged into one tree, and what `files` found.
struct MergedTree {
    sources: files::ProjectSources,
    name: String,
    tree: tree::Node,
}

/// Finds and parses the files, and determines the name. Returns `None` after an error.
fn find_project(
    options: &LoadOptions,
    loader: &mut Loader<'_>,
) -> Option<(files::ProjectSources, Vec<load::ParsedFile>, String)> {
    // The name can depend on env files, which can use stored variables, which depend on the name.
    let sources = files::find(options, &loader.stored(None), &mut loader.report)?;
    let mut parsed = Vec::with_capacity(sources.inputs.len());
    for input in &sources.inputs {
        parsed.extend(loader.parse(input));
    }
    let named =
        parsed.iter().flat_map(|file| &file.documents).filter_map(files::declared_name).next_back();
    let named = named.and_then(|(template, at)| {
        if loader.raw {
            return Some((template, at));
        }
        let mut interpolator = interpolate::Interpolator::new(&sources.environment);
        Some((interpolator.text(&template, at, &mut loader.report)?, at))
    });
    // Listing variables needs no valid name.
    let mut discarded = source::Report::default();
    let report = if loader.check_raw { &mut loader.report } else { &mut discarded };
    let name = files::project_name(options, &sources, named, report);
    (!loader.report.has_errors()).then_some((sources, parsed, name))
}

/// Runs the steps up to the merged tree. Returns `None` or leaves errors in the report if one
/// fails.
fn merge_files(options: &LoadOptions, loader: &mut Loader<'_>) -> Option<MergedTree> {
    let (mut sources, parsed, name) = find_project(options, loader)?;
    let stored = loader.stored(Some(&name));
    let foreign: Vec<String> = loader.stored(None).difference(&stored).cloned().collect();
    sources
        .environment
        .retain(|key, value| !(foreign.contains(key) && secrets::is_stored(key, value)));
    let is_used = |key: &String| {
        let reference = secrets::reference(key);
        sources.environment.values().any(|value| value.contains(&reference))
    };
    // Only then, because a pipe cannot be read twice.
    if foreign.iter().any(is_used) {
        sources = files::find(options, &stored, &mut loader.report)?;
    }
    let own = loader.secrets.and_then(|secrets| secrets.of_projects.get(&name));
    secrets::check_environment(&sources.environment, own, &mut loader.report);
    sources.environment.insert("COMPOSE_PROJECT_NAME".to_owned(), name.clone());

    let chain = sources.inputs.first().map(|input| input.path.clone()).into_iter().collect();
    let mut environment = sources.environment.clone();
    if loader.raw {
        // `~` is still expanded.
        environment.retain(|name, _| name == "HOME");
    }
    let scope =
        loader.scope(sources.directory.clone(), sources.directory.clone(), environment, chain);
    let tree = loader.model(parsed, &scope)?;
    (!loader.report.has_errors()).then_some(MergedTree { sources, name, tree })
}

/// Runs all steps. Returns `None` or leaves errors in the report if one fails.
fn run(options: &LoadOptions, loader: &mut Loader<'_>) -> Option<(Project, read::SpanIndex)> {
    let MergedTree { sources, name, mut tree } = merge_files(options, loader)?;
    merge::strip(&mut tree);
    if !options.skip.normalisation {
        pre_start::inherit(&mut tree, false, &mut loader.report);
    }
    if loader.report.has_errors() {
        return None;
    }
    let spans = read::SpanIndex::from_tree(&tree);
    let checks = validate::CheckOptions {
        values: true,
        paths: !options.skip.paths,
        consistency: !options.skip.consistency,
    };
    if !validate::check(&tree, checks, &mut loader.report) {
        read::check_values(&tree, &mut loader.report);
        return None;
    }
    if !loader.report.may_copy(normalise::n_inherited_bytes(&tree, &sources.environment), tree.span)
    {
        return None;
    }
    normalise::fill_defaults(&mut tree, &sources.environment, false);
    if !options.skip.normalisation {
        normalise::normalise(&mut tree, &name, &sources.environment);
    }
    if !secrets::check_placement(&tree, &mut loader.report) {
        return None;
    }
    let errors_before = loader.report.n_errors();
    let mut project = read::read(tree, &spans, &mut loader.report);
    if loader.report.n_errors() > errors_before {
        return None;
    }
    project.name = name;
    project.is_sealed = loader.report.is_sealed();
    project.environment = sources.environment;
    project.working_dir = sources.directory;
    project.compose_files = std::mem::take(&mut loader.compose_files);
    profiles::apply(&mut project, options);
    if !options.skip.consistency {
        check::check(&project, &spans, &mut loader.report);
    }
    let working = &options.working_directory;
    let files = !options.skip.env_files;
    env_files::resolve(&mut project, working, &spans, files, &mut loader.report);
    project.secret_values = std::mem::take(&mut loader.report.secrets.values);
    project.decrypter.keys = loader.report.secrets.keys.clone().unwrap_or_default();
    project.sealed_files = loader.report.sealed.clone().unwrap_or_default();
    project.inputs = Arc::new(std::mem::take(&mut loader.report.inputs));
    Some((project, spans))
}
