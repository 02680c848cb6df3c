//! Why a command cannot be converted.

use std::fmt;

/// Why a `docker run` command cannot become a Compose file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RunError {
    /// It is another command.
    OtherCommand,
    /// It has a second line that does not continue the first.
    SecondLine,
    /// A quote is not closed.
    Quote,
    /// It needs a shell for this syntax.
    Shell(String),
    /// This option has no known key.
    Unsupported(String),
    /// This option has no valid value.
    Value(String),
    /// It has no image.
    NoImage,
}

impl RunError {
    /// Returns what the user can do.
    pub fn hint(&self) -> &'static str {
        match self {
            Self::OtherCommand | Self::Quote | Self::Value(_) | Self::NoImage => {
                "paste one whole command, such as `docker run -p 8080:80 nginx`"
            }
            Self::SecondLine => "paste only one command, and end all but its last line with `\\`",
            Self::Shell(_) => "replace it with its value, or put it in single quotes",
            Self::Unsupported(_) => "remove it, and add its key to the Compose file afterwards",
        }
    }
}

impl fmt::Display for RunError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OtherCommand => f.write_str("the command does not start with `docker run`"),
            Self::SecondLine => f.write_str("the text has more than one command"),
            Self::Quote => f.write_str("the command has an unclosed quote"),
            Self::Shell(syntax) => write!(f, "cannot convert the shell syntax `{syntax}`"),
            Self::Unsupported(option) => write!(f, "cannot convert the option `{option}`"),
            Self::Value(option) => write!(f, "`{option}` has no valid value"),
            Self::NoImage => f.write_str("the command names no image"),
        }
    }
}

impl std::error::Error for RunError {}
