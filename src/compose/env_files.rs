//! Reads `env_file` and `label_file` into `environment` and `labels`. Keys of the service itself
//! take precedence.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;

use serde_json::Value as Json;

use super::budget::{VARIABLE_BYTES_MAX, VARIABLE_OVERHEAD};
use super::paths::display_name;
use super::project::{EnvFile, Project, Service};
use super::read::SpanIndex;
use super::source::{Report, Span};
use crate::secrets::{first_or, read_if_encrypted};
use crate::syntax::dotenv::{self, DotenvError, UnsetVariable};
use crate::syntax::paste_artifacts::fence;

/// Reads the files of all enabled services. Skips `env_file` unless `env_files` is set.
pub(crate) fn resolve(
    project: &mut Project,
    working_directory: &Path,
    spans: &SpanIndex,
    env_files: bool,
    report: &mut Report,
) {
    let mut reader = Reader { cache: HashMap::new(), working_directory, spans, report };
    let environment = &project.environment;
    for (name, service) in &mut project.services {
        if env_files {
            reader.environment(name, service, environment);
        }
        reader.labels(name, service);
    }
}

struct Reader<'a> {
    /// Files read so far. Services often share them.
    cache: HashMap<String, Option<(u32, Arc<str>)>>,
    working_directory: &'a Path,
    spans: &'a SpanIndex,
    report: &'a mut Report,
}

impl Reader<'_> {
    fn environment(
        &mut self,
        name: &str,
        service: &mut Service,
        project: &BTreeMap<String, String>,
    ) {
        let files = std::mem::take(&mut service.env_file);
        if files.is_empty() {
            return;
        }
        let own = service.environment.clone();
        let known = |key: &str| own.get(key).cloned().flatten();
        let lookup = |key: &str| first_or(key, project.get(key).cloned(), known(key));
        let mut variables: BTreeMap<String, String> =
            own.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect();
        for (index, file) in files.iter().enumerate() {
            let at = self.spans.span(&format!("services.{name}.env_file[{index}]"));
            self.read(file, at, &mut variables, &lookup);
        }
        let files = variables.into_iter().map(|(key, value)| (key, Some(value)));
        service.environment = files.chain(own).collect();
    }

    fn labels(&mut self, name: &str, service: &mut Service) {
        let Some(Json::Array(files)) = service.other.get("label_file").cloned() else { return };
        let mut labels = BTreeMap::new();
        for (index, file) in files.iter().filter_map(Json::as_str).enumerate() {
            let at = self.spans.span(&format!("services.{name}.label_file[{index}]"));
            let file = EnvFile { path: file.to_owned(), required: true, format: None };
            self.read(&file, at, &mut labels, &|_| None);
        }
        labels.append(&mut service.labels);
        service.labels = labels;
    }

    fn read(
        &mut self,
        file: &EnvFile,
        at: Span,
        variables: &mut BTreeMap<String, String>,
        lookup: &dyn Fn(&str) -> Option<String>,
    ) {
        // The path is relative if paths were not resolved.
        let path = &self.working_directory.join(&file.path);
        let shown = display_name(path, self.working_directory);
        let is_sealed = self.report.is_sealed();
        if is_sealed && !file.required && !self.report.is_file(path) {
            return;
        }
        if !is_sealed && !path.exists() {
            if file.required {
                let error = self.report.error(at, format!("file `{shown}` does not exist"));
                drop(error.hint("create it, or set `required: false` for it"));
            }
            return;
        }
        let text = match self.cache.get(&file.path) {
            Some(text) => text.clone(),
            None => {
                let mark = self.report.mark();
                let text = self.report.read_source(path, &shown);
                self.report.add_origin(mark, at, "named here");
                self.cache.insert(file.path.clone(), text.clone());
                text
            }
        };
        let Some((source, text)) = text else { return };
        if self.report.budgets.variables.is_exhausted() {
            return;
        }
        let known: usize = variables.values().map(String::len).sum();
        let lines = text.lines().map(str::trim_start);
        let n_lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#')).count();
        if !self.report.budgets.variables.take(text.len() + known + n_lines * VARIABLE_OVERHEAD) {
            let most = VARIABLE_BYTES_MAX / 1024 / 1024;
            let message = format!("the services read more than {most} MiB from env files");
            let hint = "give each service only the variables that it needs";
            drop(self.report.error(at, message).hint(hint));
            return;
        }
        let format = match file.format.as_deref() {
            None | Some("") => Format::Dotenv,
            Some("raw") => Format::Raw,
            Some(format) => {
                let error = self
                    .report
                    .error(at, format!("`{format}` is not a valid format for `env_file`"));
                drop(error.hint("use `raw`, or remove `format`"));
                return;
            }
        };
        let mark = self.report.mark();
        let used =
            read_text((path, &shown), (source, &text), format, variables, lookup, self.report);
        self.report.inputs.variables.extend(used);
        self.report.inputs.service_files.insert(crate::inputs::key(path));
        self.report.add_origin(mark, at, "named here");
    }
}

/// Syntax of a file of variables.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Format {
    Dotenv,
    /// Without quotes and interpolation.
    Raw,
}

/// Parses a source into `variables`, and returns the variables that it refers to. `file` is its path and its name in
/// messages. Errors go to the report.
pub(crate) fn read_text(
    file: (&Path, &str),
    (source, text): (u32, &str),
    format: Format,
    variables: &mut BTreeMap<String, String>,
    lookup: &dyn Fn(&str) -> Option<String>,
    report: &mut Report,
) -> BTreeSet<String> {
    let used = RefCell::new(BTreeSet::new());
    let lookup = &|name: &str| {
        used.borrow_mut().insert(name.to_owned());
        lookup(name)
    };
    let parse = |text: &str, variables: &mut BTreeMap<_, _>, unset: &mut Vec<_>| match format {
        Format::Dotenv => dotenv::read(text, variables, lookup, unset),
        Format::Raw => dotenv::read_raw(text, variables, lookup),
    };
    let unencrypted = read_if_encrypted(file, text, variables, &parse, report);
    let (text, mut unset) = (unencrypted.as_deref().unwrap_or(text), Vec::new());
    let result = parse(text, variables, &mut unset);
    report_result(source, text, result, &unset, report);
    used.take()
}

fn report_result(
    source: u32,
    text: &str,
    result: Result<(), DotenvError>,
    unset: &[UnsetVariable],
    report: &mut Report,
) {
    let at = |line| Span { file: source, line, column: 1, length: u32::MAX };
    match (result, fence(text)) {
        (Err(_), Some(fence)) => fence.refuse(source, report),
        (Err(error), None) => drop(report.error(at(error.line()), error.to_string())),
        (Ok(()), _) => {}
    }
    for UnsetVariable { line, name } in unset {
        report.unset_variable(at(*line), name);
    }
}
