//! A witness in a folder of a file server. Needs no locks, links or renames.

use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rustix::fs::{Advice, OFlags, fadvise};
use tokio::sync::{Semaphore, oneshot};

use crate::Settings;
use crate::error::{FILE_MAX, TIMEOUT, WitnessError};

/// Files are padded to a multiple of this, so that a cached size stays correct.
const BLOCK_SIZE: usize = 4096;

pub(crate) struct Folder {
    path: PathBuf,
    /// Allows one operation at a time: writes stay in order, and a hung mount takes only one thread.
    turn: Arc<Semaphore>,
}

impl Folder {
    pub(crate) fn new(name: &str, settings: &Settings) -> Result<Self, WitnessError> {
        if !settings.location.starts_with('/') {
            return Err(WitnessError::Location("it must begin with `/` or `s3:`"));
        }
        if !settings.environment.is_empty() || settings.ca_certificate.is_some() {
            return Err(WitnessError::Location("a folder takes no keys or certificate"));
        }
        Ok(Self {
            path: Path::new(&settings.location).join(name),
            turn: Arc::new(Semaphore::new(1)),
        })
    }

    /// Creates the cluster's folder. Nothing else does, so an empty mount point never passes for the witness.
    pub(crate) async fn create(&self) -> Result<(), WitnessError> {
        let path = self.path.clone();
        self.run(move || tolerate(fs::create_dir(path), ErrorKind::AlreadyExists).map(drop)).await
    }

    /// Overwrites a file in place. After a rename, NFS clients could keep reading the old one.
    pub(crate) async fn write(&self, name: &str, mut content: Vec<u8>) -> Result<(), WitnessError> {
        let path = self.path.join(name);
        content.resize(content.len().next_multiple_of(BLOCK_SIZE), b' ');
        self.run(move || {
            let mut file = open(File::options().write(true).create(true).truncate(false), &path)?;
            file.write_all(&content)?;
            file.sync_data()
        })
        .await
    }

    pub(crate) async fn read(&self, name: &str) -> Result<Option<Vec<u8>>, WitnessError> {
        let (folder, path) = (self.path.clone(), self.path.join(name));
        let read = move || {
            // Opening the folder makes an NFS client revalidate the names that it has cached as missing.
            drop(fs::read_dir(folder)?);
            let file = open(File::options().read(true), &path)?;
            // Coarse timestamps on the server would keep outdated pages in the cache.
            fadvise(&file, 0, None, Advice::DontNeed)?;
            let mut content = Vec::new();
            file.take(FILE_MAX as u64).read_to_end(&mut content)?;
            Ok(content)
        };
        self.run(move || tolerate(read(), ErrorKind::NotFound)).await
    }

    pub(crate) async fn remove(&self, name: &str, with_folder: bool) -> Result<(), WitnessError> {
        let (folder, path) = (self.path.clone(), self.path.join(name));
        self.run(move || {
            tolerate(fs::remove_file(path), ErrorKind::NotFound)?;
            if with_folder {
                tolerate(fs::remove_dir(folder), ErrorKind::DirectoryNotEmpty)?;
            }
            Ok(())
        })
        .await
    }

    /// Runs an operation on its own thread. In the runtime's pool, a hung one would keep the agent from stopping.
    async fn run<T: Send + 'static>(
        &self,
        operation: impl FnOnce() -> io::Result<T> + Send + 'static,
    ) -> Result<T, WitnessError> {
        let work = async {
            let turn = Arc::clone(&self.turn).acquire_owned().await.map_err(io::Error::other)?;
            let (reply, result) = oneshot::channel();
            std::thread::Builder::new().name("witness".to_owned()).spawn(move || {
                // The caller may have timed out.
                let _ = reply.send(operation());
                drop(turn);
            })?;
            result.await.map_err(io::Error::other)?
        };
        let result =
            tokio::time::timeout(TIMEOUT, work).await.map_err(|_| WitnessError::Timeout)?;
        result.map_err(|error| match error.kind() {
            ErrorKind::NotFound => WitnessError::MissingFolder,
            _ => WitnessError::Io(error),
        })
    }
}

/// Opens a file without following a link, through which other users of the share could redirect the agent's writes.
fn open(options: &mut OpenOptions, path: &Path) -> io::Result<File> {
    options.custom_flags(OFlags::NOFOLLOW.bits().cast_signed()).open(path)
}

fn tolerate<T>(result: io::Result<T>, kind: ErrorKind) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == kind => Ok(None),
        result => result.map(Some),
    }
}
