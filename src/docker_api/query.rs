//! Parameters and filters of requests.

use std::collections::BTreeMap;

use hyper::StatusCode;
use jiff::Timestamp;
use regex_lite::{Regex, RegexBuilder};
use serde_json::Value;
use url::form_urlencoded;

use crate::http::Error;

// One thread serves all sockets of a host, so these bound the work of a request.
/// Maximum length of a query in bytes.
const QUERY_MAX: usize = 16 << 10;
/// Maximum number of values in all filters.
const VALUES_MAX: usize = 64;
/// Maximum length of a pattern for names in bytes.
const PATTERN_MAX: usize = 256;
/// Maximum size of all compiled patterns in bytes. The time for a match grows with it.
const COMPILED_MAX: usize = 256 << 10;

/// Returns true for a name or id of a container or network. Anything else could lead to another route.
pub(crate) fn is_name(text: &str) -> bool {
    text.starts_with(|c: char| c.is_ascii_alphanumeric())
        && text.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}

/// The parameters of a request.
#[derive(Debug, Clone)]
pub(crate) struct Query {
    /// The API version, such as `/v1.41`, or empty.
    pub(crate) version: String,
    pub(crate) parameters: BTreeMap<String, String>,
    pub(crate) filters: BTreeMap<String, Vec<String>>,
    /// The values of the filter `name`, compiled. Invalid patterns match nothing, as in Docker.
    patterns: BTreeMap<String, Regex>,
}

impl Query {
    pub(crate) fn parse(version: &str, text: &str) -> Result<Self, Error> {
        if text.len() > QUERY_MAX {
            return Err(too_large(&format!("a query can have at most {QUERY_MAX} bytes")));
        }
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
        let filters: BTreeMap<String, Vec<String>> = filters.collect::<Result<_, _>>()?;
        if filters.values().map(Vec::len).sum::<usize>() > VALUES_MAX {
            return Err(too_large(&format!("filters can have at most {VALUES_MAX} values")));
        }
        let patterns = compile(filters.get("name").map_or(&[], Vec::as_slice))?;
        Ok(Self { version: version.to_owned(), parameters, filters, patterns })
    }

    /// Matches a name against a value of the filter `name`, which is a regular expression.
    pub(crate) fn name_matches(&self, pattern: &str, name: &str) -> bool {
        let regex = self.patterns.get(pattern);
        regex.is_some_and(|it| it.is_match(name) || it.is_match(name.trim_start_matches('/')))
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

fn compile(patterns: &[String]) -> Result<BTreeMap<String, Regex>, Error> {
    let mut all = BTreeMap::new();
    for pattern in patterns {
        let compile =
            || RegexBuilder::new(pattern).size_limit(COMPILED_MAX / patterns.len()).build();
        match (pattern.len() <= PATTERN_MAX).then(compile) {
            Some(Ok(regex)) => _ = all.insert(pattern.clone(), regex),
            Some(Err(error)) if !error.to_string().contains("size limit") => {}
            Some(Err(_)) | None => return Err(too_large("a pattern for names is too large")),
        }
    }
    Ok(all)
}

fn too_large(message: &str) -> Error {
    Error::new(StatusCode::BAD_REQUEST, message)
}

fn invalid(parameter: &str) -> Error {
    Error::new(StatusCode::BAD_REQUEST, format!("invalid `{parameter}`"))
}
