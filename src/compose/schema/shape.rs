//! Building blocks of the schema: the shape of a value, its short form and its merge rule. Contains
//! no Compose keys.

use crate::load::unique::UniqueBy;

/// Shape of a value.
#[derive(Debug)]
pub(crate) enum Shape {
    /// Any value, unchanged.
    Any,
    /// Text.
    Text,
    /// Text, or a number that is converted to text.
    TextOrNumber,
    /// Text, number or boolean, converted to text. Null becomes an empty text.
    Scalar,
    /// Like `Scalar`, but null is kept: the variable is inherited.
    Inheritable,
    /// `true` or `false`, also as text.
    Bool,
    /// An integer, also as text.
    Int { min: i64, max: i64 },
    /// A number, also as text.
    Number,
    /// A size such as `64m`, or a number of bytes.
    Bytes {
        /// Whether `-1` is allowed.
        negative: bool,
    },
    /// A duration such as `1m30s`.
    Duration,
    /// Permission bits: a number, or octal digits as text.
    Mode,
    /// One of the given texts.
    Choice(&'static [&'static str]),
    /// A command: a list, or a text to split.
    Command,
    /// A list.
    List(&'static Shape),
    /// A mapping with arbitrary keys.
    Map(&'static Shape),
    /// A mapping whose keys are names: letters, digits, `.`, `_`, `-`.
    Named(&'static Shape),
    /// A mapping with known keys.
    Object(&'static Object),
    /// Null or the inner shape.
    Nullable(&'static Shape),
    /// The second shape for mappings, the first for other values.
    Either(&'static Shape, &'static Shape),
    /// The inner shape after its short form was expanded.
    Short(Expand, &'static Shape),
}

/// A mapping with known keys.
#[derive(Debug)]
pub(crate) struct Object {
    /// Name in messages, such as `service` or `healthcheck`.
    pub(crate) name: &'static str,
    /// Keys. Each part is sorted.
    pub(crate) parts: &'static [&'static [Key]],
    pub(crate) required: &'static [&'static str],
    /// Whether `x-` keys are allowed.
    pub(crate) extensible: bool,
}

#[derive(Debug)]
pub(crate) struct Key {
    pub(crate) name: &'static str,
    pub(crate) shape: Shape,
    pub(crate) merge: Merge,
}

/// How to merge the values of two files.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Merge {
    /// Mappings merge, lists append, anything else is replaced.
    Deep,
    /// The later file wins.
    Replace,
    /// Lists append. A later item replaces one with the same identity.
    Unique(UniqueBy),
    /// `logging`: options merge only with the same driver.
    Logging,
    /// `ipam.config`: address pools merge by subnet.
    Pools,
}

/// A key that merges deeply.
pub(super) const fn key(name: &'static str, shape: Shape) -> Key {
    Key { name, shape, merge: Merge::Deep }
}

/// A key with another merge rule.
pub(super) const fn key_with_rule(name: &'static str, shape: Shape, merge: Merge) -> Key {
    Key { name, shape, merge }
}

/// An object without required keys that allows `x-` keys.
pub(super) const fn object(name: &'static str, parts: &'static [&'static [Key]]) -> Object {
    Object { name, parts, required: &[], extensible: true }
}

pub(super) const fn with_required(base: Object, required: &'static [&'static str]) -> Object {
    Object { required, ..base }
}

/// Rejects `x-` keys.
pub(super) const fn closed(base: Object) -> Object {
    Object { extensible: false, ..base }
}

impl Object {
    /// Returns the entry of a key.
    pub(crate) fn key(&self, name: &str) -> Option<&'static Key> {
        self.parts.iter().find_map(|part| {
            part.binary_search_by(|row| row.name.cmp(name)).ok().map(|index| &part[index])
        })
    }

    /// Returns true for `x-` keys if they are allowed.
    pub(crate) fn is_extension(&self, name: &str) -> bool {
        self.extensible && name.starts_with("x-")
    }

    /// Returns the names of all keys.
    pub(crate) fn names(&self) -> impl Iterator<Item = &'static str> {
        self.parts.iter().flat_map(|part| part.iter().map(|row| row.name))
    }
}

impl Shape {
    /// Returns the shape without `Nullable` and `Short`.
    pub(crate) fn inner(&'static self) -> &'static Self {
        match self {
            Self::Nullable(shape) | Self::Short(_, shape) => shape.inner(),
            Self::Any
            | Self::Text
            | Self::TextOrNumber
            | Self::Scalar
            | Self::Inheritable
            | Self::Bool
            | Self::Int { .. }
            | Self::Number
            | Self::Bytes { .. }
            | Self::Duration
            | Self::Mode
            | Self::Choice(_)
            | Self::Command
            | Self::List(_)
            | Self::Map(_)
            | Self::Named(_)
            | Self::Object(_)
            | Self::Either(..) => self,
        }
    }

    /// Returns the shape and merge rule of a key in a canonical tree.
    pub(crate) fn child(&'static self, name: &str) -> (&'static Self, Merge) {
        match self.inner() {
            Self::Object(object) => match object.key(name) {
                Some(row) => (&row.shape, row.merge),
                None => (&Self::Any, Merge::Deep),
            },
            Self::Map(shape) | Self::Named(shape) => (shape, Merge::Deep),
            Self::Either(_, map) => map.child(name),
            Self::Any
            | Self::Text
            | Self::TextOrNumber
            | Self::Scalar
            | Self::Inheritable
            | Self::Bool
            | Self::Int { .. }
            | Self::Number
            | Self::Bytes { .. }
            | Self::Duration
            | Self::Mode
            | Self::Choice(_)
            | Self::Command
            | Self::List(_)
            | Self::Nullable(_)
            | Self::Short(..) => (&Self::Any, Merge::Deep),
        }
    }
}

/// Short form of a value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Expand {
    /// `a` is `[a]`.
    TextToList,
    /// `[A=1, B]` is `{A: 1, B: }`.
    PairsToMap,
    /// `[a, b]` is `{a: , b: }`.
    ListToKeys,
    /// `depends_on: [a]`.
    ListToObjects,
    /// `a` is `{source: a}`.
    TextToSource,
    /// `a` is `{path: a}`.
    TextToPath,
    /// `a` is `{service: a}`.
    TextToService,
    /// `a` is `{cron: a}`.
    TextToCron,
    /// `/dev/a:/dev/b:rwm`.
    Device,
    /// `source:target:options`.
    Volume,
    /// `8080:80`.
    Ports,
    /// `a` is `{context: a}`.
    Build,
    /// `gpus: all`.
    Gpus,
    /// `all` is -1.
    AllToMinusOne,
    /// `a b` is `[CMD-SHELL, a b]`.
    HealthTest,
    /// `a` is `[a]`, also for numbers and booleans.
    ScalarToList,
    /// Only text. Docker Compose rejects numbers here.
    OnlyText,
    /// No text, not even from a variable.
    NotText,
    /// Text or an integer.
    NoFraction,
    /// A list without duplicates.
    Distinct,
    /// `extra_hosts`: one `host=address` text each.
    Hosts,
    /// `build.ssh`: one `id=path` text each.
    Ssh,
    /// `external: {name: a}` is `{external: true, name: a}`.
    External,
}
