//! Parameters and filters of requests.

use std::collections::BTreeMap;

use hyper::StatusCode;
use jiff::Timestamp;
use serde_json::Value;
use url::form_urlencoded;

use crate::http::Error;

/// Returns true for a name or id of a container or network. Anything else could lead to another route.
pub(crate) fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

/// The parameters of a request.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    /// Such as `/v1.41`, or empty.
    pub(crate) version: String,
    pub(crate) parameters: BTreeMap<String, String>,
    pub(crate) filters: BTreeMap<String, Vec<String>>,
}

impl Query {
    pub(crate) fn parse(version: &str, text: &str) -> Result<Self, Error> {
        let mut parameters: BTreeMap<_, _> =
            form_urlencoded::parse(text.as_bytes()).into_owned().collect();
        parameters.retain(|_, value| !value.is_empty());
        let filters: BTreeMap<String, Value> =
            serde_json::from_str(parameters.get("filters").map_or("{}", String::as_str))
                .map_err(|_| invalid("filters"))?;
        let filters = filters.into_iter().map(|(key, values)| match values {
            Value::Object(values) => Ok((key, values.keys().cloned().collect())),
            list => Ok((key, serde_json::from_value(list).map_err(|_| invalid("filters"))?)),
        });
        Ok(Self {
            version: version.to_owned(),
            filters: filters.collect::<Result<_, _>>()?,
            parameters,
        })
    }

    /// Returns the target of the same request to an engine.
    pub(crate) fn target(&self, path: &str) -> String {
        let query =
            form_urlencoded::Serializer::new(String::new()).extend_pairs(&self.parameters).finish();
        format!("{}{path}?{query}", self.version)
    }

    pub(crate) fn flag(&self, key: &str) -> bool {
        self.parameters.get(key).is_some_and(|value| {
            !["0", "no", "false", "none"].contains(&value.to_lowercase().as_str())
        })
    }

    /// Parses seconds since 1970, with an optional fraction.
    pub(crate) fn time(&self, key: &str) -> Result<Option<Timestamp>, Error> {
        let parse = |text: &str| {
            let (seconds, fraction) = text.split_once('.').unwrap_or((text, ""));
            Timestamp::new(seconds.parse().ok()?, format!("{fraction:0<9.9}").parse().ok()?).ok()
        };
        self.parameters.get(key).map(|text| parse(text).ok_or_else(|| invalid(key))).transpose()
    }

    /// Returns true if an object has all requested labels, and passes `test` for one value of each other filter.
    pub(crate) fn matches(&self, labels: &Value, test: impl Fn(&str, &str) -> bool) -> bool {
        let has_label = |label: &String| match label.split_once('=') {
            Some((key, value)) => labels[key] == value,
            None => labels.get(label).is_some(),
        };
        self.filters.iter().all(|(key, values)| match key.as_str() {
            "label" => values.iter().all(has_label),
            key => values.is_empty() || values.iter().any(|value| test(key, value)),
        })
    }
}

/// Matches a name against a filter, which is a regular expression.
pub(crate) fn name_matches(pattern: &str, name: &str) -> bool {
    regex_lite::Regex::new(pattern)
        .is_ok_and(|it| it.is_match(name) || it.is_match(name.trim_start_matches('/')))
}

fn invalid(parameter: &str) -> Error {
    Error::new(StatusCode::BAD_REQUEST, format!("invalid `{parameter}`"))
}
