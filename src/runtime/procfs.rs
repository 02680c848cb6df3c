//! Reads the kernel's virtual files.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

/// Large enough for most files in `/proc` and `/sys`.
const BUFFER_SIZE: usize = 4096;

/// Like [`std::fs::read_to_string`], but preallocates: these files report a size of 0, which causes many small reads.
///
/// # Errors
///
/// If the file cannot be read, or is not UTF-8.
pub fn read(path: impl AsRef<Path>) -> io::Result<String> {
    read_file(File::open(path)?)
}

fn read_file(file: File) -> io::Result<String> {
    let mut text = String::with_capacity(BUFFER_SIZE);
    // `take` keeps `File` from querying its size and position.
    file.take(u64::MAX).read_to_string(&mut text)?;
    Ok(text)
}

/// Finds the first line that starts with `key`, and parses column `index` after it.
pub fn field(text: &str, key: &str, index: usize) -> Option<u64> {
    let line = text.lines().find_map(|line| line.strip_prefix(key))?;
    line.split_ascii_whitespace().nth(index)?.parse().ok()
}

/// An open `/proc/PID` directory. Unlike its path, it is safe from PID reuse.
#[derive(Debug)]
pub struct Process(File);

impl Process {
    /// Opens the directory.
    ///
    /// # Errors
    ///
    /// If there is no such process.
    pub fn open(path: &Path) -> io::Result<Self> {
        // The trailing slash rejects other entries of `/proc`.
        File::open(path.join("")).map(Self)
    }

    /// Reads `/proc/PID/NAME`.
    ///
    /// # Errors
    ///
    /// See [`read`]. Always fails once the process has been reaped.
    #[cfg(target_os = "linux")]
    pub fn read(&self, name: &str) -> io::Result<String> {
        use rustix::fs::{Mode, OFlags, openat};
        read_file(openat(&self.0, name, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?.into())
    }

    /// Reads `/proc/PID/NAME`.
    ///
    /// # Errors
    ///
    /// Always, because only Linux has procfs.
    #[cfg(not(target_os = "linux"))]
    pub fn read(&self, _name: &str) -> io::Result<String> {
        let _ = &self.0;
        Err(io::ErrorKind::Unsupported.into())
    }
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::process::{Command, Stdio};

    use super::*;

    #[test]
    fn process_is_readable_until_it_exits() {
        let mut child = Command::new("cat").stdin(Stdio::piped()).spawn().unwrap();
        let process = Process::open(format!("/proc/{}", child.id()).as_ref()).unwrap();
        assert_eq!(field(&process.read("status").unwrap(), "Pid:", 0), Some(child.id().into()));
        child.wait().unwrap();
        assert!(process.read("status").is_err());
    }
}
