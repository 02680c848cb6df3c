//! Prometheus text format (exposition format 0.0.4). Pure.

/// Type of a metric.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// It only increases, except for resets.
    Counter,
    /// It increases and decreases.
    Gauge,
    /// Numbers of values up to certain bounds.
    Histogram,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Value {
    /// An integer, always written without an exponent.
    Integer(u64),
    /// Any number.
    Float(f64),
}

impl From<u64> for Value {
    fn from(value: u64) -> Self {
        Self::Integer(value)
    }
}

impl From<u32> for Value {
    fn from(value: u32) -> Self {
        Self::Integer(value.into())
    }
}

impl From<usize> for Value {
    fn from(value: usize) -> Self {
        Self::Integer(value as u64)
    }
}

impl From<bool> for Value {
    fn from(value: bool) -> Self {
        Self::Integer(value.into())
    }
}

impl From<f64> for Value {
    fn from(value: f64) -> Self {
        Self::Float(value)
    }
}

/// The output under construction.
#[derive(Debug, Default)]
pub(super) struct TextEncoder(String);

/// A metric to which samples can be added.
#[derive(Debug)]
pub(super) struct Metric<'t> {
    text: &'t mut String,
    name: &'static str,
}

impl TextEncoder {
    /// Starts a metric. All its samples must be written before the next one starts.
    pub(super) fn metric(&mut self, name: &'static str, kind: Kind, help: &str) -> Metric<'_> {
        let kind = match kind {
            Kind::Counter => "counter",
            Kind::Gauge => "gauge",
            Kind::Histogram => "histogram",
        };
        let help = help.replace('\\', "\\\\").replace('\n', "\\n");
        self.0.push_str(&format!("# HELP {name} {help}\n# TYPE {name} {kind}\n"));
        Metric { text: &mut self.0, name }
    }

    pub(super) fn gauge(&mut self, name: &'static str, help: &str) -> Metric<'_> {
        self.metric(name, Kind::Gauge, help)
    }

    pub(super) fn counter(&mut self, name: &'static str, help: &str) -> Metric<'_> {
        self.metric(name, Kind::Counter, help)
    }

    /// Returns the complete text.
    pub(super) fn finish(self) -> String {
        self.0
    }
}

impl Metric<'_> {
    /// Adds a sample. Each combination of labels may only occur once.
    pub(super) fn sample(&mut self, labels: &[(&str, &str)], value: impl Into<Value>) {
        self.suffixed_sample("", labels, value);
    }

    /// Adds a sample of a part such as `_bucket`.
    pub(super) fn suffixed_sample(
        &mut self,
        part: &str,
        labels: &[(&str, &str)],
        value: impl Into<Value>,
    ) {
        self.text.push_str(self.name);
        self.text.push_str(part);
        if !labels.is_empty() {
            let pair = |(name, value): &(&str, &str)| format!("{name}=\"{}\"", escape(value));
            let all: Vec<String> = labels.iter().map(pair).collect();
            self.text.push_str(&format!("{{{}}}", all.join(",")));
        }
        let value = match value.into() {
            Value::Integer(value) => value.to_string(),
            Value::Float(value) if value.is_nan() => "NaN".to_owned(),
            Value::Float(value) if value.is_infinite() && value > 0.0 => "+Inf".to_owned(),
            Value::Float(value) if value.is_infinite() => "-Inf".to_owned(),
            Value::Float(value) => value.to_string(),
        };
        self.text.push_str(&format!(" {value}\n"));
    }
}

fn escape(value: &str) -> String {
    value.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_and_help_are_escaped_and_integers_are_exact() {
        let mut text = TextEncoder::default();
        let mut metric = text.metric("muster_x_total", Kind::Counter, "What \\ is\nthis.");
        metric.sample(&[("app", "a\"b\\c\nd"), ("way", "port")], u64::MAX);
        metric.sample(&[], 0.5);
        let mut metric = text.metric("muster_y", Kind::Gauge, "Y.");
        metric.sample(&[], true);
        metric.sample(&[("x", "")], f64::INFINITY);
        let expected = "\
# HELP muster_x_total What \\\\ is\\nthis.
# TYPE muster_x_total counter
muster_x_total{app=\"a\\\"b\\\\c\\nd\",way=\"port\"} 18446744073709551615
muster_x_total 0.5
# HELP muster_y Y.
# TYPE muster_y gauge
muster_y 1
muster_y{x=\"\"} +Inf
";
        assert_eq!(text.finish(), expected);
    }
}
