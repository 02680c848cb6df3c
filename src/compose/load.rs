//! Runs the steps from files to one merged tree: read, parse, interpolate, expand, include, extend,
//! merge.

pub(crate) mod canonical;
pub(crate) mod expand;
pub(crate) mod extends;
pub(crate) mod include;
pub(crate) mod merge;
pub(crate) mod normalise;
pub(crate) mod unique;
pub(crate) mod validate;

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use self::canonical::{canonical, canonical_raw};
use self::merge::merge;
use super::files::{self, Input};
use super::paths::{Base, relative};
use super::read::{check_service_count, check_values};
use super::schema::{Merge, PROJECT, Shape};
use super::source::{Report, Span, read_stream};
use super::{LoadOptions, raw};
use crate::secrets::{SecretSources, check_placement};
use crate::syntax::interpolate::Interpolator;
use crate::syntax::parse::parse;
use crate::syntax::tree::{Entry, KeyPath, Node, Value};

/// Base of the relative paths of a file, and its variables.
#[derive(Clone, Debug)]
pub(crate) struct Scope {
    /// Base of relative paths.
    pub(crate) directory: PathBuf,
    /// Base of the including file, or of this one if it is not included.
    pub(crate) parent: PathBuf,
    pub(crate) environment: Arc<BTreeMap<String, String>>,
    /// Chain of `include` that led here, the outermost file first.
    pub(crate) chain: Vec<PathBuf>,
    /// Identifies the scope in caches.
    pub(crate) id: usize,
}

impl Scope {
    /// Returns the base of relative paths.
    pub(crate) fn base(&self) -> Base<'_> {
        let home = self.environment.get("HOME").map(String::as_str);
        Base { directory: &self.directory, home }
    }
}

/// A file after parsing.
#[derive(Debug)]
pub(crate) struct ParsedFile {
    pub(crate) input: Input,
    pub(crate) documents: Vec<Node>,
}

/// State that all files of one load share.
#[derive(Debug)]
pub(crate) struct Loader<'o> {
    pub(crate) report: Report,
    pub(crate) working_directory: &'o Path,
    stdin: Option<&'o [u8]>,
    /// `None` if the values of variables do not matter.
    pub(crate) secrets: Option<&'o SecretSources>,
    skip_paths: bool,
    /// Whether to keep variables, and values as they are written.
    pub(crate) raw: bool,
    /// Whether to check values nevertheless.
    pub(crate) check_raw: bool,
    /// Files that services extend, by path and scope.
    pub(crate) extended: HashMap<(PathBuf, usize), Option<Arc<Node>>>,
    pub(crate) n_scopes: usize,
    pub(crate) n_included: usize,
    /// All files, in the order in which they were read.
    pub(crate) compose_files: Vec<PathBuf>,
    /// Services in a reported cycle of `extends`.
    pub(crate) cycles: HashSet<(PathBuf, String)>,
    /// Keys that were processed and removed from the tree, with their location.
    pub(crate) consumed: Vec<(String, Span)>,
}

impl<'o> Loader<'o> {
    pub(crate) fn new(options: &'o LoadOptions, secrets: Option<&'o SecretSources>) -> Self {
        let mut report = Report::default();
        report.secrets.keys = secrets.map(|secrets| secrets.keys.clone());
        Self {
            report,
            secrets,
            working_directory: &options.working_directory,
            stdin: options.stdin.as_deref(),
            skip_paths: options.skip.paths,
            raw: false,
            check_raw: true,
            extended: HashMap::new(),
            n_scopes: 0,
            n_included: 0,
            compose_files: Vec::new(),
            cycles: HashSet::new(),
            consumed: Vec::new(),
        }
    }

    /// See [`SecretSources::stored`].
    pub(crate) fn stored(&self, project: Option<&str>) -> BTreeSet<String> {
        self.secrets.map(|secrets| secrets.stored(project)).unwrap_or_default()
    }

    /// Reads and parses a file. An empty file is an error.
    pub(crate) fn parse(&mut self, input: &Input) -> Option<ParsedFile> {
        let (file, text) = if input.path.as_os_str() == files::STDIN {
            let bytes = match self.stdin {
                Some(bytes) => Ok(bytes.to_vec()),
                None => read_stream(std::io::stdin().lock()),
            };
            match bytes {
                Ok(bytes) => {
                    self.report.inputs.stdin = Some(bytes.clone());
                    self.report.add_source("<stdin>", bytes)?
                }
                Err(reason) => {
                    let message = format!("cannot read standard input: {reason}");
                    self.report.push(super::Diagnostic::error(message));
                    return None;
                }
            }
        } else {
            self.compose_files.push(input.path.clone());
            self.report.read_source(&input.path, &input.name)?
        };
        let errors_before = self.report.n_errors();
        let documents = parse(file, &text, &mut self.report);
        if documents.is_empty() && self.report.n_errors() == errors_before {
            let at = Span { file, line: 1, column: 1, length: 1 };
            let error = self.report.error(at, format!("`{}` is empty", input.name));
            drop(error.hint("start it with `services:`"));
        }
        Some(ParsedFile { input: input.clone(), documents })
    }

    /// Merges files into one tree in long form with absolute paths. Resolves `extends` and
    /// `include`.
    pub(crate) fn model(&mut self, parsed: Vec<ParsedFile>, scope: &Scope) -> Option<Node> {
        let mut merged: Option<Node> = None;
        let mut interpolator = Interpolator::new(&scope.environment);
        for ParsedFile { input, documents } in parsed {
            for mut document in documents {
                if !self.expand_document(&mut document, &mut interpolator) {
                    continue;
                }
                self.include(&mut document, scope);
                self.extend(&mut document, &input.path, scope);
                match &mut merged {
                    None => merged = Some(document),
                    Some(base) => self.merge(base, document, &PROJECT, Merge::Deep),
                }
            }
        }
        let mut tree = merged?;
        if self.raw {
            // Merged lists of pairs can have a longer form.
            canonical_raw(&mut tree, true, &mut Report::default());
        }
        default_contexts(&mut tree);
        // Paths of an included file become relative to the including file.
        if !self.skip_paths || scope.chain.len() > 1 {
            self.resolve(&mut tree, &scope.directory, &scope.parent, scope);
        }
        // Without interpolation, only included files have variables.
        if !self.raw || scope.chain.len() > 1 {
            let n_bytes = normalise::n_inherited_bytes(&tree, &scope.environment);
            if self.report.may_copy(n_bytes, tree.span) {
                inherit(&mut tree, &scope.environment);
            }
        }
        Some(tree)
    }

    /// Merges `over` onto `base`.
    pub(crate) fn merge(
        &self,
        base: &mut Node,
        mut over: Node,
        shape: &'static Shape,
        rule: Merge,
    ) {
        if self.raw {
            raw::join_pairs(base, &mut over, shape);
        }
        merge(base, over, shape, rule);
    }

    /// Makes the paths of a tree absolute, or relative to `from`.
    pub(crate) fn resolve(&self, tree: &mut Node, directory: &Path, from: &Path, scope: &Scope) {
        let directory =
            if self.skip_paths { relative(from, directory) } else { directory.to_owned() };
        Base { directory: &directory, home: scope.base().home }.resolve(tree);
    }

    /// Interpolates a document and expands its short forms. Returns false if it has errors.
    pub(crate) fn expand_document(
        &mut self,
        document: &mut Node,
        interpolator: &mut Interpolator<'_>,
    ) -> bool {
        let errors_before = self.report.n_errors();
        if !check_service_count(document, &mut self.report) {
            return false;
        }
        if self.raw {
            canonical_raw(document, !self.check_raw, &mut self.report);
        } else {
            interpolator.apply(document, &mut self.report);
            // Before a reference is reported as an invalid port or size.
            if !check_placement(document, &mut self.report) {
                return false;
            }
            canonical(document, &PROJECT, &mut KeyPath::default(), &mut self.report);
        }
        if let Some(entry) = document.as_map_mut().and_then(|map| map.shift_remove("version")) {
            self.consumed.push(("version".to_owned(), entry.key));
            let warning = self.report.warning(entry.key, "`version` is obsolete and ignored");
            drop(warning.hint("remove it"));
        }
        let good = self.report.n_errors() == errors_before;
        // With too many ports, the document is still in its short form.
        if self.report.budgets.ports.is_exhausted() {
            return false;
        }
        if !good && !self.raw {
            check_values(document, &mut self.report);
        }
        good
    }

    /// Creates a scope with a new id.
    pub(crate) fn scope(
        &mut self,
        directory: PathBuf,
        parent: PathBuf,
        environment: BTreeMap<String, String>,
        chain: Vec<PathBuf>,
    ) -> Scope {
        self.n_scopes += 1;
        Scope { directory, parent, environment: Arc::new(environment), chain, id: self.n_scopes }
    }
}

/// A build without a context uses the project directory.
fn default_contexts(tree: &mut Node) {
    for section in ["services", "jobs"] {
        for service in normalise::maps(tree, section) {
            if let Some(Entry { value: build, .. }) = service.get_mut("build")
                && let Value::Map(map) = &mut build.value
            {
                normalise::fill_at(map, "context", build.span, |at| Node::text(".", at));
            }
        }
    }
}

/// Sets names without a value in `environment` from the variables of their file.
fn inherit(tree: &mut Node, environment: &BTreeMap<String, String>) {
    for section in ["services", "jobs"] {
        for container in normalise::maps(tree, section) {
            if let Some(names) = container.get_mut("environment") {
                normalise::inherit(&mut names.value, environment);
            }
        }
    }
}
