//! Writes operations and their types as OpenAPI 3.1.

use regex_lite::Regex;
use schemars::generate::SchemaSettings;
use schemars::transform::transform_subschemas;
use schemars::{Schema, SchemaGenerator};
use serde_json::{Value, json};

use super::operation::{ACCESS, Operation, Request, Response, SchemaFn};
use crate::builds::BUILD_HEADER;
use crate::console::CONSOLE_HEADER;
use crate::{ApiError, HostNote};

const INTRODUCTION: &str = "The API of a muster agent. Ignore unknown fields and values: later versions add some. \
    docs/reference/api.md explains transports, streams and frames, and what is stable. On the agent's socket, no \
    token is needed.";

/// Returns the description of these operations, each with its tag.
pub(super) fn document(operations: &[(&str, Operation)]) -> String {
    let mut settings = SchemaSettings::draft2020_12().with_transform(simplify);
    settings.definitions_path = "/components/schemas".into();
    let (mut schemas, mut paths) = (settings.into_generator(), json!({}));
    for (tag, one) in operations {
        paths[one.path][one.method.to_lowercase()] = operation(&mut schemas, tag, one);
    }
    let error = json_content(schemas.subschema_for::<ApiError>());
    let mut schemas = schemas.take_definitions(true);
    schemas.sort_keys();
    // schemars numbers types that have the same name.
    for name in schemas.keys().filter_map(|name| name.strip_suffix('2')) {
        assert!(!schemas.contains_key(name), "two types are named `{name}`: rename one");
    }
    let token = "The token of a dashboard session, from `POST /v1/session`.";
    let document = json!({
        "openapi": "3.1.0",
        "info": {"title": "muster", "version": "1", "description": INTRODUCTION},
        "security": [{}, {"session": []}],
        "paths": paths,
        "components": {
            "securitySchemes": {"session": {"type": "http", "scheme": "bearer", "description": token}},
            "responses": {"Error": {"description": "An error.", "content": error}},
            "schemas": schemas,
        },
    });
    render(&document, 0) + "\n"
}

fn operation(schemas: &mut SchemaGenerator, tag: &str, operation: &Operation) -> Value {
    let Operation { module: _, method, path, access, doc, request, response } = operation;
    let (_, who) = ACCESS.iter().find(|(name, _)| name == access).unwrap();
    let words = path.split(|c: char| !c.is_alphanumeric()).filter(|w| !["", "v1"].contains(w));
    let text = format!("{} Access: {who}.", plain_text(doc));
    let (summary, description) = text.split_once(". ").expect("a doc comment has a full stop");
    let mut operation = json!({
        "operationId": format!("{method}_{}", words.collect::<Vec<_>>().join("_")).to_lowercase(),
        "tags": [tag],
        "summary": summary,
        "description": description,
        "x-access": access,
    });
    let names = path.split('{').skip(1).filter_map(|rest| rest.split('}').next());
    let mut parameters: Vec<Value> = names
        .map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}))
        .collect();
    let mut body =
        |content| operation["requestBody"] = json!({"required": true, "content": content});
    for part in *request {
        match part {
            Request::Json(_) if *method == "GET" => panic!("declare the query of `GET {path}`"),
            Request::Json(schema) => body(json_content(schema(schemas))),
            Request::Query(schema) => parameters.extend(query(*schema)),
            Request::Console(schema) => parameters.push(header(CONSOLE_HEADER, schema(schemas))),
            Request::Build(schema) => parameters.push(header(BUILD_HEADER, schema(schemas))),
            Request::Tar => body(json!({"application/x-tar": {}})),
            Request::Frames => body(json!({"application/octet-stream": {}})),
        }
    }
    if !parameters.is_empty() {
        operation["parameters"] = parameters.into();
    }
    operation["responses"] = success(schemas, response);
    operation["responses"]["default"] = json!({"$ref": "#/components/responses/Error"});
    operation
}

/// Returns the fields of a struct as query parameters.
pub(super) fn query(schema: SchemaFn) -> Vec<Value> {
    let settings = SchemaSettings::draft2020_12().with(|it| it.inline_subschemas = true);
    let mut object = schema(&mut settings.into_generator());
    simplify(&mut object);
    let object = object.to_value();
    let parameters = object["properties"].as_object().unwrap().iter().map(|(name, schema)| {
        let required = object["required"].as_array().is_some_and(|all| all.contains(&json!(name)));
        json!({"name": name, "in": "query", "required": required, "schema": schema})
    });
    parameters.collect()
}

fn header(name: &str, content: Schema) -> Value {
    let schema = json!({
        "type": "string",
        "contentEncoding": "base64",
        "contentMediaType": "application/json",
        "contentSchema": content,
    });
    json!({"name": name, "in": "header", "required": true, "schema": schema})
}

fn success(schemas: &mut SchemaGenerator, response: &Response) -> Value {
    let (description, content) = match response {
        Response::WebSocket => return json!({"101": {"description": "A WebSocket."}}),
        Response::Json(schema) => ("Success.", json_content(schema(schemas))),
        Response::Text => ("Success.", json!({"text/plain": {"schema": {"type": "string"}}})),
        Response::Bytes => ("Success.", json!({"application/octet-stream": {}})),
        Response::Frames => ("Frames.", json!({"application/octet-stream": {}})),
        Response::Stream(line) => {
            let only = |key: &str, schema| json!({"type": "object", "required": [key], "properties": {key: schema}});
            let content = json!({"application/jsonl": {"schema": {"oneOf": [
                only("line", line(schemas)),
                only("host", schemas.subschema_for::<HostNote>()),
                only("error", schemas.subschema_for::<ApiError>()),
            ]}}});
            ("A stream. The schema applies to each line.", content)
        }
    };
    json!({"200": {"description": description, "content": content}})
}

fn json_content(mut schema: Schema) -> Value {
    simplify(&mut schema);
    json!({"application/json": {"schema": schema}})
}

/// Removes what the API does not promise, such as the width of a number or that an object has no other fields.
fn simplify(schema: &mut Schema) {
    let Some(keywords) = schema.as_object_mut() else { return };
    keywords.retain(|key, value| match key.as_str() {
        "default" | "maximum" | "uniqueItems" => false,
        "additionalProperties" => !value.is_boolean(),
        "format" => *value == "ipv4" || *value == "ipv6",
        _ => true,
    });
    if let Some(Value::String(doc)) = keywords.get_mut("description") {
        *doc = plain_text(doc);
    }
    transform_subschemas(&mut simplify, schema);
}

/// Returns a doc comment on one line, without links, and worded for JSON.
pub(super) fn plain_text(doc: &str) -> String {
    let link = Regex::new(r"\[([^\]]+)\]\([^)]*\)|\[(`[^`]+`)\]").unwrap();
    link.replace_all(doc.trim(), "$1$2").replace('\n', " ").replace("`None`", "`null`")
}

/// Writes each path and schema on a line of its own. This keeps the file, which is part of the program, small.
fn render(value: &Value, indent: usize) -> String {
    let field = |(key, value): (&String, &Value)| {
        let is_list = ["paths", "components", "schemas"].contains(&key.as_str());
        let value = if is_list { render(value, indent + 1) } else { value.to_string() };
        format!("{} {}: {value}", " ".repeat(indent), json!(key))
    };
    let fields: Vec<String> = value.as_object().unwrap().iter().map(field).collect();
    format!("{{\n{}\n{}}}", fields.join(",\n"), " ".repeat(indent))
}
