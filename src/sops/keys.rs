//! Finds age keys where SOPS looks for them. Files are only read, and commands run, when something is decrypted.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Mutex;

use age::{Decryptor, Identity, pq, x25519};
use data_encoding::BASE64;

use crate::SopsError;

/// The variable that contains keys.
pub const KEY_VARIABLE: &str = "SOPS_AGE_KEY";
/// The variable with a command that prints keys.
const COMMAND_VARIABLE: &str = "SOPS_AGE_KEY_CMD";
/// Maximum number of bytes that are read from a file of keys.
const FILE_MAX: u64 = 1 << 20;

/// Sources of age keys. The default has none.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct Keys {
    text: String,
    named_file: Option<PathBuf>,
    /// Need not exist.
    default_file: Option<PathBuf>,
    command: Option<String>,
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

    /// Uses `SOPS_AGE_KEY`, `SOPS_AGE_KEY_FILE`, `sops/age/keys.txt` in the user's configuration folder, and
    /// `SOPS_AGE_KEY_CMD`.
    pub fn from_environment(environment: &BTreeMap<String, String>) -> Self {
        let variable = |name: &str| environment.get(name).filter(|value| !value.is_empty());
        let configuration = configuration_folder(std::env::consts::OS, environment);
        Self {
            text: variable(KEY_VARIABLE).cloned().unwrap_or_default(),
            named_file: variable("SOPS_AGE_KEY_FILE").map(PathBuf::from),
            default_file: configuration.map(|folder| folder.join("sops/age/keys.txt")),
            command: variable(COMMAND_VARIABLE).cloned(),
        }
    }

    /// Returns the content of the first armored age file that a key fits.
    ///
    /// # Errors
    ///
    /// If none fits and a source is unusable.
    pub(crate) fn unwrap_any(
        &self,
        wrapped: &[&String],
        recipients: &[&String],
    ) -> Result<Option<Vec<u8>>, SopsError> {
        let default_file = self.default_file.iter().filter(|path| path.exists());
        let files = self.named_file.iter().chain(default_file);
        let files = files.map(|path| {
            (path.display().to_string(), read(path).map_err(|error| error.to_string()))
        });
        let printed = self.command.iter().flat_map(|command| {
            recipients
                .iter()
                .map(|recipient| (COMMAND_VARIABLE.to_owned(), run(command, recipient)))
        });
        let own = [(KEY_VARIABLE.to_owned(), Ok(self.text.clone()))];
        let mut problem = None;
        for (place, text) in own.into_iter().chain(files).chain(printed) {
            let identities = text.and_then(|text| parse(&text));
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

/// Follows `os.UserConfigDir` of Go, except that SOPS also honours `XDG_CONFIG_HOME` on macOS.
pub(crate) fn configuration_folder(
    os: &str,
    environment: &BTreeMap<String, String>,
) -> Option<PathBuf> {
    // Windows ignores the case of names.
    let is_named =
        |key: &str, name: &str| key == name || os == "windows" && key.eq_ignore_ascii_case(name);
    let folder = |name: &str| {
        let (_, value) =
            environment.iter().find(|(key, value)| is_named(key, name) && !value.is_empty())?;
        Some(PathBuf::from(value))
    };
    let below_home = match os {
        "windows" => return folder("APPDATA"),
        "macos" => "Library/Application Support",
        _ => ".config",
    };
    folder("XDG_CONFIG_HOME").or_else(|| Some(folder("HOME")?.join(below_home)))
}

/// Returns the output of a command. It runs once for each recipient, since a password manager may ask each time.
fn run(command: &str, recipient: &str) -> Result<String, String> {
    type Outputs = BTreeMap<(String, String), Result<String, String>>;
    static OUTPUTS: Mutex<Outputs> = Mutex::new(BTreeMap::new());
    let output = || {
        let words = shell_words::split(command).map_err(|error| error.to_string())?;
        let (program, args) = words.split_first().ok_or("it is empty")?;
        let mut child = Command::new(program);
        child.args(args).env("SOPS_AGE_RECIPIENT", recipient).stderr(Stdio::inherit());
        let output = child.output().map_err(|error| format!("cannot run `{program}`: {error}"))?;
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(format!("`{program}` failed with {}", output.status)),
        }
    };
    let mut outputs = OUTPUTS.lock().unwrap_or_else(std::sync::PoisonError::into_inner);
    outputs.entry((command.to_owned(), recipient.to_owned())).or_insert_with(output).clone()
}

fn read(path: &Path) -> io::Result<String> {
    let mut text = String::new();
    File::open(path)?.take(FILE_MAX).read_to_string(&mut text)?;
    Ok(text)
}

/// Skips other kinds of keys, unless there are no others.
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
