//! The options that are compared, and how the output of each is read.

/// Stands for a path that is made for each run.
pub(crate) const OUTPUT: &str = "{output}";

/// Stands for the first service of the file.
pub(crate) const SERVICE: &str = "{service}";

/// How an output becomes a value.
#[derive(Clone, Copy, Debug)]
pub(crate) enum OutputFormat {
    /// As JSON.
    Json,
    /// As YAML.
    Yaml,
    /// As lines in any order: the reference's order is not the same in two runs.
    Lines,
    /// As lines of words in any order.
    Words,
}

/// One way to ask.
#[derive(Debug)]
pub(crate) struct Invocation {
    /// What follows `config`.
    pub(crate) args: &'static [&'static str],
    /// How its output is read.
    pub(crate) format: OutputFormat,
}

/// A form of these words.
pub(crate) const fn invocation(args: &'static [&'static str], format: OutputFormat) -> Invocation {
    Invocation { args, format }
}

/// The first one is asked of every file.
pub(crate) const INVOCATIONS: &[Invocation] = &[
    invocation(&["--format", "json"], OutputFormat::Json),
    invocation(&["--format", "yaml"], OutputFormat::Yaml),
    invocation(&[], OutputFormat::Yaml),
    invocation(&["--format", "json", SERVICE], OutputFormat::Json),
    invocation(&["--images", SERVICE], OutputFormat::Lines),
    invocation(&["-q"], OutputFormat::Lines),
    invocation(&["-o", OUTPUT], OutputFormat::Yaml),
    invocation(&["--services"], OutputFormat::Lines),
    invocation(&["--volumes"], OutputFormat::Lines),
    invocation(&["--networks"], OutputFormat::Lines),
    invocation(&["--models"], OutputFormat::Lines),
    invocation(&["--images"], OutputFormat::Lines),
    invocation(&["--profiles"], OutputFormat::Lines),
    invocation(&["--environment"], OutputFormat::Lines),
    invocation(&["--hash", "*"], OutputFormat::Lines),
    invocation(&["--variables"], OutputFormat::Words),
    invocation(&["--variables", "--format", "json"], OutputFormat::Json),
    invocation(&["--variables", "--format", "yaml"], OutputFormat::Yaml),
    invocation(&["--no-consistency", "--format", "json"], OutputFormat::Json),
    invocation(&["--no-env-resolution", "--format", "json"], OutputFormat::Json),
    invocation(&["--no-normalize", "--format", "json"], OutputFormat::Json),
    invocation(&["--no-path-resolution", "--format", "json"], OutputFormat::Json),
    invocation(&["--no-interpolate", "--format", "json"], OutputFormat::Json),
    invocation(&["--no-interpolate"], OutputFormat::Yaml),
    invocation(&["--no-interpolate", "--services"], OutputFormat::Lines),
    invocation(
        &["--no-interpolate", "--no-normalize", "--no-path-resolution", "--format", "json"],
        OutputFormat::Json,
    ),
    invocation(
        &["--no-normalize", "--no-path-resolution", "--no-consistency", "--format", "json"],
        OutputFormat::Json,
    ),
];
