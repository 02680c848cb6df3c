//! Reads text files given on the command line.

use std::path::Path;

use crate::errors::CliError;

/// Returns the content of a file.
pub(crate) fn read(path: &Path) -> Result<String, CliError> {
    std::fs::read_to_string(path)
        .map_err(|error| CliError::user(format!("cannot read `{}`: {error}", path.display())))
}
