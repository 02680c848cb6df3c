//! Hashes the inputs of a build for the image tags of an export. The hash is the same in every checkout, and ignores
//! files that the Dockerfile cannot read. Builds nothing, and tolerates missing files: the build reports those.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use sha2::{Digest, Sha256};

use super::ignore::Ignore;
use super::pack::{Source, read_ignore};
use muster_compose::dockerfile_instructions;
use muster_compose::project::{Build, Project};
use muster_model::clean_path;
use muster_os::Stat;
use muster_os::path::with_slashes;
use muster_translate::secret_detection;

/// Maximum depth of folders. Mounts can form a loop.
const DEPTH_MAX: usize = 128;
/// Maximum length of a chain of images that are built from each other.
const CHAIN_MAX: usize = 8;
/// The permissions that do not depend on the usual umasks.
const MODE_MASK: u32 = 0o755;

/// Returns the hash in hexadecimal digits. Skips the folders for which `is_export` is true.
pub fn digest(project: &Project, build: &Build, is_export: &dyn Fn(&Path) -> bool) -> String {
    let mut hasher = Hasher { state: Sha256::new(), is_export };
    hasher.add_build(project, build, 0);
    HEXLOWER.encode(&hasher.state.finalize())
}

/// Returns the text of the Dockerfile, or nothing if it is not on this machine.
pub fn dockerfile(build: &Build) -> String {
    let Source { context, dockerfile, inline } = source(build);
    let read = || fs::read(context.join(dockerfile.unwrap_or_default())).unwrap_or_default();
    inline.unwrap_or_else(|| String::from_utf8_lossy(&read()).into_owned())
}

/// Returns true if a build can read a path, which is canonical as far as it exists.
pub fn reads(build: &Build, path: &Path) -> bool {
    let source = source(build);
    let inside =
        source.context.canonicalize().ok().and_then(|context| path.strip_prefix(context).ok());
    inside.map(|name| with_slashes(&name.to_string_lossy())).is_some_and(|name| {
        Readable::of(&dockerfile(build)).includes(&name)
            && !read_ignore(&source).unwrap_or_default().ignores(&name)
    })
}

fn source(build: &Build) -> Source {
    Source {
        context: build.context.as_deref().unwrap_or(".").into(),
        dockerfile: Some(build.dockerfile.as_deref().unwrap_or("Dockerfile").into()),
        inline: build.dockerfile_inline.clone(),
    }
}

/// The part of a context that a Dockerfile can read. `None` stands for all of it.
struct Readable(Option<Vec<String>>);

impl Readable {
    fn of(dockerfile: &str) -> Self {
        let mut patterns = Vec::new();
        for (keyword, rest) in dockerfile_instructions(dockerfile) {
            let words = rest.split_whitespace();
            let flags: Vec<&str> = words.take_while(|word| word.starts_with("--")).collect();
            match keyword.as_str() {
                "COPY" | "ADD" if !flags.iter().any(|flag| flag.starts_with("--from=")) => {
                    let rest =
                        flags.iter().fold(rest.trim(), |rest, flag| rest[flag.len()..].trim());
                    let words = || rest.split_whitespace().map(str::to_owned).collect();
                    let mut paths: Vec<String> =
                        serde_json::from_str(rest).unwrap_or_else(|_| words());
                    paths.pop();
                    patterns.extend(paths.into_iter().filter(|path| !path.starts_with("<<")));
                }
                "RUN" => patterns.extend(flags.into_iter().filter_map(bind_source)),
                "ONBUILD" => return Self(None),
                "FROM" if rest.contains("onbuild") => return Self(None),
                _ => {}
            }
        }
        let clean = |path: &String| clean_path(&format!("/{path}"));
        let patterns: Vec<String> = patterns.iter().map(clean).collect();
        let is_open = |path: &String| {
            path == "/"
                || path.contains(['$', '"', '\'', '\\'])
                || path.contains("**")
                || Ignore::parse(path).is_err()
        };
        Self((!patterns.iter().any(is_open)).then_some(patterns))
    }

    /// Returns true if a path is a source, is in one, or may be a folder above one.
    fn includes(&self, path: &str) -> bool {
        self.0.is_none() || self.matching(path).next().is_some()
    }

    /// Returns true if a link at this path would be followed instead of copied.
    fn follows(&self, path: &str) -> bool {
        self.matching(path).any(|pattern| pattern.matches('/').count() > path.matches('/').count())
    }

    fn matching(&self, path: &str) -> impl Iterator<Item = &String> {
        self.0.iter().flatten().filter(move |pattern| {
            let start: Vec<&str> = pattern.split('/').take(path.split('/').count() + 1).collect();
            Ignore::parse(&start.join("/")).is_ok_and(|start| start.ignores(path))
        })
    }
}

/// Returns the path in the context that a flag of `RUN` mounts.
fn bind_source(flag: &str) -> Option<String> {
    let options = flag.strip_prefix("--mount=")?.trim_matches(['"', '\'']);
    let get = |key: &str| options.split(',').find_map(|option| option.strip_prefix(key));
    let is_context = get("type=").is_none_or(|kind| kind == "bind") && get("from=").is_none();
    is_context.then(|| get("source=").or(get("src=")).unwrap_or(".").to_owned())
}

struct Hasher<'a> {
    state: Sha256,
    is_export: &'a dyn Fn(&Path) -> bool,
}

impl Hasher<'_> {
    fn add(&mut self, part: impl AsRef<[u8]>) {
        self.state.update((part.as_ref().len() as u64).to_be_bytes());
        self.state.update(part);
    }

    fn add_build(&mut self, project: &Project, build: &Build, depth: usize) {
        // A short hash of a weak password could be reversed.
        let args = build.args.iter().map(|(name, value)| {
            (name, value.as_ref().filter(|value| !secret_detection::is_variable(name, value)))
        });
        let Build { target, labels, platforms, network, extra_hosts, secrets, .. } = build;
        let options =
            (args.collect::<Vec<_>>(), target, labels, platforms, network, extra_hosts, secrets);
        self.add(serde_json::to_vec(&options).expect("all keys are strings"));
        let text = dockerfile(build);
        self.add(&text);
        self.add_context(&source(build), &Readable::of(&text));
        for (name, context) in &build.additional_contexts {
            self.add(name);
            let source = Source { context: context.into(), dockerfile: None, inline: None };
            self.add_context(&source, &Readable(None));
        }
        let instructions = dockerfile_instructions(&text);
        let bases = instructions.iter().filter(|(keyword, _)| keyword == "FROM");
        let bases: Vec<&str> = bases.flat_map(|(_, rest)| rest.split_whitespace()).collect();
        for (key, service) in project.services.iter().filter(|_| depth < CHAIN_MAX) {
            let is_base = service.image.as_deref().is_some_and(|image| bases.contains(&image))
                || build
                    .additional_contexts
                    .values()
                    .any(|one| one.strip_prefix("service:") == Some(key));
            if let Some(base) = service.build.as_ref().filter(|base| is_base && *base != build) {
                self.add_build(project, base, depth + 1);
            }
        }
    }

    fn add_context(&mut self, source: &Source, readable: &Readable) {
        // The loader has made folders absolute, so this is an address.
        if source.context.is_relative() {
            return self.add(source.context.as_os_str().as_encoded_bytes());
        }
        let ignore = read_ignore(source).unwrap_or_default();
        let mut waiting = vec![PathBuf::new()];
        while let Some(folder) = waiting.pop() {
            let entries = fs::read_dir(source.context.join(&folder)).into_iter().flatten();
            let mut entries: Vec<_> = entries.flatten().collect();
            entries.sort_by_key(fs::DirEntry::file_name);
            for entry in entries.iter().filter(|entry| entry.file_name() != ".git") {
                let (path, full) = (folder.join(entry.file_name()), entry.path());
                let name = with_slashes(&path.to_string_lossy());
                let Some(found) = entry.metadata().ok().filter(|_| readable.includes(&name)) else {
                    continue;
                };
                if found.is_dir() {
                    let is_needed = !ignore.ignores(&name) || ignore.has_exceptions();
                    if is_needed && path.iter().count() < DEPTH_MAX && !(self.is_export)(&full) {
                        waiting.push(path);
                    }
                } else if ignore.ignores(&name) {
                    continue;
                } else if found.is_file() {
                    self.add(&name);
                    self.add((Stat::of(&found).mode & MODE_MASK).to_be_bytes());
                    self.add(hash_file(&full).unwrap_or_default());
                } else if let Ok(target) = fs::read_link(&full) {
                    if readable.follows(&name) {
                        return self.add_context(source, &Readable(None));
                    }
                    self.add(&name);
                    self.add(target.as_os_str().as_encoded_bytes());
                }
            }
        }
    }
}

fn hash_file(path: &Path) -> io::Result<Vec<u8>> {
    let (mut reader, mut state) = (BufReader::new(File::open(path)?), Sha256::new());
    while !reader.fill_buf()?.is_empty() {
        state.update(reader.buffer());
        reader.consume(reader.buffer().len());
    }
    Ok(state.finalize().to_vec())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the digest of a new context in which one file and one argument have other values.
    fn digest_with(dockerfile: &str, changed: &str) -> String {
        let folder = tempfile::tempdir().unwrap();
        for path in ["a.py", "my notes", "src/deep/b.py", "src/x.log", ".git/HEAD", "out/a.yaml"] {
            let full = folder.path().join(path);
            fs::create_dir_all(full.parent().unwrap()).unwrap();
            fs::write(full, if path == changed { "new" } else { "old" }).unwrap();
        }
        fs::write(folder.path().join(".dockerignore"), "**/*.log").unwrap();
        fs::write(folder.path().join("Dockerfile"), format!("FROM x\n{dockerfile}")).unwrap();
        std::os::unix::fs::symlink("src", folder.path().join("link")).unwrap();
        let arg = |name: &str| (name.to_owned(), Some(format!("Zx81-{}", name == changed)));
        let build = Build {
            context: Some(folder.path().display().to_string()),
            args: ["VERSION", "NPM_TOKEN"].map(arg).into(),
            ..Build::default()
        };
        digest(&Project::default(), &build, &|path| path.ends_with("out"))
    }

    #[test]
    fn digest_changes_only_with_the_inputs_of_the_image() {
        let cases = [
            ("COPY . .", "a.py", true),
            ("COPY . .", "src/x.log", false),
            ("COPY . .", ".git/HEAD", false),
            ("COPY . .", "out/a.yaml", false),
            ("COPY --chown=1 ./src/ /a.py", "src/deep/b.py", true),
            ("COPY --chown=1 ./src/ /a.py", "a.py", false),
            ("ADD s*/deep/*.py /", "src/deep/b.py", true),
            ("COPY [\"my notes\", \"/\"]", "my notes", true),
            ("COPY --from=x a.py /", "a.py", false),
            ("COPY $FILE /", "a.py", true),
            ("COPY link/deep /", "src/deep/b.py", true),
            ("RUN --mount=target=/x true", "a.py", true),
            ("RUN --mount=type=bind,source=src,target=/x true", "a.py", false),
            ("RUN --mount=type=cache,target=/x true", "a.py", false),
            ("", "VERSION", true),
            ("", "NPM_TOKEN", false),
        ];
        for (text, changed, differs) in cases {
            assert_eq!(
                digest_with(text, "") != digest_with(text, changed),
                differs,
                "{text}: {changed}"
            );
        }
    }
}
