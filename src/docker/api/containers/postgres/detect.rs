//! Recognizes PostgreSQL servers by their command line, and data directories by their files.

use std::collections::VecDeque;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use tokio::fs;
use tokio::io::AsyncReadExt;
use tokio::time::timeout;

use crate::EngineError;
use muster_model::clean_path;

/// Long enough for a disk to spin up. A file server that is down must not block other containers.
const DISK_TIMEOUT: Duration = Duration::from_secs(30);
/// Depth of the search for a data directory in a mount, as in `postgresql/15/main`.
const DEPTH_MAX: usize = 3;
/// Maximum number of directory entries that the search reads. A mount may hold a photo library.
const ENTRIES_MAX: usize = 1000;
/// Maximum number of bytes to read from a file of the server.
const FILE_SIZE_MAX: u64 = 16 << 10;

/// Returns true if a command line starts the server, rather than a client or a tool of the same image.
pub(super) fn is_server(command: &str) -> bool {
    server_options(command).is_some()
}

/// Returns the data directory from `-D` or `PGDATA`, or `None` if the command does not start a server.
pub(super) fn data_dir(command: &str, pgdata: Option<&str>) -> Option<String> {
    let options = server_options(command)?;
    let named = options.into_iter().skip_while(|word| *word != "-D").nth(1);
    named.filter(|path| path.starts_with('/')).or(pgdata).map(clean_path)
}

fn server_options(command: &str) -> Option<Vec<&str>> {
    let words = Vec::from_iter(command.split_whitespace().map(|it| it.trim_matches(['\'', '"'])));
    let start = (0..words.len()).find(|at| {
        let (before, word) = (at.checked_sub(1).map_or("", |at| words[at]), words[*at]);
        let is_program = before.ends_with(".sh")
            || matches!(before, "" | "--" | "exec" | "&&" | "|")
            || before.starts_with('-') && before.ends_with('c')
            || before.ends_with(';');
        match word.rsplit('/').next() {
            Some("postgres" | "postmaster") => is_program,
            Some("pg_ctl") => words[*at..]
                .iter()
                .any(|it| matches!(it.trim_end_matches(';'), "start" | "restart")),
            // The official entrypoint passes bare options to the server.
            _ => before.ends_with("entrypoint.sh") && word.starts_with('-'),
        }
    })?;
    let only_prints = |word: &&str| matches!(*word, "--version" | "-V" | "--help" | "-C");
    Some(words[start..].to_vec()).filter(|options| !options.iter().any(only_prints))
}

/// Returns the id of a server process on a data directory. PostgreSQL makes that its working directory.
pub(super) async fn server_process(folder: &Path) -> Result<Option<u32>, EngineError> {
    // Do not rely on `postmaster.pid`: a server can outlive that file by up to a minute.
    let unreadable = |error| unverified(format!("cannot read `/proc`: {error}"));
    let mut processes = fs::read_dir("/proc").await.map_err(unreadable)?;
    while let Some(process) = processes.next_entry().await.map_err(unreadable)? {
        let Ok(pid) = process.file_name().to_string_lossy().parse() else { continue };
        let name = fs::read_to_string(process.path().join("comm")).await.unwrap_or_default();
        if matches!(name.trim_end(), "postgres" | "postmaster")
            && is_same_folder(folder, &process.path().join("cwd")).await?
        {
            return Ok(Some(pid));
        }
    }
    Ok(None)
}

/// Returns true if two paths lead to one folder, through whatever links and bind mounts. The folder need not exist yet.
pub(super) async fn is_same_folder(ours: &Path, theirs: &Path) -> Result<bool, EngineError> {
    if ours == theirs {
        return Ok(true);
    }
    let (own, other) =
        tokio::join!(read_disk(ours, identity(ours)), timeout(DISK_TIMEOUT, identity(theirs)));
    // If only the other folder's disk hangs, the folders differ.
    Ok(own?.is_some_and(|own| other == Ok(Some(own))))
}

/// Waits for a read from a folder of the starting container. Without its result, the container must not start.
async fn read_disk<T>(folder: &Path, read: impl Future<Output = T>) -> Result<T, EngineError> {
    timeout(DISK_TIMEOUT, read).await.map_err(|_| {
        let (folder, seconds) = (folder.display(), DISK_TIMEOUT.as_secs());
        unverified(format!("`{folder}` did not respond within {seconds} s; check its disk"))
    })
}

fn unverified(detail: String) -> EngineError {
    let action = "check that no PostgreSQL server uses the data".to_owned();
    EngineError::Refused { action, status: 503, detail }
}

/// Returns the device and inode of the nearest existing ancestor, and the path below it.
async fn identity(path: &Path) -> Option<(u64, u64, &Path)> {
    for ancestor in path.ancestors().filter(|it| it.is_absolute()) {
        if let Ok(found) = fs::metadata(ancestor).await {
            return Some((found.dev(), found.ino(), path.strip_prefix(ancestor).ok()?));
        }
    }
    None
}

/// Searches a folder that a container mounts at `target` for a data directory that the container would serve.
pub(super) async fn find_data_dir(
    folder: &Path,
    target: &str,
    pgdata: Option<&str>,
) -> Result<Option<PathBuf>, EngineError> {
    let search = async {
        let mut queue = VecDeque::from([(folder.to_owned(), PathBuf::from(target), 0)]);
        let mut n_entries = 0;
        while let Some((folder, target, depth)) = queue.pop_front() {
            if fs::try_exists(folder.join("global/pg_control")).await.unwrap_or(false) {
                if pgdata.map(Path::new) == Some(&target) || was_served_at(&folder, &target).await {
                    return Some(folder);
                }
            } else if depth < DEPTH_MAX
                && let Ok(mut entries) = fs::read_dir(&folder).await
            {
                while n_entries < ENTRIES_MAX
                    && let Ok(Some(entry)) = entries.next_entry().await
                {
                    n_entries += 1;
                    if entry.file_type().await.is_ok_and(|kind| kind.is_dir()) {
                        queue.push_back((entry.path(), target.join(entry.file_name()), depth + 1));
                    }
                }
            }
        }
        None
    };
    read_disk(folder, search).await
}

/// Returns true if the last server saw a data directory at `target`. Backup tools and file browsers see it elsewhere.
async fn was_served_at(folder: &Path, target: &Path) -> bool {
    for path in ["postmaster.pid", "postmaster.opts"].map(|name| folder.join(name)) {
        let mut text = String::new();
        // Only read regular files: the container could have planted a FIFO or a symlink.
        if fs::symlink_metadata(&path).await.is_ok_and(|found| found.is_file())
            && let Ok(file) = fs::File::open(&path).await
            && file.take(FILE_SIZE_MAX).read_to_string(&mut text).await.is_ok()
            && text.split(['\n', '"']).any(|word| Path::new(word) == target)
        {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_server_commands_have_a_data_directory() {
        for (command, expected) in [
            ("docker-entrypoint.sh postgres", Some("/pg")),
            ("docker-entrypoint.sh -c max_connections=200", Some("/pg")),
            ("/usr/local/bin/immich-docker-entrypoint.sh postgres -c a=b", Some("/pg")),
            ("/usr/lib/postgresql/15/bin/postgres -D /other/", Some("/other")),
            ("sh -c 'chown postgres /key && exec postgres -D $PGDATA'", Some("/pg")),
            ("sh -c 'pg_ctl -w start; psql'", Some("/pg")),
            ("docker-entrypoint.sh pg_ctl status", None),
            ("bash -ec 'postgres -p 5433'", Some("/pg")),
            ("/start.sh postgres", Some("/pg")),
            ("docker-entrypoint.sh postgres --version", None),
            ("docker-entrypoint.sh psql -U postgres", None),
            ("docker-entrypoint.sh sh -c 'pg_dump -h db postgres'", None),
            ("docker-entrypoint.sh bash", None),
        ] {
            assert_eq!(data_dir(command, Some("/pg/")).as_deref(), expected, "{command}");
        }
        assert_eq!(data_dir("docker-entrypoint.sh --appendonly yes", None), None);
    }

    #[tokio::test(start_paused = true)]
    async fn unresponsive_disk_is_an_error() {
        let error = read_disk(Path::new("/pg"), std::future::pending::<()>()).await.unwrap_err();
        assert!(error.sentence().contains("`/pg` did not respond within 30 s"), "{error}");
    }

    #[tokio::test]
    async fn folders_are_compared_through_links_before_they_exist() {
        let root = tempfile::tempdir().unwrap();
        let path = |name: &str| root.path().join(name);
        fs::create_dir(path("real")).await.unwrap();
        fs::symlink("real", path("link")).await.unwrap();
        assert!(is_same_folder(&path("real"), &path("link")).await.unwrap());
        assert!(is_same_folder(&path("real/new"), &path("link/new")).await.unwrap());
        assert!(!is_same_folder(&path("real/new"), &path("link/other")).await.unwrap());
    }

    #[tokio::test]
    async fn data_directory_only_counts_at_the_path_of_its_server() {
        let root = tempfile::tempdir().unwrap();
        let data = root.path().join("15/main");
        fs::create_dir_all(data.join("global")).await.unwrap();
        fs::write(data.join("global/pg_control"), "").await.unwrap();
        fs::write(data.join("postmaster.opts"), "postgres \"-D\" \"/db/15/main\"\n").await.unwrap();
        assert_eq!(find_data_dir(root.path(), "/db", None).await.unwrap(), Some(data.clone()));
        assert_eq!(find_data_dir(root.path(), "/backup", None).await.unwrap(), None);
        assert_eq!(
            find_data_dir(root.path(), "/pg", Some("/pg/15/main")).await.unwrap(),
            Some(data)
        );
    }
}
