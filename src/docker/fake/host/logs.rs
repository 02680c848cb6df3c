//! Container output: lines with timestamps.

use jiff::Timestamp;

use super::FakeHost;
use crate::EngineError;

/// A line that a container wrote.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FakeLine {
    /// Timestamp.
    pub at: Timestamp,
    /// Whether it went to stderr.
    pub stderr: bool,
    /// Text, including the line break if there is one.
    pub text: String,
}

impl FakeHost {
    /// Makes a container write a line with the timestamp `at`.
    pub fn write(&mut self, id: &str, at: Timestamp, text: &str) {
        let line = FakeLine { at, stderr: false, text: format!("{text}\n") };
        self.written.entry(id.to_owned()).or_default().push(line);
        self.version += 1;
    }

    /// Returns the whole log of a container: the script of its image and the lines written later.
    pub fn log(&self, id: &str) -> Result<Vec<FakeLine>, EngineError> {
        let (stdout, stderr) = self.output(id)?;
        let since = self.containers.get(id).and_then(|container| container.process.since());
        let at = since.map_or(0, |since| i64::try_from(since.0).unwrap_or(i64::MAX));
        let at = Timestamp::from_millisecond(at).unwrap_or(Timestamp::MAX);
        let scripted = [(false, stdout), (true, stderr)];
        let scripted = scripted.iter().flat_map(|(stderr, text)| {
            let lines = text.split_inclusive('\n');
            lines.map(|line| FakeLine { at, stderr: *stderr, text: line.to_owned() })
        });
        Ok(scripted.chain(self.written.get(id).into_iter().flatten().cloned()).collect())
    }
}
