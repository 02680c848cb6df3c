//! Locations of the key paths in the merged tree.

use std::collections::{BTreeMap, HashMap};

use crate::budget::{Budget, PATH_BYTES_MAX};
use crate::diagnostic::Location;
use crate::source::{Report, Span};
use crate::syntax::tree::{KeyPath, Node, Value};

/// Locations by key path, such as `services.web.ports[0]`.
#[derive(Debug)]
pub(crate) struct SpanIndex {
    spans: HashMap<String, Span>,
    /// Limits the memory for long and nested keys. Above it, a value has the location of its
    /// parent.
    bytes: Budget,
}

impl SpanIndex {
    /// Records all keys and list items of a tree.
    pub(crate) fn from_tree(tree: &Node) -> Self {
        let mut places = Self { spans: HashMap::new(), bytes: Budget::new(PATH_BYTES_MAX) };
        places.spans.insert(String::new(), tree.span);
        places.record(tree, &mut KeyPath::default());
        places
    }

    fn record(&mut self, node: &Node, path: &mut KeyPath) {
        match &node.value {
            Value::Scalar(_) => {}
            Value::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    path.item(index, |path| {
                        if self.insert(path, item.span) {
                            self.record(item, path);
                        }
                    });
                }
            }
            Value::Map(map) => {
                for (key, entry) in map {
                    path.within(key, |path| {
                        if self.insert(path, entry.key) {
                            self.record(&entry.value, path);
                        }
                    });
                }
            }
        }
    }

    fn insert(&mut self, path: &KeyPath, at: Span) -> bool {
        let fits = self.bytes.take(path.as_str().len());
        if fits {
            self.spans.insert(path.as_str().to_owned(), at);
        }
        fits
    }

    /// Returns the location of a path, or of its closest parent in the file.
    pub(crate) fn span(&self, path: &str) -> Span {
        let mut path = path;
        loop {
            if let Some(span) = self.spans.get(path) {
                return *span;
            }
            match path.rfind(['.', '[']) {
                Some(at) => path = &path[..at],
                None => return self.spans.get("").copied().unwrap_or_default(),
            }
        }
    }

    /// Returns all locations in the form for users.
    pub(crate) fn locations(self, report: &Report) -> BTreeMap<String, Location> {
        let known = self.spans.into_iter().filter(|(path, _)| !path.is_empty());
        known.filter_map(|(path, span)| Some((path, report.location(span)?))).collect()
    }
}
