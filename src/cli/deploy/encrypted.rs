//! Keeps what SOPS has encrypted out of exports.

use crate::errors::CliError;
use muster_compose::Loaded;
use muster_compose::secrets::first_secret;

/// Refuses a project whose services use encrypted variables or files, for commands that write it to files.
///
/// # Errors
///
/// If a service uses any.
pub(crate) fn reject(loaded: &Loaded) -> Result<(), CliError> {
    let project = &loaded.project;
    if let Some(path) = muster_translate::encrypted_file(project) {
        return Err(CliError::user(format!(
            "cannot export the encrypted file `{}`",
            path.display()
        ))
        .hint("decrypt it with `sops decrypt` first, or set `x-sops: false` on the service"));
    }
    let files = project.configs.values().chain(project.secrets.values());
    let contents = files.filter_map(|file| project.environment.get(file.environment.as_ref()?));
    let json = serde_json::to_string(project).unwrap_or_default();
    let Some(name) = contents.chain([&json]).find_map(|text| first_secret(text)) else {
        return Ok(());
    };
    Err(CliError::user(format!("cannot export the secret variable `{name}`"))
        .hint("to write its value to the export, decrypt the env file with `sops decrypt` first"))
}
