//! Describes in JSON Schema what serde makes of a Rust type.

use std::collections::BTreeMap;

use serde_json::{Map, Value, json};
use syn::{Fields, GenericArgument, Item, ItemEnum, PathArguments, Type, Variant};

use super::source::{Annotations, Source};

/// Types whose content is internal, and not covered by the promise of stability.
const OPAQUE: [(&str, &str); 2] = [
    ("Revision", "A revision of an app. Its content is internal: pass it on unchanged."),
    ("Backup", "The state and keys of a cluster. Its content is internal: pass it on unchanged."),
];

/// Types that were renamed after their schema was published: name in Rust, name in the description and in api.md.
const RENAMED: &[(&str, &str)] = &[
    ("BuildInput", "Wanted"),
    ("BuildKitOptions", "KitOptions"),
    ("ClusterEvent", "Happening"),
    ("ClusterEventKind", "HappeningKind"),
    ("LeaveResponse", "Left"),
    ("NameRequest", "Named"),
    ("PathResults", "Found"),
    ("Permissions", "Me"),
    ("PinnedReplica", "Stays"),
    ("RolloutDecision", "Decided"),
    ("SkippedRunView", "LeftOutView"),
];

/// Returns the name of a type in the description.
pub(super) fn schema_name(rust: &str) -> &str {
    RENAMED.iter().find(|(name, _)| *name == rust).map_or(rust, |(_, schema)| schema)
}

/// Collects the named schemas that are referred to.
pub(super) struct Schemas {
    source: Source,
    /// The file and schema of each name.
    named: BTreeMap<String, (String, Value)>,
}

impl Schemas {
    pub(super) fn new(source: Source) -> Self {
        Self { source, named: BTreeMap::new() }
    }

    pub(super) fn into_named(self) -> Map<String, Value> {
        self.named.into_iter().map(|(name, (_, schema))| (name, schema)).collect()
    }

    /// Returns the schema of a type as api.md writes it: `Node`, `[Node]`, `Node?` or `string`.
    pub(super) fn of_text(&mut self, text: &str) -> Value {
        if let Some(inner) = text.strip_suffix('?') {
            return nullable(self.of_text(inner));
        }
        if let Some(item) = text.strip_prefix('[').and_then(|text| text.strip_suffix(']')) {
            return json!({"type": "array", "items": self.of_text(item)});
        }
        match text {
            "string" | "integer" | "boolean" | "object" | "null" => json!({"type": text}),
            _ => {
                let renamed = RENAMED.iter().find(|(_, schema)| *schema == text);
                self.reference("api", &[renamed.map_or(text, |(rust, _)| rust).to_owned()])
            }
        }
    }

    /// Returns the schema of a named type itself, not a reference to it.
    pub(super) fn resolved(&mut self, name: &str) -> Value {
        self.of_text(name);
        self.named[name].1.clone()
    }

    fn of_type(&mut self, file: &str, rust: &Type) -> Value {
        let path = match rust {
            Type::Path(path) => &path.path,
            Type::Tuple(tuple) => return self.tuple(file, tuple.elems.iter()),
            Type::Array(array) => {
                return json!({"type": "array", "items": self.of_type(file, &array.elem)});
            }
            Type::Reference(reference) => return self.of_type(file, &reference.elem),
            _ => panic!("src/{file}: add this kind of type to tests/docs/openapi"),
        };
        let last = path.segments.last().unwrap();
        let mut argument = |n: usize| match &last.arguments {
            PathArguments::AngleBracketed(list) => match &list.args[n] {
                GenericArgument::Type(inner) => self.of_type(file, inner),
                _ => panic!("src/{file}: `{}` has an argument that is not a type", last.ident),
            },
            _ => panic!("src/{file}: `{}` has no arguments", last.ident),
        };
        match last.ident.to_string().as_str() {
            "bool" => json!({"type": "boolean"}),
            "u8" | "u16" | "u32" | "u64" | "usize" => json!({"type": "integer", "minimum": 0}),
            "i8" | "i16" | "i32" | "i64" => json!({"type": "integer"}),
            "f32" | "f64" => json!({"type": "number"}),
            "String" | "str" | "PathBuf" | "IpAddr" | "SocketAddr" | "IpNet" | "Ipv4Net"
            | "Ipv6Net" => json!({"type": "string"}),
            "Ipv4Addr" => json!({"type": "string", "format": "ipv4"}),
            "Ipv6Addr" => json!({"type": "string", "format": "ipv6"}),
            "Duration" => json!({
                "type": "object",
                "required": ["secs", "nanos"],
                "properties": {"secs": {"type": "integer"}, "nanos": {"type": "integer"}},
            }),
            "Option" => nullable(argument(0)),
            "Box" | "Arc" => argument(0),
            "Vec" | "BTreeSet" => json!({"type": "array", "items": argument(0)}),
            "BTreeMap" => json!({"type": "object", "additionalProperties": argument(1)}),
            "Result" => json!({"oneOf": [wrapped("Ok", argument(0)), wrapped("Err", argument(1))]}),
            _ => {
                let path: Vec<_> = path.segments.iter().map(|one| one.ident.to_string()).collect();
                self.reference(file, &path)
            }
        }
    }

    fn tuple<'t>(&mut self, file: &str, types: impl Iterator<Item = &'t Type>) -> Value {
        let items: Vec<Value> = types.map(|one| self.of_type(file, one)).collect();
        match items.len() {
            0 => json!({"type": "null"}),
            n => json!({"type": "array", "prefixItems": items, "minItems": n, "maxItems": n}),
        }
    }

    fn reference(&mut self, file: &str, path: &[String]) -> Value {
        let link = |name: &str| json!({"$ref": format!("#/components/schemas/{name}")});
        // Sealing adds nothing to the JSON.
        let last = path.last().unwrap().trim_start_matches("Sealed");
        if let Some((name, doc)) = OPAQUE.iter().find(|(name, _)| *name == last) {
            let schema = json!({"description": doc, "type": "object"});
            self.named.insert((*name).to_owned(), (String::new(), schema));
            return link(name);
        }
        let (name, definition) = self.source.find(file, path).unwrap_or_else(|| {
            panic!("src/{file}: `{last}` is not a type that derives `Serialize` or `Deserialize`")
        });
        let (file, item) = (definition.file.clone(), definition.item.clone());
        let name = schema_name(name).to_owned();
        if let Some((other, _)) = self.named.get(&name) {
            assert_eq!(*other, file, "two types are named `{name}`: rename one");
        } else {
            // A type may contain itself.
            self.named.insert(name.clone(), (file.clone(), Value::Null));
            let schema = self.of_item(&file, &item);
            self.named.insert(name.clone(), (file, schema));
        }
        link(&name)
    }

    fn of_item(&mut self, file: &str, item: &Item) -> Value {
        let notes = Annotations::read(match item {
            Item::Struct(one) => &one.attrs,
            Item::Enum(one) => &one.attrs,
            Item::Type(one) => &one.attrs,
            _ => unreachable!("only these are definitions"),
        });
        let schema = match (notes.get("into").or(notes.get("try_from")), item) {
            (Some(other), _) => self.of_type(file, &syn::parse_str(other).unwrap()),
            (None, Item::Struct(one)) => self.of_fields(file, &one.fields, &notes),
            (None, Item::Enum(one)) => self.of_enum(file, one, &notes),
            (None, Item::Type(one)) => self.of_type(file, &one.ty),
            (None, _) => unreachable!("only these are definitions"),
        };
        described(schema, &notes.doc)
    }

    fn of_fields(&mut self, file: &str, fields: &Fields, parent: &Annotations) -> Value {
        let mut types = fields.iter().map(|field| &field.ty);
        match fields {
            Fields::Named(_) if !parent.has("transparent") => self.object(file, fields, parent),
            _ if fields.len() == 1 => self.of_type(file, types.next().unwrap()),
            _ => self.tuple(file, types),
        }
    }

    /// A field is required if it is always written and must be present to be read.
    fn object(&mut self, file: &str, fields: &Fields, parent: &Annotations) -> Value {
        let (mut properties, mut required, mut parts) = (Map::new(), Vec::new(), Vec::new());
        for field in fields {
            let notes = Annotations::read(&field.attrs);
            if notes.has("skip") {
                continue;
            }
            let schema = self.of_type(file, &field.ty);
            if notes.has("flatten") {
                parts.push(schema);
                continue;
            }
            let name = notes.name(field.ident.as_ref().unwrap(), parent);
            let has_default = notes.has("default") || parent.has("default");
            if !has_default && !notes.has("skip_serializing_if") && !is_nullable(&schema) {
                required.push(name.clone());
            }
            properties.insert(name, described(schema, &notes.doc));
        }
        let mut object = json!({"type": "object"});
        if !required.is_empty() {
            object["required"] = required.into();
        }
        object["properties"] = properties.into();
        if !parts.is_empty() {
            object["allOf"] = parts.into();
        }
        object
    }

    fn of_enum(&mut self, file: &str, item: &ItemEnum, parent: &Annotations) -> Value {
        let variants =
            item.variants.iter().map(|variant| (variant, Annotations::read(&variant.attrs)));
        let variants: Vec<_> = variants.filter(|(_, notes)| !notes.has("skip")).collect();
        let may_overlap = parent.has("untagged") || variants.iter().any(|(_, v)| v.has("untagged"));
        let schemas = variants.iter().map(|(variant, notes)| {
            described(self.of_variant(file, variant, notes, parent), &notes.doc)
        });
        json!({if may_overlap { "anyOf" } else { "oneOf" }: schemas.collect::<Vec<_>>()})
    }

    fn of_variant(
        &mut self,
        file: &str,
        variant: &Variant,
        notes: &Annotations,
        parent: &Annotations,
    ) -> Value {
        let name = notes.name(&variant.ident, parent);
        let constant = json!({"type": "string", "const": name});
        let content = self.of_fields(file, &variant.fields, notes);
        match (parent.get("tag"), &variant.fields) {
            _ if parent.has("untagged") || notes.has("untagged") => content,
            (None, Fields::Unit) => constant,
            (None, _) => wrapped(&name, content),
            (Some(tag), Fields::Unit) => wrapped(tag, constant),
            (Some(tag), _) => json!({"allOf": [wrapped(tag, constant), content]}),
        }
    }
}

/// Returns the schema of an object with one field.
pub(super) fn wrapped(field: &str, schema: Value) -> Value {
    json!({"type": "object", "required": [field], "properties": {field: schema}})
}

fn described(mut schema: Value, doc: &str) -> Value {
    if !doc.is_empty() {
        schema["description"] = doc.into();
    }
    schema
}

fn nullable(mut schema: Value) -> Value {
    match schema["type"].as_str() {
        Some(kind) => schema["type"] = json!([kind, "null"]),
        None if is_nullable(&schema) => {}
        None => return json!({"anyOf": [schema, {"type": "null"}]}),
    }
    schema
}

fn is_nullable(schema: &Value) -> bool {
    schema["type"][1] == "null" || schema["anyOf"][1]["type"] == "null"
}
