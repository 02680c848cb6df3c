//! Gets the passphrase of a backup. There is no option for the passphrase itself, because other users could see it in
//! the process list.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use age::secrecy::SecretString;

use crate::Context;
use crate::errors::CliError;
use crate::ui::terminal;

/// Environment variable for `cron` and scripts.
const ENV_VAR: &str = "MUSTER_BACKUP_PASSPHRASE";
const PROMPT: &str = "passphrase";
/// Maximum length of a passphrase in bytes.
const LENGTH_MAX: u64 = 4096;

#[derive(Debug, clap::Args)]
pub(super) struct PassphraseArgs {
    /// File with the passphrase in its first line [default: the variable MUSTER_BACKUP_PASSPHRASE, else a prompt]
    #[arg(long, value_name = "FILE")]
    passphrase_file: Option<PathBuf>,
}

impl PassphraseArgs {
    /// Returns the passphrase. Prompts twice for a new one.
    ///
    /// # Errors
    ///
    /// When there is none.
    pub(super) async fn get(
        &self,
        is_new: bool,
        context: &Context,
    ) -> Result<SecretString, CliError> {
        let passphrase = match (&self.passphrase_file, std::env::var(ENV_VAR)) {
            (Some(path), _) => first_line(PROMPT, path)?,
            (None, Ok(passphrase)) if !passphrase.is_empty() => passphrase,
            (None, Err(std::env::VarError::NotUnicode(_))) => {
                return Err(CliError::user(format!("`{ENV_VAR}` is not valid UTF-8")));
            }
            (None, _) if terminal::can_prompt() => prompt(PROMPT, is_new, context).await?,
            (None, _) => {
                return Err(CliError::user("cannot ask for a passphrase without a terminal")
                    .hint(format!("use `--passphrase-file FILE`, or set `{ENV_VAR}`")));
            }
        };
        if passphrase.is_empty() {
            return Err(CliError::user("the passphrase is empty"));
        }
        Ok(SecretString::from(passphrase))
    }
}

/// Prompts for a passphrase or password, and twice for a new one.
pub(crate) async fn prompt(
    what: &str,
    is_new: bool,
    context: &Context,
) -> Result<String, CliError> {
    let (question, again) = (format!("{what}: "), format!("repeat the {what}: "));
    let secret = terminal::prompt(&context.printer, &question, true).await?;
    if is_new && terminal::prompt(&context.printer, &again, true).await? != secret {
        return Err(CliError::user(format!("the {what}s do not match")));
    }
    Ok(secret)
}

/// Reads a passphrase or password from a file.
pub(crate) fn first_line(what: &str, path: &Path) -> Result<String, CliError> {
    let mut line = String::new();
    File::open(path)
        .and_then(|file| BufReader::new(file.take(LENGTH_MAX)).read_line(&mut line))
        .map_err(|error| {
            CliError::user(format!("cannot read the {what} from `{}`: {error}", path.display()))
        })?;
    Ok(line.trim_end_matches(['\r', '\n']).to_owned())
}
