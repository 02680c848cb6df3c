//! Declarations of extension keys: a [`Format`] is a parser together with its JSON Schema.

use serde_json::{Value, json};

use crate::scope::Scope;
use crate::verdict::{Notes, Verdict};

/// Declares mappings: a struct and its `format(remedy, parameter)` for each. The doc comments of the fields are the
/// user's reference. A field is required unless its format has a default.
macro_rules! fields {
    ($($vis:vis struct $name:ident $(($parameter:ident: $parameter_type:ty))? {
        $($(#[doc = $doc:literal])+ $field:ident: $type:ty = $format:expr,)+
    })+) => {$(
        #[derive(Clone)]
        $vis struct $name {
            $($(#[doc = $doc])+ $field: $type,)+
        }

        impl $name {
            fn format(remedy: &'static str $(, $parameter: $parameter_type)?) -> Format<Self> {
                let ($($field,)+) = ($($format.describe(concat!($($doc),+).trim()),)+);
                let fields = vec![$((stringify!($field), $field.schema.clone(), $field.is_required()),)+];
                Format::mapping(fields, remedy, move |all, at| {
                    $(let $field = $field.field(stringify!($field), all, remedy, at);)+
                    Some(Self { $($field: $field?,)+ })
                })
            }
        }
    )+};
}
pub(super) use fields;

/// An error in an extension key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Key below the service, such as `x-autoscale.min`.
    pub key: String,
    /// What is wrong.
    pub reason: String,
    /// What to do; may be empty.
    pub remedy: String,
}

/// The path of the value that is being parsed, and the errors so far.
pub(super) struct Cursor {
    pub(super) path: String,
    problems: Vec<Problem>,
}

impl Cursor {
    /// Reports an error at a key of the current value, or at the value itself if `key` is empty.
    pub(super) fn refuse(&mut self, key: &str, reason: impl Into<String>, remedy: &str) {
        let key = if key.is_empty() { self.path.clone() } else { format!("{}.{key}", self.path) };
        self.problems.push(Problem { key, reason: reason.into(), remedy: remedy.to_owned() });
    }

    /// Reports an error, and returns `None`.
    pub(super) fn fail<T>(&mut self, key: &str, why: impl Into<String>, remedy: &str) -> Option<T> {
        self.refuse(key, why, remedy);
        None
    }

    fn descend<T>(&mut self, suffix: &str, format: &Format<T>, value: &Value) -> Option<T> {
        let length = self.path.len();
        self.path.push_str(suffix);
        let found = (format.read)(value, self);
        self.path.truncate(length);
        found
    }
}

/// A type that can be part of a static [`Format`].
pub(crate) trait Shared: Send + Sync + 'static {}
impl<T: Send + Sync + 'static> Shared for T {}

type Parser<T> = dyn Fn(&Value, &mut Cursor) -> Option<T> + Send + Sync;

/// How a `T` is written in a Compose file. Parsing continues after an error, because exports use the valid rest.
pub(crate) struct Format<T> {
    /// JSON Schema of the value before interpolation. It admits at least what the parser accepts.
    pub(crate) schema: Value,
    /// Replaces a missing or invalid field. Set it last: the methods that wrap the parser drop it.
    default: Option<T>,
    read: Box<Parser<T>>,
}

impl<T: Clone + Shared> Format<T> {
    pub(super) fn new(
        schema: Value,
        read: impl Fn(&Value, &mut Cursor) -> Option<T> + Shared,
    ) -> Self {
        Self { schema, default: None, read: Box::new(read) }
    }

    /// Parses the value at `path` as far as it is valid.
    pub(super) fn parse(&self, path: &str, value: &Value) -> (Option<T>, Vec<Problem>) {
        let mut at = Cursor { path: path.to_owned(), problems: Vec::new() };
        ((self.read)(value, &mut at), at.problems)
    }

    /// Like [`Self::parse`], but notes the errors as refusals.
    pub(super) fn read(&self, path: &str, value: &Value, notes: &mut Notes) -> Option<T> {
        let (found, problems) = self.parse(path, value);
        for Problem { key, reason, remedy } in problems {
            notes.add(key, Verdict::Refused, reason, &remedy);
        }
        found
    }

    /// Reads a key of the service in scope.
    pub(super) fn of_service(&self, key: &str, scope: &mut Scope<'_>) -> Option<T> {
        let value = scope.service.other.get(key)?;
        self.read(&format!("{}.{}.{key}", scope.section, scope.key), value, scope.notes)
    }

    /// Adds a keyword to the schema.
    pub(super) fn keyword(mut self, name: &str, value: impl Into<Value>) -> Self {
        self.schema[name] = value.into();
        self
    }

    pub(super) fn describe(self, text: &str) -> Self {
        self.keyword("description", text)
    }

    /// Sets the default, as a user would write it.
    pub(super) fn or(self, default: impl Into<Value>) -> Self {
        let value = default.into();
        let default = Some(self.parse("", &value).0.expect("a default is a valid value"));
        Self { default, ..self.keyword("default", value) }
    }

    pub(super) fn or_empty(self) -> Self
    where
        T: Default,
    {
        Self { default: Some(T::default()), ..self }
    }

    pub(super) fn optional(self) -> Format<Option<T>> {
        self.map(Some).or_empty()
    }

    /// Documents a default that is not a fixed value.
    pub(super) fn by_default(self, text: &str) -> Self {
        self.keyword("defaultDescription", text)
    }

    pub(super) fn map<U: Clone + Shared>(self, convert: impl Fn(T) -> U + Shared) -> Format<U> {
        self.then(move |found, _, _| Some(convert(found)))
    }

    /// Checks and converts the result. `next` also gets the unparsed value.
    pub(super) fn then<U: Clone + Shared>(
        self,
        next: impl Fn(T, &Value, &mut Cursor) -> Option<U> + Shared,
    ) -> Format<U> {
        Format::new(self.schema, move |value, at| next((self.read)(value, at)?, value, at))
    }

    /// Only parses values that pass `check`.
    pub(super) fn after(self, check: impl Fn(&Value, &mut Cursor) -> Option<()> + Shared) -> Self {
        Self::new(self.schema, move |value, at| {
            check(value, at).and_then(|()| (self.read)(value, at))
        })
    }

    /// Refuses an empty mapping or list.
    pub(super) fn non_empty(self, reason: &'static str, remedy: &'static str) -> Self {
        let (keyword, empty) = match self.schema["type"] == "array" {
            true => ("minItems", json!([])),
            false => ("minProperties", json!({})),
        };
        self.keyword(keyword, 1).after(move |value, at| {
            if *value == empty { at.fail("", reason, remedy) } else { Some(()) }
        })
    }

    /// Discards the result if any part of the value is invalid.
    pub(super) fn strict(self) -> Self {
        Self::new(self.schema, move |value, at| {
            let n_problems = at.problems.len();
            (self.read)(value, at).filter(|_| at.problems.len() == n_problems)
        })
    }

    /// Uses another format for some values.
    pub(super) fn or_if(self, applies: fn(&Value) -> bool, other: Self) -> Self {
        Self::new(json!({"anyOf": [self.schema, other.schema]}), move |value, at| {
            if applies(value) { (other.read)(value, at) } else { (self.read)(value, at) }
        })
    }

    /// Adds a short form, which `expand` rewrites to the long one.
    pub(super) fn shorthand(self, schema: Value, expand: fn(&Value) -> Option<Value>) -> Self {
        Self::new(json!({"anyOf": [self.schema, schema]}), move |value, at| {
            (self.read)(expand(value).as_ref().unwrap_or(value), at)
        })
    }

    /// Treats `null` like a missing key.
    pub(super) fn nullable(self) -> Self {
        self.or_if(Value::is_null, Self::new(json!({"type": "null"}), |_, _| None))
    }

    /// Treats `true` like an empty mapping, and `false` like a missing key.
    pub(super) fn switchable(self) -> Self {
        self.shorthand(json!({"type": "boolean"}), |value| value.as_bool().map(|_| json!({})))
            .after(|value, _| (value != false).then_some(()))
    }

    /// Returns the format of a list of such values.
    pub(super) fn list(self, remedy: &'static str) -> Format<Vec<T>> {
        Format::new(json!({"type": "array", "items": self.schema}), move |value, at| {
            let items = value.as_array().or_else(|| at.fail("", "it is not a list", remedy))?;
            let read = |(index, item)| at.descend(&format!("[{index}]"), &self, item);
            Some(items.iter().enumerate().filter_map(read).collect())
        })
    }

    /// For `fields!`: a mapping. Each field has a name and a schema, and may be required.
    pub(super) fn mapping(
        fields: Vec<(&'static str, Value, bool)>,
        remedy: &'static str,
        read: impl Fn(&Value, &mut Cursor) -> Option<T> + Shared,
    ) -> Self {
        let names: Vec<&str> = fields.iter().map(|field| field.0).collect();
        let required: Value = fields.iter().filter(|field| field.2).map(|field| field.0).collect();
        let properties: Value = fields.into_iter().map(|(name, form, _)| (name, form)).collect();
        let schema = json!({
            "type": "object", "properties": properties, "required": required, "additionalProperties": false,
        });
        Self::new(schema, move |value, at| {
            let Some(all) = value.as_object() else {
                return at.fail("", format!("`{value}` is not a mapping"), remedy);
            };
            for key in all.keys().filter(|key| !names.contains(&key.as_str())) {
                let remedy = format!("use one of {}", names.join(", "));
                at.refuse(key, format!("unknown key `{key}`"), &remedy);
            }
            read(value, at)
        })
    }

    pub(super) fn is_required(&self) -> bool {
        self.default.is_none()
    }

    /// For `fields!`: parses one field of the mapping `all`.
    pub(super) fn field(&self, key: &str, all: &Value, remedy: &str, at: &mut Cursor) -> Option<T> {
        match all.get(key) {
            Some(value) => at.descend(&format!(".{key}"), self, value).or(self.default.clone()),
            None if self.is_required() => at.fail("", format!("it has no `{key}`"), remedy),
            None => self.default.clone(),
        }
    }
}
