//! The tree of a Compose file. Every node knows its location.
//!
//! Knows neither Compose keys nor YAML syntax: `parse` builds the tree, and other modules transform
//! it.

use indexmap::IndexMap;
use serde_json::Value as Json;

use super::scalar;
use crate::source::Span;

pub(crate) use super::scalar::Kind;

/// A mapping in the order of the file.
pub(crate) type Map = IndexMap<String, Entry>;

/// A value with the location of its key.
#[derive(Clone, Debug)]
pub(crate) struct Entry {
    /// Location of the key.
    pub(crate) key: Span,
    pub(crate) value: Node,
}

/// Merge instruction of a tag.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Tag {
    /// Merge as usual.
    #[default]
    None,
    /// `!reset`: drop this value and that of earlier files.
    Reset,
    /// `!override`: replace the value of earlier files.
    Override,
}

/// A value with its location.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) value: Value,
    /// Location of the value.
    pub(crate) span: Span,
    /// `!reset` or `!override`.
    pub(crate) tag: Tag,
}

/// The kinds of YAML nodes.
#[derive(Clone, Debug)]
pub(crate) enum Value {
    Scalar(Scalar),
    List(Vec<Node>),
    /// A mapping with text keys.
    Map(Map),
}

/// A scalar with its source text and type.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Scalar {
    /// The text with escapes resolved.
    pub(crate) text: String,
    /// Type of a plain scalar. Quoted ones are always text.
    pub(crate) kind: Kind,
}

impl Node {
    /// Creates a node that is not from a file, with the location of what caused it.
    pub(crate) fn new(value: Value, span: Span) -> Self {
        Self { value, span, tag: Tag::None }
    }

    pub(crate) fn text(text: impl Into<String>, at: Span) -> Self {
        Self::new(Value::Scalar(Scalar { text: text.into(), kind: Kind::Text }), at)
    }

    pub(crate) fn int(value: i128, at: Span) -> Self {
        Self::new(Value::Scalar(Scalar { text: value.to_string(), kind: Kind::Int(value) }), at)
    }

    pub(crate) fn bool(value: bool, at: Span) -> Self {
        Self::new(Value::Scalar(Scalar { text: value.to_string(), kind: Kind::Bool(value) }), at)
    }

    pub(crate) fn null(at: Span) -> Self {
        Self::new(Value::Scalar(Scalar { text: String::new(), kind: Kind::Null }), at)
    }

    pub(crate) fn map(pairs: impl IntoIterator<Item = (&'static str, Self)>, at: Span) -> Self {
        let entry = |(key, value): (&str, Self)| (key.to_owned(), Entry { key: at, value });
        Self::new(Value::Map(pairs.into_iter().map(entry).collect()), at)
    }

    pub(crate) fn is_null(&self) -> bool {
        matches!(&self.value, Value::Scalar(Scalar { kind: Kind::Null, .. }))
    }

    pub(crate) fn as_map(&self) -> Option<&Map> {
        match &self.value {
            Value::Map(map) => Some(map),
            Value::Scalar(_) | Value::List(_) => None,
        }
    }

    pub(crate) fn as_map_mut(&mut self) -> Option<&mut Map> {
        match &mut self.value {
            Value::Map(map) => Some(map),
            Value::Scalar(_) | Value::List(_) => None,
        }
    }

    pub(crate) fn as_list(&self) -> Option<&[Self]> {
        match &self.value {
            Value::List(items) => Some(items),
            Value::Scalar(_) | Value::Map(_) => None,
        }
    }

    pub(crate) fn as_scalar(&self) -> Option<&Scalar> {
        match &self.value {
            Value::Scalar(scalar) => Some(scalar),
            Value::List(_) | Value::Map(_) => None,
        }
    }

    /// Returns the text of a text scalar.
    pub(crate) fn as_text(&self) -> Option<&str> {
        self.as_scalar()
            .filter(|scalar| scalar.kind == Kind::Text)
            .map(|scalar| scalar.text.as_str())
    }

    /// Returns the value of a key if this is a mapping.
    pub(crate) fn get(&self, key: &str) -> Option<&Self> {
        self.as_map()?.get(key).map(|entry| &entry.value)
    }

    pub(crate) fn get_mut(&mut self, key: &str) -> Option<&mut Self> {
        self.as_map_mut()?.get_mut(key).map(|entry| &mut entry.value)
    }

    /// Returns the number of nodes, including this one.
    pub(crate) fn n_nodes(&self) -> usize {
        1 + match &self.value {
            Value::Scalar(_) => 0,
            Value::List(items) => items.iter().map(Self::n_nodes).sum(),
            Value::Map(map) => map.values().map(|entry| entry.value.n_nodes()).sum(),
        }
    }

    /// Returns the length of all its keys and texts.
    pub(crate) fn n_bytes(&self) -> usize {
        match &self.value {
            Value::Scalar(scalar) => scalar.text.len(),
            Value::List(items) => items.iter().map(Self::n_bytes).sum(),
            Value::Map(map) => {
                map.iter().map(|(key, entry)| key.len() + entry.value.n_bytes()).sum()
            }
        }
    }

    /// Returns the kind of the value for messages.
    pub(crate) fn describe(&self) -> &'static str {
        match &self.value {
            Value::List(_) => "a list",
            Value::Map(_) => "a mapping",
            Value::Scalar(scalar) => match scalar.kind {
                Kind::Null => "nothing",
                Kind::Bool(_) => "a boolean",
                Kind::Int(_) | Kind::Float(_) => "a number",
                Kind::Date => "a date",
                Kind::Text => "text",
            },
        }
    }

    /// Converts to JSON without locations.
    pub(crate) fn to_json(&self) -> Json {
        match &self.value {
            Value::Scalar(scalar) => scalar.to_json(),
            Value::List(items) => Json::Array(items.iter().map(Self::to_json).collect()),
            Value::Map(map) => {
                let pair = |(key, entry): (&String, &Entry)| (key.clone(), entry.value.to_json());
                Json::Object(map.iter().map(pair).collect())
            }
        }
    }
}

impl Scalar {
    /// Converts to text like Docker Compose: `0644` becomes `420`.
    pub(crate) fn display(&self) -> String {
        match self.kind {
            Kind::Null => String::new(),
            Kind::Bool(value) => value.to_string(),
            Kind::Int(value) => value.to_string(),
            Kind::Float(value) => scalar::format_float(value),
            Kind::Date => scalar::date_strings(&self.text)[0].clone(),
            Kind::Text => self.text.clone(),
        }
    }

    fn to_json(&self) -> Json {
        match self.kind {
            Kind::Null => Json::Null,
            Kind::Bool(value) => Json::Bool(value),
            Kind::Int(value) => match (i64::try_from(value), u64::try_from(value)) {
                (Ok(value), _) => Json::from(value),
                (Err(_), Ok(value)) => Json::from(value),
                (Err(_), Err(_)) => Json::from(self.text.as_str()),
            },
            Kind::Float(value) => {
                serde_json::Number::from_f64(value).map_or(Json::Null, Json::Number)
            }
            Kind::Date => Json::from(scalar::date_strings(&self.text)[1].as_str()),
            Kind::Text => Json::from(self.text.as_str()),
        }
    }
}

/// A key path such as `services.web.ports[0]` during a walk over a tree.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyPath(String);

impl KeyPath {
    /// Runs `body` with a key appended.
    pub(crate) fn within<T>(&mut self, key: &str, body: impl FnOnce(&mut Self) -> T) -> T {
        let length = self.0.len();
        if length > 0 {
            self.0.push('.');
        }
        self.0.push_str(key);
        let result = body(self);
        self.0.truncate(length);
        result
    }

    /// Runs `body` with a list index appended.
    pub(crate) fn item<T>(&mut self, index: usize, body: impl FnOnce(&mut Self) -> T) -> T {
        let length = self.0.len();
        self.0.push_str(&format!("[{index}]"));
        let result = body(self);
        self.0.truncate(length);
        result
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}
