//! Packs a build context as tar, and computes a hash of everything that affects the image.

use std::collections::BTreeMap;
use std::fs::{self, File, Metadata};
use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::ignore::Ignore;
use crate::FileError;
use muster_docker::BuildImage;
use muster_model::sha256_hex;
use muster_os::Stat;
use muster_os::path::with_slashes;

/// Maximum depth of folders. Mounts can form a loop.
const DEPTH_MAX: usize = 128;
/// Number of hexadecimal digits of the hash in a tag.
const TAG_DIGITS: usize = 12;
/// Name in the tar for a Dockerfile outside the context.
const EXTERNAL_DOCKERFILE: &str = ".muster.Dockerfile";

/// Build context and Dockerfile.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Source {
    /// Folder of the context.
    pub context: PathBuf,
    /// Path of the Dockerfile: relative to the context, or absolute. An additional context has none.
    pub dockerfile: Option<PathBuf>,
    /// Content of the Dockerfile, instead of a file.
    pub inline: Option<String>,
}

/// A packed build context.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PackedContext {
    /// Path of the Dockerfile in the tar.
    pub dockerfile: String,
    /// Number of files.
    pub files: usize,
    /// Size of the files in bytes.
    pub bytes: u64,
    /// Hash of names, types, permissions and content. Times and owners are not included, so that a
    /// new checkout has the same hash.
    pub hash: String,
}

/// Returns the tag of an image: `muster-` and part of a hash of everything that affects the image. `context` is the
/// hash or address of the build context, and `contexts` has those of the additional contexts by name.
pub fn tag(build: &BuildImage, context: &str, contexts: &BTreeMap<String, String>) -> String {
    let BuildImage {
        reference: _,
        dockerfile,
        args,
        target,
        labels,
        pull: _,
        no_cache: _,
        network: _,
        shm_size: _,
        kit,
    } = build;
    let definition = (context, dockerfile, args, target, labels);
    // Leave out unused settings, so that the tag is the same as in older versions, which do not have them.
    let definition = match (&kit.platform, contexts.is_empty()) {
        (None, true) => serde_json::to_vec(&definition),
        (platform, _) => serde_json::to_vec(&(definition, platform, contexts)),
    };
    let definition = definition.expect("strings and maps of strings");
    format!("muster-{}", &sha256_hex(&definition)[..TAG_DIGITS])
}

/// Writes the context as tar to `out`. Yields after each file.
///
/// # Errors
///
/// If a file cannot be read, `.dockerignore` is invalid, or `out` fails.
pub async fn pack(source: &Source, out: impl Write) -> Result<PackedContext, FileError> {
    let context = &source.context;
    if !context.is_dir() {
        let message = format!("build context `{}` is not a folder", context.display());
        return Err(
            FileError::user(message).hint("use a path relative to the folder of the Compose file")
        );
    }
    let (dockerfile, outside) = dockerfile(source)?;
    let ignore = read_ignore(source)?;
    let mut packer =
        Packer { tar: tar::Builder::new(out), digest: Sha256::new(), files: 0, bytes: 0 };
    let mut waiting = vec![(String::new(), 0)];
    while let Some((path, depth)) = waiting.pop() {
        let full = context.join(&path);
        let found = fs::symlink_metadata(&full).map_err(|error| read_error(&full, &error))?;
        let always = path == dockerfile || path == ".dockerignore";
        let ignored = !path.is_empty() && !always && ignore.ignores(&path);
        let is_needed =
            !ignored || ignore.has_exceptions() || Path::new(&dockerfile).starts_with(&path);
        if found.is_dir() && depth < DEPTH_MAX && is_needed {
            // Sorted in reverse on a stack, so that the tar does not depend on the file system.
            let mut names = names(&full)?;
            names.sort_by(|a, b| b.cmp(a));
            let join = |name| if path.is_empty() { name } else { format!("{path}/{name}") };
            waiting.extend(names.into_iter().map(|name| (join(name), depth + 1)));
        }
        if !ignored && !path.is_empty() {
            packer.add(&full, &path, &found).map_err(|error| read_error(&full, &error))?;
        }
        tokio::task::yield_now().await;
    }
    if let Some(text) = outside {
        packer.add_text(&dockerfile, &text).map_err(|error| read_error(context, &error))?;
    }
    packer.finish(dockerfile).map_err(|error| read_error(context, &error))
}

/// Returns the path of the Dockerfile in the tar, and its content if it is outside the context.
fn dockerfile(source: &Source) -> Result<(String, Option<Vec<u8>>), FileError> {
    let Some(dockerfile) = &source.dockerfile else { return Ok((String::new(), None)) };
    if let Some(text) = &source.inline {
        return Ok((EXTERNAL_DOCKERFILE.to_owned(), Some(text.clone().into_bytes())));
    }
    let full = source.context.join(dockerfile);
    let missing = |error: io::Error| {
        FileError::user(format!("cannot read Dockerfile `{}`: {error}", full.display()))
            .hint("use a path relative to `build.context`")
    };
    let real = full.canonicalize().map_err(missing)?;
    let context = source.context.canonicalize().map_err(missing)?;
    match real.strip_prefix(&context).ok().and_then(Path::to_str) {
        // Use the real path: a link could lead to an ignored file.
        Some(inside) => Ok((with_slashes(inside), None)),
        None => Ok((EXTERNAL_DOCKERFILE.to_owned(), Some(fs::read(&full).map_err(missing)?))),
    }
}

/// Reads `<Dockerfile>.dockerignore`, or else `.dockerignore`.
///
/// # Errors
///
/// If the file is invalid or cannot be read.
pub fn read_ignore(source: &Source) -> Result<Ignore, FileError> {
    let own = source.dockerfile.as_ref().map(|dockerfile| {
        let mut path = source.context.join(dockerfile).into_os_string();
        path.push(".dockerignore");
        PathBuf::from(path)
    });
    for path in own.into_iter().chain([source.context.join(".dockerignore")]) {
        match fs::read_to_string(&path) {
            Ok(text) => {
                return Ignore::parse(&text).map_err(|(line, reason)| {
                    FileError::user(format!("{}:{line}: {reason}", path.display()))
                });
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(read_error(&path, &error)),
        }
    }
    Ok(Ignore::default())
}

fn names(folder: &Path) -> Result<Vec<String>, FileError> {
    let invalid = |name| io::Error::other(format!("the name {name:?} is not UTF-8"));
    let read = || -> io::Result<Vec<String>> {
        fs::read_dir(folder)?
            .map(|entry| entry?.file_name().into_string().map_err(invalid))
            .collect()
    };
    read().map_err(|error| read_error(folder, &error))
}

fn read_error(path: &Path, error: &io::Error) -> FileError {
    FileError::user(format!("cannot pack `{}` for the build: {error}", path.display()))
        .hint("exclude files with `.dockerignore`")
}

struct Packer<W: Write> {
    tar: tar::Builder<W>,
    digest: Sha256,
    files: usize,
    bytes: u64,
}

impl<W: Write> Packer<W> {
    fn add(&mut self, full: &Path, path: &str, found: &Metadata) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        let stat = Stat::of(found);
        header.set_mode(stat.mode);
        header.set_mtime(stat.mtime);
        let kind = found.file_type();
        if kind.is_dir() {
            header.set_entry_type(tar::EntryType::Directory);
            header.set_size(0);
            self.hash_entry(b'd', path, &header, 0);
            return self.tar.append_data(&mut header, path, io::empty());
        }
        if kind.is_symlink() {
            let target = fs::read_link(full)?;
            header.set_entry_type(tar::EntryType::Symlink);
            header.set_size(0);
            let bytes = target.as_os_str().as_encoded_bytes();
            self.hash_entry(b'l', path, &header, bytes.len() as u64);
            self.digest.update(bytes);
            self.files += 1;
            return self.tar.append_link(&mut header, path, &target);
        }
        if !kind.is_file() {
            // Docker cannot copy special files either, and a stale socket must not stop a build.
            return Ok(());
        }
        self.add_file(&mut header, path, File::open(full)?, found.len())
    }

    fn add_text(&mut self, path: &str, text: &[u8]) -> io::Result<()> {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        self.add_file(&mut header, path, text, text.len() as u64)
    }

    fn add_file(
        &mut self,
        header: &mut tar::Header,
        path: &str,
        content: impl Read,
        size: u64,
    ) -> io::Result<()> {
        header.set_entry_type(tar::EntryType::Regular);
        header.set_size(size);
        self.hash_entry(b'f', path, header, size);
        // A file that grows in the meantime must not corrupt the tar.
        let mut reader =
            HashingReader { inner: content.take(size), digest: &mut self.digest, read: 0 };
        self.tar.append_data(header, path, &mut reader)?;
        if reader.read != size {
            return Err(io::Error::other("it changed while being read"));
        }
        self.files += 1;
        self.bytes += size;
        Ok(())
    }

    /// Adds an entry to the hash. All parts have a fixed length or a length prefix, so that
    /// different contexts cannot have the same input.
    fn hash_entry(&mut self, kind: u8, path: &str, header: &tar::Header, size: u64) {
        self.digest.update([kind]);
        self.digest.update((path.len() as u64).to_be_bytes());
        self.digest.update(path.as_bytes());
        self.digest.update(header.mode().unwrap_or_default().to_be_bytes());
        self.digest.update(size.to_be_bytes());
    }

    fn finish(self, dockerfile: String) -> io::Result<PackedContext> {
        self.tar.into_inner()?.flush()?;
        let hash = self.digest.finalize().iter().map(|byte| format!("{byte:02x}")).collect();
        Ok(PackedContext { dockerfile, files: self.files, bytes: self.bytes, hash })
    }
}

struct HashingReader<'d, R> {
    inner: R,
    digest: &'d mut Sha256,
    read: u64,
}

impl<R: Read> Read for HashingReader<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.inner.read(buffer)?;
        self.digest.update(&buffer[..read]);
        self.read += read as u64;
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn write(folder: &Path, files: &[(&str, &str)]) {
        for (path, text) in files {
            let path = folder.join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
    }

    fn source(context: &Path) -> Source {
        let dockerfile = Some("Dockerfile".into());
        Source { context: context.to_owned(), dockerfile, inline: None }
    }

    async fn packed(source: &Source) -> (PackedContext, BTreeMap<String, String>) {
        let mut bytes = Vec::new();
        let packed = pack(source, &mut bytes).await.unwrap();
        let mut archive = tar::Archive::new(bytes.as_slice());
        let entries = archive.entries().unwrap().map(|entry| {
            let mut entry = entry.unwrap();
            let path = entry.path().unwrap().to_str().unwrap().to_owned();
            let mut text = String::new();
            entry.read_to_string(&mut text).unwrap();
            (path, text)
        });
        (packed, entries.collect())
    }

    #[tokio::test]
    async fn ignored_files_are_excluded_except_the_dockerfile() {
        let folder = tempfile::tempdir().unwrap();
        let files = [
            ("Dockerfile", "FROM scratch"),
            (".dockerignore", "*\n!src"),
            ("src/main.rs", "fn main() {}"),
            ("secret", "x"),
            ("target/a", "x"),
        ];
        write(folder.path(), &files);
        let (packed, entries) = packed(&source(folder.path())).await;
        let names: Vec<&str> = entries.keys().map(String::as_str).collect();
        assert_eq!(names, [".dockerignore", "Dockerfile", "src", "src/main.rs"]);
        assert_eq!(entries["src/main.rs"], "fn main() {}");
        assert_eq!((packed.dockerfile.as_str(), packed.files), ("Dockerfile", 3));
    }

    #[tokio::test]
    async fn dockerfile_in_an_ignored_folder_is_packed() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), &[("ci/Dockerfile", ""), ("ci/key", ""), (".dockerignore", "ci")]);
        let source = Source { dockerfile: Some("ci/Dockerfile".into()), ..source(folder.path()) };
        let names: Vec<String> = packed(&source).await.1.into_keys().collect();
        assert_eq!(names, [".dockerignore", "ci/Dockerfile"]);
    }

    #[tokio::test]
    async fn dockerfile_specific_ignore_file_wins() {
        let folder = tempfile::tempdir().unwrap();
        let files = [
            ("Dockerfile", ""),
            ("Dockerfile.dockerignore", "a\n*.dockerignore"),
            (".dockerignore", "b"),
            ("a", ""),
            ("b", ""),
        ];
        write(folder.path(), &files);
        let (_, entries) = packed(&source(folder.path())).await;
        let names: Vec<&str> = entries.keys().map(String::as_str).collect();
        assert_eq!(names, [".dockerignore", "Dockerfile", "b"]);
    }

    #[tokio::test]
    async fn tag_depends_only_on_content_and_definition() {
        let (dir, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        for folder in [&dir, &two] {
            write(folder.path(), &[("Dockerfile", "FROM scratch"), ("a", "1"), ("b/c", "2")]);
        }
        // Another time of change is no change.
        let file = File::options().append(true).open(two.path().join("a")).unwrap();
        file.set_modified(std::time::SystemTime::UNIX_EPOCH).unwrap();
        let build = BuildImage { dockerfile: "Dockerfile".to_owned(), ..BuildImage::default() };
        let tag = |packed: &PackedContext, build| super::tag(build, &packed.hash, &BTreeMap::new());
        let first = packed(&source(dir.path())).await.0;
        let second = packed(&source(two.path())).await.0;
        assert_eq!(tag(&first, &build), tag(&second, &build));
        assert_eq!(tag(&first, &build).len(), "muster-".len() + TAG_DIGITS);
        let other = BuildImage { target: Some("final".to_owned()), ..build.clone() };
        assert_ne!(tag(&first, &build), tag(&first, &other));
        let forced = BuildImage { no_cache: true, ..build.clone() };
        assert_eq!(tag(&first, &build), tag(&first, &forced));
        let contexts = BTreeMap::from([("docs".to_owned(), "hash".to_owned())]);
        assert_ne!(tag(&first, &build), super::tag(&build, &first.hash, &contexts));
        write(two.path(), &[("b/c", "3")]);
        let third = packed(&source(two.path())).await.0;
        assert_ne!(tag(&first, &build), tag(&third, &build));
    }

    #[tokio::test]
    async fn dockerfile_may_be_external_or_inline() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), &[("web/a", "1"), ("docker/web.Dockerfile", "FROM a")]);
        let mut source = source(&folder.path().join("web"));
        source.dockerfile = Some("../docker/web.Dockerfile".into());
        let (result, entries) = packed(&source).await;
        assert_eq!(entries[&result.dockerfile], "FROM a");
        source.inline = Some("FROM b".to_owned());
        let (result, entries) = packed(&source).await;
        assert_eq!(entries[&result.dockerfile], "FROM b");
    }

    #[tokio::test]
    async fn additional_context_needs_no_dockerfile() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), &[("a", "1"), ("b", "2"), (".dockerignore", "b")]);
        let source = Source { dockerfile: None, ..source(folder.path()) };
        let (_, entries) = packed(&source).await;
        let names: Vec<&str> = entries.keys().map(String::as_str).collect();
        assert_eq!(names, [".dockerignore", "a"]);
    }

    #[tokio::test]
    async fn symlinks_are_preserved_and_sockets_skipped() {
        let folder = tempfile::tempdir().unwrap();
        write(folder.path(), &[("Dockerfile", "")]);
        std::os::unix::fs::symlink("/nowhere", folder.path().join("link")).unwrap();
        let _socket = std::os::unix::net::UnixListener::bind(folder.path().join("socket")).unwrap();
        let (_, entries) = packed(&source(folder.path())).await;
        let names: Vec<&str> = entries.keys().map(String::as_str).collect();
        assert_eq!(names, ["Dockerfile", "link"]);
    }

    #[tokio::test]
    async fn error_names_the_missing_path() {
        let folder = tempfile::tempdir().unwrap();
        let error = pack(&source(&folder.path().join("no")), io::sink()).await.unwrap_err();
        assert!(error.to_string().contains("is not a folder"), "{error}");
        let error = pack(&source(folder.path()), io::sink()).await.unwrap_err();
        assert!(error.to_string().starts_with("cannot read Dockerfile `"), "{error}");
        write(folder.path(), &[("Dockerfile", ""), (".dockerignore", "\n[x")]);
        let error = pack(&source(folder.path()), io::sink()).await.unwrap_err();
        assert!(error.to_string().ends_with(".dockerignore:2: a `[` has no `]`"), "{error}");
    }
}
