//! Reads files that become part of a revision.

use std::fs::File;
use std::io::Read;
use std::path::Path;

use muster_compose::SEALED;
use muster_compose::project::Project;

/// Maximum size of a file in bytes. Every copy of the revision contains it. Docker Swarm allows half of this.
const CONTENT_MAX: u64 = 1 << 20;

/// Reads a file that a project names. A sealed project only has its own files.
pub(crate) fn read_for(project: &Project, path: &Path) -> Result<Vec<u8>, String> {
    if project.is_sealed {
        let content = project.sealed_files.read(path).map(Vec::from);
        return content.ok_or_else(|| format!("cannot read `{}`: {SEALED}", path.display()));
    }
    read(path)
}

/// Reads a file of at most [`CONTENT_MAX`] bytes. Returns the reason if that fails.
pub(crate) fn read(path: &Path) -> Result<Vec<u8>, String> {
    let failed = |error: std::io::Error| format!("cannot read `{}`: {error}", path.display());
    let mut content = Vec::new();
    let file = File::open(path).map_err(failed)?;
    file.take(CONTENT_MAX + 1).read_to_end(&mut content).map_err(failed)?;
    if content.len() as u64 > CONTENT_MAX {
        return Err(format!("`{}` is larger than 1 MiB", path.display()));
    }
    Ok(content)
}
