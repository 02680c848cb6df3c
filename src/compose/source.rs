//! The sources of a load, and the report that collects errors and warnings.
//!
//! Every file has a number, which keeps locations small. Reads files, but never writes them.

use std::collections::{BTreeSet, HashMap, HashSet};
use std::fs::File;
use std::io::Read;
use std::path::Path;
use std::sync::Arc;

use super::budget::{Budgets, COPIED_BYTES_MAX, READ_BYTES_MAX};
use super::diagnostic::{Diagnostic, Excerpt, Location, Related, Severity};
use super::inputs::{Inputs, SealedFiles, key};

/// Maximum size of a file in bytes.
pub(crate) const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// A NUL within this many bytes at the start means that a file is binary.
const BINARY_SNIFF_BYTES: usize = 8 * 1024;
/// An unpaired surrogate. Replaces an odd byte at the end of UTF-16, which is invalid as well.
const LONE_SURROGATE: u16 = 0xD800;
/// Maximum number of messages to keep. Further ones are counted.
const DIAGNOSTICS_MAX: usize = 100;

/// Maximum length of a line in an excerpt, in bytes.
const EXCERPT_BYTES_MAX: usize = 16 * 1024;

/// A range in one line of a source.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Span {
    /// Index of the source in its [`Report`].
    pub(crate) file: u32,
    /// Starts at 1; 0 if the node is not from a file.
    pub(crate) line: u32,
    /// Starts at 1, in characters.
    pub(crate) column: u32,
    /// In characters.
    pub(crate) length: u32,
}

#[derive(Debug)]
struct Source {
    name: Arc<str>,
    text: Arc<str>,
    /// Byte offsets of the lines.
    lines: Vec<usize>,
}

/// The sources read so far, and their errors and warnings.
#[derive(Debug, Default)]
pub(crate) struct Report {
    sources: Vec<Source>,
    diagnostics: Vec<Diagnostic>,
    /// Locations with an error.
    error_locations: HashSet<(u32, u32, u32)>,
    /// Variables reported by [`Report::unset_variable`].
    unset: BTreeSet<(Location, String)>,
    n_errors: usize,
    n_dropped: usize,
    /// The files that replace the disk.
    pub(crate) sealed: Option<Arc<SealedFiles>>,
    /// What has been read so far.
    pub(crate) inputs: Inputs,
    /// Remaining budgets of the load.
    pub(crate) budgets: Budgets,
    /// What the encrypted sources contain.
    pub(crate) secrets: crate::secrets::values::Secrets,
}

impl Report {
    /// Adds a source. Returns `None` after reporting an error if it is not text.
    pub(crate) fn add_source(&mut self, name: &str, bytes: Vec<u8>) -> Option<(u32, Arc<str>)> {
        let name: Arc<str> = name.into();
        if bytes.len() as u64 > FILE_BYTES_MAX {
            self.push(too_large(&name));
            return None;
        }
        if !self.budgets.read.take(bytes.len()) {
            let most = READ_BYTES_MAX / 1024 / 1024;
            let message = format!(
                "cannot read `{name}`: the files of this project are larger than {most} MiB \
                 in total"
            );
            let error = Diagnostic::error(message);
            self.push(error.with_hint("split the project; a file counts each time it is included"));
            return None;
        }
        let text = match decode(&name, bytes) {
            Ok(text) => text,
            Err(error) => {
                self.push(*error);
                return None;
            }
        };
        let text: Arc<str> = match text.strip_prefix('\u{feff}') {
            Some(rest) => rest.into(),
            None => text.into(),
        };
        let starts = text.bytes().enumerate().filter(|(_, byte)| *byte == b'\n');
        let lines = std::iter::once(0).chain(starts.map(|(offset, _)| offset + 1)).collect();
        let file = u32::try_from(self.sources.len()).expect("fewer sources than 2^32");
        self.sources.push(Source { name, text: Arc::clone(&text), lines });
        Some((file, text))
    }

    /// Accounts for text that is about to be copied. Returns false after reporting an error if that is too much.
    pub(crate) fn may_copy(&mut self, n_bytes: usize, at: Span) -> bool {
        if self.budgets.copied_bytes.is_exhausted() {
            return false;
        }
        let fits = self.budgets.copied_bytes.take(n_bytes);
        if !fits {
            let message =
                format!("the project repeats more than {} MiB of text", COPIED_BYTES_MAX >> 20);
            drop(self.error(at, message).hint("move large content into an image or a volume"));
        }
        fits
    }

    /// Returns true if a file exists. A sealed load only has its own.
    pub(crate) fn is_file(&self, path: &Path) -> bool {
        self.sealed.as_ref().map_or_else(|| path.is_file(), |files| files.read(path).is_some())
    }

    /// Returns true if the disk cannot be read. Callers must not reveal whether a file exists there.
    pub(crate) fn is_sealed(&self) -> bool {
        self.sealed.is_some()
    }

    /// Reads a file and adds it as a source.
    pub(crate) fn read_source(&mut self, path: &Path, name: &str) -> Option<(u32, Arc<str>)> {
        let read = match &self.sealed {
            Some(files) => files.read(path).map(Vec::from).ok_or_else(|| super::SEALED.into()),
            None => read_limited(path),
        };
        match read {
            Ok(bytes) => {
                let source = self.add_source(name, bytes.clone())?;
                self.inputs.files.insert(key(path), bytes);
                Some(source)
            }
            Err(reason) => {
                self.push(Diagnostic::error(format!("cannot read `{name}`: {reason}")));
                None
            }
        }
    }

    /// Returns the location for users, or `None` if the node is not from a file.
    pub(crate) fn location(&self, at: Span) -> Option<Location> {
        let source = self.sources.get(at.file as usize).filter(|_| at.line > 0)?;
        Some(Location { file: Arc::clone(&source.name), line: at.line, column: at.column })
    }

    fn excerpt(&self, at: Span) -> Option<Excerpt> {
        let source = self.sources.get(at.file as usize)?;
        let line = at.line.checked_sub(1)? as usize;
        let start = *source.lines.get(line)?;
        let end = source.lines.get(line + 1).map_or(source.text.len(), |next| next - 1);
        if end - start > EXCERPT_BYTES_MAX {
            return None;
        }
        let text = source.text.get(start..end)?.trim_end_matches('\r').to_owned();
        Some(Excerpt { text, length: at.length })
    }

    /// Starts an error at a location.
    pub(crate) fn error(&mut self, at: Span, message: impl Into<String>) -> DiagnosticBuilder<'_> {
        self.pending(at, Diagnostic::error(message))
    }

    /// Returns the first tab in the line of `at` or the next one, where a parser may have stopped
    /// too early. Returns `at` if there is none.
    pub(crate) fn first_tab(&self, at: Span) -> Span {
        let column = |line: u32| {
            let excerpt = self.excerpt(Span { line, ..at })?;
            let column = excerpt.text.chars().position(|c| c == '\t')? + 1;
            Some(Span { line, column: u32::try_from(column).ok()?, ..at })
        };
        column(at.line).or_else(|| column(at.line.saturating_add(1))).unwrap_or(at)
    }

    /// Returns the number of messages so far, for [`Report::add_origin`].
    pub(crate) fn mark(&self) -> usize {
        self.diagnostics.len()
    }

    /// Adds a related location to all errors since the mark that are in another file. Errors
    /// without a location get this one.
    pub(crate) fn add_origin(&mut self, mark: usize, at: Span, label: &str) {
        let Some((location, excerpt)) = self.location(at).zip(self.excerpt(at)) else { return };
        for diagnostic in self.diagnostics.iter_mut().skip(mark) {
            if diagnostic.location.is_none() {
                diagnostic.location = Some(location.clone());
                diagnostic.excerpt = Some(excerpt.clone());
                continue;
            }
            let is_error = diagnostic.severity == Severity::Error;
            let is_elsewhere =
                diagnostic.location.as_ref().is_some_and(|other| other.file != location.file);
            if is_error && is_elsewhere {
                let (location, excerpt) = (location.clone(), excerpt.clone());
                diagnostic.related.push(Related { location, excerpt, label: label.to_owned() });
            }
        }
    }

    /// Counts an error that was already reported at another location.
    pub(crate) fn count_duplicate(&mut self, at: Span) {
        self.error_locations.insert((at.file, at.line, at.column));
        self.n_errors += 1;
    }

    /// Warns about an unset variable in a file of variables. Reports each line once, even if the
    /// file is read again. The line is not shown, because it can contain a password.
    pub(crate) fn unset_variable(&mut self, at: Span, name: &str) {
        let Some(location) = self.location(at) else { return };
        if !self.unset.insert((location.clone(), name.to_owned())) {
            return;
        }
        let message = format!("variable `{name}` is not set; using an empty string");
        let mut warning = Diagnostic::warning(message)
            .with_hint("for a literal `$`, write `$$` or use single quotes");
        warning.location = Some(location);
        self.push(warning);
    }

    /// Starts a warning at a location.
    pub(crate) fn warning(
        &mut self,
        at: Span,
        message: impl Into<String>,
    ) -> DiagnosticBuilder<'_> {
        self.pending(at, Diagnostic::warning(message))
    }

    fn pending(&mut self, at: Span, mut diagnostic: Diagnostic) -> DiagnosticBuilder<'_> {
        let value = (at.file, at.line, at.column);
        if diagnostic.severity == Severity::Error
            && at.line > 0
            && !self.error_locations.insert(value)
        {
            // Later errors at the same location are usually consequences of the first.
            self.n_errors += 1;
            return DiagnosticBuilder { report: self, diagnostic: None };
        }
        if self.is_full() {
            self.push(diagnostic);
            return DiagnosticBuilder { report: self, diagnostic: None };
        }
        diagnostic.location = self.location(at);
        diagnostic.excerpt = self.excerpt(at);
        DiagnosticBuilder { report: self, diagnostic: Some(diagnostic) }
    }

    /// Adds a complete message.
    pub(crate) fn push(&mut self, diagnostic: Diagnostic) {
        match diagnostic.severity {
            Severity::Error => self.n_errors += 1,
            Severity::Warning => {}
        }
        if self.diagnostics.len() < DIAGNOSTICS_MAX {
            self.diagnostics.push(diagnostic);
        } else {
            self.n_dropped += 1;
        }
    }

    /// Returns true if no more messages are kept, so that computing a hint would be useless.
    pub(crate) fn is_full(&self) -> bool {
        self.diagnostics.len() >= DIAGNOSTICS_MAX
    }

    /// Returns true if there are errors.
    pub(crate) fn has_errors(&self) -> bool {
        self.n_errors > 0
    }

    /// Returns the number of errors. Callers compare it before and after a step.
    pub(crate) fn n_errors(&self) -> usize {
        self.n_errors
    }

    /// Returns all messages: first those without a location, then by file and line.
    pub(crate) fn finish(mut self) -> Vec<Diagnostic> {
        let names = self.sources.iter().map(|source| &source.name).enumerate();
        let order: HashMap<&Arc<str>, usize> = names.map(|(index, name)| (name, index)).collect();
        self.diagnostics.sort_by_key(|diagnostic| {
            let at = diagnostic.location.as_ref();
            at.map(|at| (order.get(&at.file).copied(), at.line, at.column))
        });
        if self.n_dropped > 0 {
            let message = format!("{} more messages are not shown", self.n_dropped);
            self.diagnostics.push(if self.n_errors > 0 {
                Diagnostic::error(message)
            } else {
                Diagnostic::warning(message)
            });
        }
        self.diagnostics
    }
}

/// A message that is being built. It is added to the report when dropped.
#[derive(Debug)]
pub(crate) struct DiagnosticBuilder<'a> {
    report: &'a mut Report,
    diagnostic: Option<Diagnostic>,
}

impl DiagnosticBuilder<'_> {
    /// Adds what to do about it.
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Self {
        if let Some(diagnostic) = &mut self.diagnostic {
            diagnostic.hint = Some(hint.into());
        }
        self
    }

    /// Adds a related location.
    pub(crate) fn related(mut self, at: Span, label: impl Into<String>) -> Self {
        let located = self.report.location(at).zip(self.report.excerpt(at));
        if let (Some(diagnostic), Some((location, excerpt))) = (&mut self.diagnostic, located) {
            diagnostic.related.push(Related { location, excerpt, label: label.into() });
        }
        self
    }
}

impl Drop for DiagnosticBuilder<'_> {
    fn drop(&mut self) {
        if let Some(diagnostic) = self.diagnostic.take() {
            self.report.push(diagnostic);
        }
    }
}

/// Reads a file of at most [`FILE_BYTES_MAX`]. Returns the reason if that fails.
pub(crate) fn read_limited(path: &Path) -> Result<Vec<u8>, String> {
    let file = File::open(path).map_err(|error| describe(&error))?;
    let metadata = file.metadata().map_err(|error| describe(&error))?;
    if metadata.is_dir() {
        return Err("it is a directory, not a file".to_owned());
    }
    if metadata.len() > FILE_BYTES_MAX {
        return Err(format!("it is larger than {} MiB", FILE_BYTES_MAX / 1024 / 1024));
    }
    read_stream(file)
}

/// Reads a stream up to the limit. The size of a pipe is unknown.
pub(crate) fn read_stream(stream: impl Read) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let mut limited = stream.take(FILE_BYTES_MAX + 1);
    limited.read_to_end(&mut bytes).map_err(|error| describe(&error))?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(format!("it is larger than {} MiB", FILE_BYTES_MAX / 1024 / 1024));
    }
    Ok(bytes)
}

fn describe(error: &std::io::Error) -> String {
    match error.kind() {
        std::io::ErrorKind::NotFound => "no such file".to_owned(),
        std::io::ErrorKind::PermissionDenied => "permission denied".to_owned(),
        std::io::ErrorKind::IsADirectory => "it is a directory".to_owned(),
        _ => error.to_string(),
    }
}

fn too_large(name: &str) -> Diagnostic {
    let limit = FILE_BYTES_MAX / 1024 / 1024;
    Diagnostic::error(format!("`{name}` is larger than {limit} MiB"))
        .with_hint("check that it is the right file")
}

/// Decodes UTF-8, or UTF-16, which PowerShell writes and YAML allows.
fn decode(name: &Arc<str>, bytes: Vec<u8>) -> Result<String, Box<Diagnostic>> {
    let unit: fn([u8; 2]) -> u16 = match bytes[..] {
        [0xFF, 0xFE, ..] => u16::from_le_bytes,
        [0xFE, 0xFF, ..] => u16::from_be_bytes,
        _ => {
            return String::from_utf8(bytes).map_err(|error| {
                Box::new(not_utf8(name, error.as_bytes(), error.utf8_error().valid_up_to()))
            });
        }
    };
    let units = bytes.chunks(2).map(|pair| <[u8; 2]>::try_from(pair).map_or(LONE_SURROGATE, unit));
    let mut text = String::with_capacity(bytes.len() / 2);
    for character in char::decode_utf16(units) {
        let Ok(character) = character else {
            let line = text.matches('\n').count() + 1;
            let message = format!("`{name}` is not valid UTF-16 at line {line}");
            return Err(Box::new(Diagnostic::error(message).with_hint("save the file as UTF-8")));
        };
        text.push(character);
    }
    Ok(text)
}

fn not_utf8(name: &Arc<str>, bytes: &[u8], valid: usize) -> Diagnostic {
    let good = String::from_utf8_lossy(&bytes[..valid]);
    let line = good.matches('\n').count() + 1;
    let before = good.rsplit('\n').next().unwrap_or_default();
    let column = before.chars().count() + 1;
    let byte = bytes[valid];
    if bytes.iter().take(BINARY_SNIFF_BYTES).any(|byte| *byte == 0) {
        let error = Diagnostic::error(format!("`{name}` is not a text file"));
        return error.with_hint("use a YAML file that is saved as UTF-8");
    }
    let message = format!("`{name}` is not UTF-8: byte 0x{byte:02x} at line {line}");
    let mut error = Diagnostic::error(message).with_hint("save the file as UTF-8");
    error.location = Some(Location {
        file: Arc::clone(name),
        line: u32::try_from(line).unwrap_or(u32::MAX),
        column: u32::try_from(column).unwrap_or(u32::MAX),
    });
    let rest = bytes[valid..].split(|byte| *byte == b'\n').next().unwrap_or_default();
    let rest = String::from_utf8_lossy(rest);
    let text = format!("{before}{}", rest.trim_end_matches('\r'));
    error.excerpt = Some(Excerpt { text, length: 1 });
    error
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn refused(bytes: &[u8], expected: &str) {
        let mut report = Report::default();
        assert!(report.add_source("f.yaml", bytes.to_vec()).is_none());
        let text = report.finish()[0].render(false);
        assert!(text.contains(expected), "{text}");
    }

    #[test]
    fn non_text_bytes_are_rejected_with_their_location() {
        refused(b"a: b\nc: \xff", "byte 0xff at line 2");
        refused(b"a: b\nc: \xff", "f.yaml:2:4");
        refused(b"\xff\xfea\0\n\0b", "`f.yaml` is not valid UTF-16 at line 2");
        refused(b"\xfe\xff\xdc\0", "not valid UTF-16 at line 1");
        refused(&vec![b' '; FILE_BYTES_MAX as usize + 1], "larger than 16 MiB");
    }

    #[test]
    fn utf_16_is_detected_by_its_bom() {
        let message = "\u{feff}t: Café 🦀\r\n";
        let little = message.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let big = message.encode_utf16().flat_map(u16::to_be_bytes).collect();
        for bytes in [little, big, message.as_bytes().to_vec()] {
            let (_, text) = Report::default().add_source("f", bytes).unwrap();
            assert_eq!(&*text, "t: Café 🦀\r\n");
        }
    }

    #[test]
    fn bom_and_carriage_returns_are_stripped() {
        let mut report = Report::default();
        let (file, text) =
            report.add_source("f", b"\xef\xbb\xbfa: 1\r\nb: 2\r\n".to_vec()).unwrap();
        assert!(text.starts_with('a'));
        report.error(Span { file, line: 1, column: 4, length: 1 }, "wrong");
        let found = report.finish();
        assert_eq!(found[0].excerpt.as_ref().unwrap().text, "a: 1");
    }

    #[test]
    fn excess_errors_are_counted_but_not_stored() {
        let mut report = Report::default();
        for _ in 0..250 {
            report.push(Diagnostic::error("again"));
        }
        let found = report.finish();
        assert_eq!(found.len(), 101);
        assert_eq!(found[100].message, "150 more messages are not shown");
    }
}
