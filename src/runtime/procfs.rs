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
    let mut text = String::with_capacity(BUFFER_SIZE);
    // `take` keeps `File` from querying its size and position.
    File::open(path)?.take(u64::MAX).read_to_string(&mut text)?;
    Ok(text)
}
