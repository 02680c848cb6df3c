//! Checks and translates a Compose file that arrives as text. Its author may have no access to this host, so the text
//! can read neither its files nor the agent's environment.

use std::path::PathBuf;

use tokio::sync::Semaphore;

use super::{FileProblem, ProblemSeverity};
use crate::ApiError;
use muster_compose::secrets::SecretSources;
use muster_compose::{Diagnostic, LoadOptions, Loaded, Location, Severity};
use muster_model::{AppName, HostId, MountSource, Revision, WallSeconds, is_within};
use muster_translate::{LocationIndex, Note, Translation, Verdict};

/// Maximum size of the file and its variables together, in bytes.
const TEXT_MAX: usize = 1 << 20;
/// Stands in for the project folder, so that relative paths can be recognized.
const PLACEHOLDER_DIR: &str = "/project-folder";

/// Allows one translation at a time, since a large one takes a core and some memory.
static TRANSLATION_LOCK: Semaphore = Semaphore::const_new(1);

/// The problems of a file, most serious first, and its revision if none of them is an error.
type CheckResult = (Vec<FileProblem>, Option<Revision>);

/// Translates a file with its variables.
pub(super) async fn translate(
    app: &AppName,
    compose: String,
    env: String,
    secrets: SecretSources,
) -> Result<CheckResult, ApiError> {
    if compose.len() + env.len() > TEXT_MAX {
        return Err(ApiError::user("the Compose file and its variables are larger than 1 MiB")
            .hint("deploy it with `muster up`"));
    }
    let (app, permit) = (app.clone(), TRANSLATION_LOCK.acquire().await);
    let work = move || {
        let _turn = permit;
        check(&app, compose, &env, &secrets)
    };
    let checked = tokio::task::spawn_blocking(work).await;
    checked.map_err(|error| ApiError::cluster(format!("bug: cannot load the file: {error}")))
}

fn check(app: &AppName, text: String, env: &str, secrets: &SecretSources) -> CheckResult {
    let environment = match muster_compose::read_variables(env, &|_| None) {
        Ok(variables) => variables,
        Err(reason) => {
            let message = format!("invalid variables: {reason}");
            return (vec![problem(ProblemSeverity::Error, message, None, None)], None);
        }
    };
    let options = LoadOptions {
        files: vec![PathBuf::from("-")],
        project_name: Some(app.to_string()),
        environment,
        working_directory: PathBuf::from(PLACEHOLDER_DIR),
        stdin: Some(text.into_bytes()),
        ..LoadOptions::default()
    };
    let (mut problems, revision) = match muster_compose::load_sealed_with_secrets(&options, secrets)
    {
        Ok(loaded) => translate_loaded(&loaded),
        Err(failed) => (failed.diagnostics.iter().map(from_diagnostic).collect(), None),
    };
    problems.sort_by_key(|problem| (problem.severity, problem.line));
    let is_valid = problems.iter().all(|problem| problem.severity != ProblemSeverity::Error);
    (problems, revision.filter(|_| is_valid))
}

fn translate_loaded(loaded: &Loaded) -> CheckResult {
    // The origin is filled in on submit.
    let context = muster_translate::Context {
        host: HostId::new(""),
        remote: false,
        command: String::new(),
        at: WallSeconds(0),
    };
    let translation = muster_translate::translate(&loaded.project, &context);
    let places = LocationIndex::of(loaded);
    let missing = missing_files(loaded, &translation);
    let notes = translation.refusals.iter().chain(&missing).chain(&translation.notes);
    let notes = notes.filter(|note| note.verdict != Verdict::Done || note.remedy.is_some());
    let notes = notes.map(|note| from_note(note, places.find(&note.path)));
    let problems = loaded.warnings.iter().map(from_diagnostic).chain(notes).collect();
    (problems, Some(translation.revision))
}

/// Reports builds and mounts that need a project folder.
fn missing_files(loaded: &Loaded, translation: &Translation) -> Vec<Note> {
    let note = |path, verdict, reason: &str, remedy: &str| Note {
        path,
        verdict,
        reason: format!("{reason}: {}", muster_compose::SEALED),
        remedy: Some(format!("{remedy}, or deploy the project with `muster up`")),
    };
    let mut notes = Vec::new();
    for build in &translation.builds {
        let service = loaded.project.services.get(&build.service);
        let section = if service.is_some() { "services" } else { "jobs" };
        let has_image = service.is_some_and(|service| service.image.is_some());
        let verdict = if has_image { Verdict::Ignored } else { Verdict::Refused };
        let path = format!("{section}.{}.build", build.service);
        notes.push(note(path, verdict, "no image can be built", "use only `image`"));
    }
    for (service, deployment) in translation.revision.all_deployments() {
        let is_relative = |source: &MountSource| match source {
            MountSource::Bind { path, .. } => is_within(path, PLACEHOLDER_DIR),
            MountSource::Volume { .. } | MountSource::Tmpfs { .. } | MountSource::Anonymous => {
                false
            }
        };
        if deployment.mounts().any(|mount| is_relative(&mount.source)) {
            let path = format!("services.{service}.volumes");
            let remedy = "use a named volume or `configs` with `content`";
            notes.push(note(path, Verdict::Refused, "a relative path cannot be mounted", remedy));
        }
    }
    notes
}

fn from_note(note: &Note, location: Option<&Location>) -> FileProblem {
    let Note { path, verdict, reason, remedy } = note;
    let (severity, message) = match verdict {
        Verdict::Refused => (ProblemSeverity::Error, format!("`{path}` cannot be run: {reason}")),
        Verdict::Ignored => (ProblemSeverity::Warning, format!("`{path}` is ignored: {reason}")),
        Verdict::Approximated | Verdict::Done => {
            (ProblemSeverity::Note, format!("`{path}`: {reason}"))
        }
    };
    problem(severity, message, remedy.clone(), location)
}

fn from_diagnostic(diagnostic: &Diagnostic) -> FileProblem {
    let severity = match diagnostic.severity {
        Severity::Error => ProblemSeverity::Error,
        Severity::Warning => ProblemSeverity::Warning,
    };
    // A file that cannot be read has no location of its own.
    let named = diagnostic.related.first().map(|related| &related.location);
    let location = diagnostic.location.as_ref().or(named);
    problem(severity, diagnostic.message.clone(), diagnostic.hint.clone(), location)
}

fn problem(
    severity: ProblemSeverity,
    message: String,
    hint: Option<String>,
    location: Option<&Location>,
) -> FileProblem {
    let message = message.replace(&format!("`{PLACEHOLDER_DIR}/"), "`./");
    let (line, column) = location.map(|at| (at.line, at.column)).unzip();
    FileProblem { severity, message, hint, line, column }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEB: &str = "services:\n  web:\n    image: nginx\n";

    fn check_text(more: &str, env: &str) -> CheckResult {
        check(&AppName::new("shop"), format!("{WEB}{more}"), env, &SecretSources::default())
    }

    #[test]
    fn variables_come_from_the_request_and_not_from_the_agent() {
        let (problems, revision) =
            check_text("    command: [echo, '${GREETING}', '${PATH}']\n", "GREETING=hello");
        let revision = serde_json::to_string(&revision.unwrap()).unwrap();
        assert!(revision.contains(r#"["echo","hello",""]"#), "{revision}");
        assert!(problems[0].message.contains("PATH") && problems[0].line == Some(4));
    }

    #[test]
    fn host_files_are_neither_read_nor_revealed() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("private");
        for more in [
            "    env_file: FILE\n",
            "    label_file: FILE\n",
            "    extends: { file: FILE, service: other }\n",
            "    security_opt: ['seccomp=FILE']\n",
            "    secrets: [key]\nsecrets:\n  key: { file: FILE }\n",
            "    configs: [key]\nconfigs:\n  key: { file: FILE }\n",
            "include: [FILE]\n",
        ] {
            let more = more.replace("FILE", file.to_str().unwrap());
            let (without, _) = check_text(&more, "");
            std::fs::write(&file, "{}").unwrap();
            let (problems, revision) = check_text(&more, "");
            std::fs::remove_file(&file).unwrap();
            assert_eq!((&problems, revision), (&without, None), "{more}");
            assert!(problems[0].message.contains(muster_compose::SEALED), "{problems:?}");
            assert!(problems[0].line.is_some(), "{problems:?}");
        }
    }

    #[test]
    fn variables_cannot_name_files() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("private");
        std::fs::write(&file, "KEY=secret").unwrap();
        let (problems, revision) = check_text("", &format!("COMPOSE_ENV_FILES={}", file.display()));
        assert!(revision.is_none() && problems[0].message.contains(muster_compose::SEALED));
    }

    #[test]
    fn keys_that_need_a_project_folder_are_reported() {
        for (more, severity, message) in [
            ("    volumes: ['./data:/data']\n", ProblemSeverity::Error, "relative path"),
            ("    build: .\n", ProblemSeverity::Warning, "no image can be built"),
            ("  api:\n    build: .\n", ProblemSeverity::Error, "no image can be built"),
        ] {
            let (problems, revision) = check_text(more, "");
            assert_eq!(problems[0].severity, severity, "{problems:?}");
            assert!(problems[0].message.contains(message), "{problems:?}");
            assert_eq!(revision.is_none(), severity == ProblemSeverity::Error);
        }
    }
}
