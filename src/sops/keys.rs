//! Finds age keys where SOPS looks for them. Files are only read when something is decrypted.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use age::{Decryptor, Identity, pq, x25519};
use data_encoding::BASE64;

use crate::SopsError;

/// The variable that contains keys.
pub const KEY_VARIABLE: &str = "SOPS_AGE_KEY";
/// Maximum number of bytes that are read from a file of keys.
const FILE_MAX: u64 = 1 << 20;

/// Sources of age keys. The default has none.
#[derive(Clone, Default)]
pub struct Keys {
    text: String,
    named_file: Option<PathBuf>,
    /// Need not exist.
    default_file: Option<PathBuf>,
}

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Keep keys out of logs.
        f.write_str("Keys")
    }
}

impl Keys {
    /// Uses only the keys in a text, one per line.
    pub fn from_text(text: String) -> Self {
        Self { text, ..Self::default() }
    }

    /// Uses `SOPS_AGE_KEY`, `SOPS_AGE_KEY_FILE` and `sops/age/keys.txt` in the user's configuration folder.
    pub fn from_environment(environment: &BTreeMap<String, String>) -> Self {
        let variable = |name: &str| environment.get(name).filter(|value| !value.is_empty());
        let home = || variable("HOME").map(|home| Path::new(home).join(".config"));
        let configuration = variable("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home);
        Self {
            text: variable(KEY_VARIABLE).cloned().unwrap_or_default(),
            named_file: variable("SOPS_AGE_KEY_FILE").map(PathBuf::from),
            default_file: configuration.map(|folder| folder.join("sops/age/keys.txt")),
        }
    }

    /// Returns the content of the first armored age file that a key fits.
    ///
    /// # Errors
    ///
    /// If none fits and a source is unusable.
    pub(crate) fn unwrap_any(&self, wrapped: &[&String]) -> Result<Option<Vec<u8>>, SopsError> {
        let default_file = self.default_file.iter().filter(|path| path.exists());
        let files = self.named_file.iter().chain(default_file);
        let files = files.map(|path| (path.display().to_string(), read(path)));
        let mut problem = None;
        for (place, text) in
            [(KEY_VARIABLE.to_owned(), Ok(self.text.clone()))].into_iter().chain(files)
        {
            let identities = text.map_err(|error| error.to_string()).and_then(|text| parse(&text));
            match identities {
                Ok(identities) => {
                    if let Some(key) = wrapped.iter().find_map(|one| unwrap(one, &identities)) {
                        return Ok(Some(key));
                    }
                }
                Err(reason) => {
                    problem.get_or_insert(SopsError::InvalidKeys {
                        place: format!("`{place}`"),
                        reason,
                    });
                }
            }
        }
        problem.map_or(Ok(None), Err)
    }
}

fn read(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    File::open(path)?.take(FILE_MAX).read_to_string(&mut text)?;
    Ok(text)
}

/// Skips other kinds of keys, unless there are only those.
fn parse(text: &str) -> Result<Vec<Box<dyn Identity>>, String> {
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let words: Vec<&str> =
        lines.filter(|line| !line.starts_with('#')).flat_map(str::split_whitespace).collect();
    let identity = |word: &&str| -> Option<Box<dyn Identity>> {
        match word.parse::<x25519::Identity>() {
            Ok(identity) => Some(Box::new(identity)),
            Err(_) => Some(Box::new(word.parse::<pq::Identity>().ok()?)),
        }
    };
    let identities: Vec<_> = words.iter().filter_map(identity).collect();
    match identities.is_empty() && !words.is_empty() {
        true => Err("no line is a valid `AGE-SECRET-KEY-1…`".to_owned()),
        false => Ok(identities),
    }
}

fn unwrap(armored: &str, identities: &[Box<dyn Identity>]) -> Option<Vec<u8>> {
    let base64: String =
        armored.lines().map(str::trim).filter(|line| !line.starts_with('-')).collect();
    let encrypted = BASE64.decode(base64.as_bytes()).ok()?;
    let decryptor = Decryptor::new(encrypted.as_slice()).ok()?;
    let mut key = Vec::new();
    decryptor.decrypt(identities.iter().map(AsRef::as_ref)).ok()?.read_to_end(&mut key).ok()?;
    Some(key)
}
