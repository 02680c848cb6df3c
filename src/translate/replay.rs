//! Checks and translates an [`AppSource`]. Its author may have no access to this host, so it can read neither the
//! host's files nor the agent's environment.

mod problems;

pub use self::problems::{FileProblem, ProblemSeverity};
use self::problems::{PLACEHOLDER_DIR, PLACEHOLDER_ROOT, from_diagnostic, from_note};
use crate::{Build, LocationIndex, Note, Translation, Verdict, source};
use muster_compose::Loaded;
use muster_compose::secrets::SecretSources;
use muster_model::{
    AppName, AppSource, Deployment, HostId, Revision, SealedRevision, SourceKind, WallSeconds,
    is_stored_id, is_within, relative_to,
};

/// What a source is translated with.
#[derive(Clone)]
pub struct Replay {
    /// The app.
    pub app: AppName,
    /// The secret variables that the files may use.
    pub secrets: SecretSources,
    /// The revision that the source belongs to. It has the built images and the decrypted variables and files.
    pub deployed: Option<SealedRevision>,
    /// The builds before an edit; `None` if they are the same, or unknown.
    pub builds: Option<Vec<Build>>,
}

/// Makes the revision from a translation, its source, and the name of the host that all services must run on.
pub type Builder<E> = fn(&Translation, &AppSource, Option<&str>) -> Result<Revision, E>;

/// A translated source.
pub struct Replayed {
    /// Most serious first.
    pub problems: Vec<FileProblem>,
    /// `None` if a problem is an error.
    pub revision: Option<Revision>,
    /// The source to store.
    pub source: AppSource,
    /// `None` if it does not load.
    pub builds: Option<Vec<Build>>,
}

/// Returns the source of a Compose file and its `.env`.
pub fn pasted(compose: &str, env: &str) -> AppSource {
    let files =
        [("compose.yaml", SourceKind::Compose, compose), (".env", SourceKind::Variables, env)];
    let files = files.map(|(name, kind, text)| {
        (format!("{PLACEHOLDER_DIR}/{name}"), source::file(kind, text.as_bytes()))
    });
    AppSource {
        directory: PLACEHOLDER_DIR.to_owned(),
        working_directory: PLACEHOLDER_DIR.to_owned(),
        compose_files: vec![files[0].0.clone()],
        files: files.into(),
        ..AppSource::default()
    }
}

impl Replay {
    /// Loads and translates a source. `build` applies the options of `muster up`.
    ///
    /// # Errors
    ///
    /// Those of `build`. Mistakes in the files are `problems` of the result.
    pub fn check<E>(&self, source: AppSource, build: Builder<E>) -> Result<Replayed, E> {
        let mut replayed = match source::load(&self.app, &source, &self.secrets) {
            Ok(loaded) => self.translate(loaded, source, build)?,
            Err(failed) => {
                let problems = failed.diagnostics.iter().map(from_diagnostic).collect();
                Replayed { problems, revision: None, source, builds: None }
            }
        };
        let Replayed { problems, revision, .. } = &mut replayed;
        problems.sort_by_key(|problem| (problem.severity, problem.line));
        revision.take_if(|_| problems.iter().any(|it| it.severity == ProblemSeverity::Error));
        Ok(replayed)
    }

    fn translate<E>(
        &self,
        mut loaded: Loaded,
        mut source: AppSource,
        build: Builder<E>,
    ) -> Result<Replayed, E> {
        let containers = self.deployments().flat_map(Deployment::containers);
        let values = containers.flat_map(|container| &container.secret_variables.values);
        for (id, value) in values.filter(|(id, _)| !is_stored_id(id)) {
            loaded.project.secret_values.0.insert(id.clone(), Ok(value.clone()));
        }
        for (path, content) in self.deployed.iter().flat_map(|it| source.decrypted_files(it)) {
            let content = data_encoding::BASE64.decode(content.as_bytes()).ok();
            loaded.project.decrypter.known.extend(content.map(|content| (path, content)));
        }
        // Bind mounts stay on their host, whichever one serves the editor. The rest is filled in on submit.
        let host = self.deployed.as_ref().map_or(HostId::new(""), |it| it.origin.host.clone());
        let (remote, command, at) = (source.remote, String::new(), WallSeconds(0));
        let context = crate::Context { host, remote, command, at };
        let (project, places) = (&loaded.project, LocationIndex::of(&loaded));
        let mut translation = crate::translate(project, &context);
        let mut missing = self.reuse_images(&loaded, &source, &mut translation);
        missing.extend(self.check_mounts(&source, &translation));
        let notes = translation.refusals.iter().chain(&missing).chain(&translation.notes);
        let notes = notes.filter(|note| note.verdict != Verdict::Done || note.remedy.is_some());
        let notes = notes.map(|note| from_note(note, places.find(&note.path)));
        let problems = loaded.warnings.iter().map(from_diagnostic).chain(notes).collect();
        if translation.refusals.is_empty() {
            // Files that are no longer used stay, for a service that is only commented out.
            let used = source::capture(
                &source::options(&self.app, &source),
                project,
                &translation,
                remote,
            );
            for (path, file) in &mut source.files {
                used.files.get(path).inspect(|used| file.shared.clone_from(&used.shared));
            }
            source.folders.extend(used.folders);
        }
        let pinned = project.environment.get(source::HOST_VARIABLE).filter(|it| !it.is_empty());
        let mut revision = build(&translation, &source, pinned.map(String::as_str))?;
        // Backups include the folders that are mounted from there.
        let has_binds = revision.all_deployments().any(|(_, deployment)| deployment.has_binds());
        revision.data.folder = (has_binds && is_on_host(&source)).then(|| source.directory.clone());
        Ok(Replayed {
            problems,
            revision: Some(revision),
            source,
            builds: Some(translation.builds),
        })
    }

    fn deployments(&self) -> impl Iterator<Item = &Deployment> {
        self.deployed.iter().flat_map(|it| it.all_deployments()).map(|(_, deployment)| deployment)
    }

    /// Keeps the images of unchanged builds, and reports the other builds.
    fn reuse_images(
        &self,
        loaded: &Loaded,
        source: &AppSource,
        translation: &mut Translation,
    ) -> Vec<Note> {
        let mut notes = Vec::new();
        for build in translation.builds.clone() {
            let name = build.service.as_str();
            let service = loaded.project.services.get(name);
            let was_built = source.built.contains(name);
            let is_same = was_built && self.builds.as_ref().is_none_or(|all| all.contains(&build));
            let deployed = self.deployed.as_ref().and_then(|it| it.deployment(&name.into()));
            if let Some(deployed) = deployed.filter(|_| is_same) {
                translation.set_built_image(name, &deployed.container.image);
                continue;
            }
            let can_pull = !was_built && service.is_some_and(|service| service.image.is_some());
            let verdict = if can_pull { Verdict::Ignored } else { Verdict::Refused };
            let path =
                format!("{}.{name}.build", if service.is_some() { "services" } else { "jobs" });
            notes.push(unavailable(path, verdict, "no image can be built", "use only `image`"));
        }
        notes
    }

    /// Reports new mounts from a project folder that no host has.
    fn check_mounts(&self, source: &AppSource, translation: &Translation) -> Vec<Note> {
        let paths = |revision: &Revision, deployment: &Deployment| {
            Vec::from_iter(
                deployment.mounts().filter_map(|mount| revision.mounted_path(&mount.source)),
            )
        };
        let known =
            self.deployed.iter().flat_map(|it| self.deployments().flat_map(|one| paths(it, one)));
        let known: Vec<String> = known.collect();
        let shown = |path: &str| {
            relative_to(path, &source.directory)
                .map_or("with `..`".to_owned(), |it| format!("`./{it}`"))
        };
        let mut notes = Vec::new();
        for (service, deployment) in
            translation.revision.all_deployments().filter(|_| !is_on_host(source))
        {
            let mut paths = paths(&translation.revision, deployment);
            paths.retain(|path| {
                [&source.directory, PLACEHOLDER_ROOT].iter().any(|it| is_within(path, it))
                    && !known.contains(path)
            });
            notes.extend(paths.iter().map(|path| {
                let reason = format!("the relative path {} cannot be mounted", shown(path));
                let remedy = "use an absolute path, a named volume or `configs` with `content`";
                unavailable(
                    format!("services.{service}.volumes"),
                    Verdict::Refused,
                    &reason,
                    remedy,
                )
            }));
        }
        let new =
            translation.folders.iter().filter(|folder| !source.folders.contains(&folder.path));
        notes.extend(new.map(|folder| Note {
            path: format!("services.{}.volumes", folder.service),
            verdict: Verdict::Approximated,
            reason: format!(
                "{} becomes the volume `{}`; no files are copied into it",
                shown(&folder.path),
                folder.volume
            ),
            remedy: Some("for a folder on a host, use its absolute path".to_owned()),
        }));
        notes
    }
}

fn is_on_host(source: &AppSource) -> bool {
    !source.remote && source.directory != PLACEHOLDER_DIR
}

fn unavailable(path: String, verdict: Verdict, reason: &str, remedy: &str) -> Note {
    let reason = format!("{reason}: {}", muster_compose::SEALED);
    Note {
        path,
        verdict,
        reason,
        remedy: Some(format!("{remedy}, or deploy the project with `muster up`")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WEB: &str = "services:\n  web:\n    image: nginx\n";

    fn check_text(more: &str, env: &str) -> (Vec<FileProblem>, Option<Revision>) {
        let (app, secrets) = (AppName::new("shop"), SecretSources::default());
        let replay = Replay { app, secrets, deployed: None, builds: None };
        let source = AppSource { remote: true, ..pasted(&format!("{WEB}{more}"), env) };
        let Replayed { problems, revision, .. } = replay
            .check::<()>(source, |translation, _, _| Ok(translation.revision.clone()))
            .unwrap();
        (problems, revision)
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
            ("    volumes: ['./data:/data']\n", ProblemSeverity::Note, "becomes the volume"),
            ("    volumes: ['./html:/html:ro']\n", ProblemSeverity::Error, "relative path"),
            ("    volumes: ['./a.conf:/a.conf']\n", ProblemSeverity::Error, "relative path"),
            ("    volumes: ['~/media:/media']\n", ProblemSeverity::Error, "relative path"),
            ("    volumes: ['../media:/media']\n", ProblemSeverity::Error, "relative path"),
            ("    volumes: ['.:/app']\n", ProblemSeverity::Error, "relative path"),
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
