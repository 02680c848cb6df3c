//! Reads and decrypts YAML and JSON. Mappings keep their order, because the MAC depends on it.

mod write;

use std::fmt;

use serde::de::{self, Deserialize, Deserializer, MapAccess, SeqAccess, Visitor};

use crate::SopsError;
use crate::metadata::{Reader, damaged};

/// The key of the metadata.
const METADATA_KEY: &str = "sops";

#[derive(Debug, PartialEq)]
pub(crate) enum Node {
    Null,
    Bool(bool),
    /// In the form that the MAC covers.
    Number(String),
    Text(String),
    List(Vec<Node>),
    Map(Vec<(String, Node)>),
}

impl Node {
    pub(crate) fn from_json(text: &str) -> Result<Self, SopsError> {
        serde_json::from_str(text).map_err(|_| SopsError::Damaged("its JSON".to_owned()))
    }

    pub(crate) fn from_yaml(text: &str) -> Result<Vec<Self>, SopsError> {
        let mut options = serde_yaml::Options::default();
        options.strict_booleans = true;
        let documents = serde_yaml::from_multiple_with_options(text, options);
        documents.map_err(|_| SopsError::Damaged("its YAML".to_owned()))
    }

    /// Removes the metadata, and returns it under the names that it has in env files.
    pub(crate) fn take_metadata(&mut self) -> Vec<(String, String)> {
        let mut all = Vec::new();
        let Self::Map(entries) = self else { return all };
        for (_, metadata) in entries.extract_if(.., |(key, _)| key == METADATA_KEY) {
            if let Self::Map(fields) = metadata {
                fields.into_iter().for_each(|(name, value)| value.flatten(name, &mut all));
            }
        }
        all
    }

    fn flatten(self, name: String, into: &mut Vec<(String, String)>) {
        match self {
            Self::Map(entries) => {
                for (key, value) in entries {
                    value.flatten(format!("{name}__map_{key}"), into);
                }
            }
            Self::List(items) => {
                for (index, item) in items.into_iter().enumerate() {
                    item.flatten(format!("{name}__list_{index}"), into);
                }
            }
            Self::Text(text) | Self::Number(text) => into.push((name, text)),
            Self::Bool(flag) => into.push((name, flag.to_string())),
            Self::Null => {}
        }
    }

    /// Returns the only value, if this is how SOPS wraps a file of an unknown format.
    pub(crate) fn as_whole_file(&self) -> Option<&str> {
        let Self::Map(entries) = self else { return None };
        let [(key, Self::Text(data))] = entries.as_slice() else { return None };
        (key == "data").then_some(data)
    }

    /// Returns `None` for a comment, which SOPS stores as an item in lists.
    pub(crate) fn decrypt<'n>(
        &'n self,
        path: &mut Vec<&'n str>,
        reader: &mut Reader<'_>,
    ) -> Result<Option<Self>, SopsError> {
        Ok(Some(match self {
            Self::Null => Self::Null,
            Self::Bool(flag) => {
                reader.unencrypted(if *flag { "True" } else { "False" });
                Self::Bool(*flag)
            }
            Self::Number(number) => {
                reader.unencrypted(number);
                Self::Number(number.clone())
            }
            Self::Text(value) => {
                let (plain, kind) = reader.value(path, value)?;
                let text = String::from_utf8(plain).map_err(|_| damaged(path))?;
                // Neither the tag nor the MAC covers the type.
                match kind {
                    "comment" => return Ok(None),
                    "str" | "time" => Self::Text(text),
                    "bool" if text == "True" || text == "False" => Self::Bool(text == "True"),
                    "int" | "float" if text.parse().is_ok_and(f64::is_finite) => Self::Number(text),
                    _ => return Err(damaged(path)),
                }
            }
            Self::List(items) => {
                let items = items.iter().filter_map(|item| item.decrypt(path, reader).transpose());
                Self::List(items.collect::<Result<_, _>>()?)
            }
            Self::Map(entries) => {
                let mut plain = Vec::new();
                for (key, value) in entries {
                    path.push(key);
                    plain.push((
                        key.clone(),
                        value.decrypt(path, reader)?.ok_or_else(|| damaged(path))?,
                    ));
                    path.pop();
                }
                Self::Map(plain)
            }
        }))
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NodeVisitor)
    }
}

struct NodeVisitor;

impl<'de> Visitor<'de> for NodeVisitor {
    type Value = Node;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E: de::Error>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_none<E: de::Error>(self) -> Result<Node, E> {
        Ok(Node::Null)
    }

    fn visit_bool<E: de::Error>(self, flag: bool) -> Result<Node, E> {
        Ok(Node::Bool(flag))
    }

    fn visit_i64<E: de::Error>(self, number: i64) -> Result<Node, E> {
        Ok(Node::Number(number.to_string()))
    }

    fn visit_u64<E: de::Error>(self, number: u64) -> Result<Node, E> {
        Ok(Node::Number(number.to_string()))
    }

    fn visit_f64<E: de::Error>(self, number: f64) -> Result<Node, E> {
        Ok(Node::Number(number.to_string()))
    }

    fn visit_str<E: de::Error>(self, text: &str) -> Result<Node, E> {
        Ok(Node::Text(text.to_owned()))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Node, A::Error> {
        let items = std::iter::from_fn(|| items.next_element().transpose());
        items.collect::<Result<_, _>>().map(Node::List)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Node, A::Error> {
        let entries = std::iter::from_fn(|| entries.next_entry().transpose());
        entries.collect::<Result<_, _>>().map(Node::Map)
    }
}
