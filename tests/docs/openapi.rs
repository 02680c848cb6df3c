//! Generates docs/reference/openapi.json from the tables in docs/reference/api.md and the types in the source. A test of
//! the router checks that it has the routes, methods and access of the agent.

mod schemas;
mod source;

use std::collections::BTreeMap;
use std::fs;

use regex_lite::Regex;
use serde_json::{Map, Value, json};

use self::schemas::{Schemas, schema_name, wrapped};
use self::source::{Source, rust_files, without_links};
use crate::markdown::root;
use crate::reference::compare;

const ROUTE_COLUMNS: &str = "route | access | request | response | purpose";
const ACCESS_COLUMNS: &str = "access | who";

const INTRODUCTION: &str = "The API of a muster agent. Ignore unknown fields and values: later versions add some. \
    docs/reference/api.md explains transports, streams and frames, and what is stable. On the agent's socket, no \
    token is needed.";

/// A row of a table, with the heading above it.
struct Row<'p> {
    section: &'p str,
    cells: Vec<&'p str>,
}

/// Returns the rows of all tables with these columns.
fn rows<'p>(page: &'p str, columns: &str) -> Vec<Row<'p>> {
    let (mut section, mut is_wanted, mut rows) = ("", false, Vec::new());
    for line in page.lines() {
        section = line.strip_prefix("## ").unwrap_or(section);
        let cells: Vec<&str> = line.trim_matches('|').split('|').map(str::trim).collect();
        if !line.starts_with('|') {
            is_wanted = false;
        } else if cells.join(" | ") == columns {
            is_wanted = true;
        } else if is_wanted && !line.starts_with("|---") {
            assert_eq!(cells.len(), columns.split('|').count(), "api.md: {line}");
            rows.push(Row { section, cells });
        }
    }
    rows
}

/// Splits "query `limit: integer`" into the words and the code.
fn split_text_and_code(part: &str) -> (&str, &str) {
    let (message, code) = part.split_once('`').unwrap_or((part, ""));
    (message.trim(), code.trim_end_matches('`'))
}

fn content(media_type: &str, schema: Value) -> Value {
    json!({media_type: {"schema": schema}})
}

fn operation(schemas: &mut Schemas, row: &Row, who: &BTreeMap<&str, &str>) -> Value {
    let [route, access, request, response, purpose] = row.cells[..] else { unreachable!() };
    let who = who.get(access).unwrap_or_else(|| panic!("{route}: unknown access `{access}`"));
    let words = route.split(|c: char| !c.is_alphanumeric()).filter(|w| !["", "v1"].contains(w));
    let purpose = without_links(purpose);
    let mut operation = json!({
        "operationId": words.collect::<Vec<_>>().join("_").to_lowercase(),
        "tags": [row.section],
        "summary": purpose[..1].to_uppercase() + &purpose[1..],
        "description": format!("Access: {}.", without_links(who)),
        "x-access": access,
    });
    let names = route.split('{').skip(1).filter_map(|rest| rest.split('}').next());
    let mut parameters: Vec<Value> = names
        .map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}))
        .collect();
    for part in request.split(", ").filter(|part| !part.is_empty()) {
        let mut body =
            |content| operation["requestBody"] = json!({"required": true, "content": content});
        match split_text_and_code(part) {
            ("", name) => body(content("application/json", schemas.of_text(name))),
            ("tar", "") => body(json!({"application/x-tar": {}})),
            ("frames", "") => body(json!({"application/octet-stream": {}})),
            ("query", code) => parameters.extend(query(schemas, code)),
            ("console", name) => parameters.push(header("muster-console", schemas.of_text(name))),
            ("build", name) => parameters.push(header("muster-build", schemas.of_text(name))),
            _ => panic!("{route}: unknown request `{part}`"),
        }
    }
    if !parameters.is_empty() {
        operation["parameters"] = parameters.into();
    }
    operation["responses"] = success(schemas, response);
    operation["responses"]["default"] = json!({"$ref": "#/components/responses/Error"});
    operation
}

/// Returns the parameters of `name: type`, or of a struct.
fn query(schemas: &mut Schemas, code: &str) -> Vec<Value> {
    let object = match code.split_once(": ") {
        Some((name, kind)) => match kind.strip_suffix('?') {
            Some(kind) => json!({"properties": {name: schemas.of_text(kind)}}),
            None => wrapped(name, schemas.of_text(kind)),
        },
        None => schemas.resolved(code),
    };
    let required = object["required"].as_array().cloned().unwrap_or_default();
    let parameters = object["properties"].as_object().unwrap().iter().map(|(name, schema)| {
        let is_required = required.contains(&json!(name));
        json!({"name": name, "in": "query", "required": is_required, "schema": schema})
    });
    parameters.collect()
}

fn header(name: &str, content: Value) -> Value {
    let schema = json!({
        "type": "string",
        "contentEncoding": "base64",
        "contentMediaType": "application/json",
        "contentSchema": content,
    });
    json!({"name": name, "in": "header", "required": true, "schema": schema})
}

fn success(schemas: &mut Schemas, response: &str) -> Value {
    let (description, content) = match split_text_and_code(response) {
        ("WebSocket", "") => return json!({"101": {"description": "A WebSocket."}}),
        ("", name) => ("Success.", content("application/json", schemas.of_text(name))),
        ("text", "") => ("Success.", content("text/plain", json!({"type": "string"}))),
        ("frames", "") => ("Frames.", json!({"application/octet-stream": {}})),
        ("stream of", name) => {
            let kinds = [("line", name), ("host", "HostNote"), ("error", "ApiError")];
            let kinds = kinds.map(|(field, name)| wrapped(field, schemas.of_text(name)));
            (
                "A stream. The schema applies to each line.",
                content("application/jsonl", json!({"oneOf": kinds})),
            )
        }
        _ => panic!("unknown response `{response}`"),
    };
    json!({"200": {"description": description, "content": content}})
}

fn document() -> Value {
    let page = fs::read_to_string(root().join("docs/reference/api.md")).unwrap();
    let who = rows(&page, ACCESS_COLUMNS).iter().map(|row| (row.cells[0], row.cells[1])).collect();
    let mut schemas = Schemas::new(Source::read(&root().join("src")));
    let mut paths = Value::Object(Map::new());
    for row in rows(&page, ROUTE_COLUMNS) {
        let (method, path) = row.cells[0].trim_matches('`').split_once(' ').unwrap();
        let place = &mut paths[path][method.to_lowercase()];
        assert!(place.is_null(), "api.md lists `{method} {path}` twice");
        *place = operation(&mut schemas, &row, &who);
    }
    let error = content("application/json", schemas.of_text("ApiError"));
    let token = "The token of a dashboard session, from `POST /v1/session`.";
    json!({
        "openapi": "3.1.0",
        "info": {"title": "muster", "version": "1", "description": INTRODUCTION},
        "security": [{}, {"session": []}],
        "paths": paths,
        "components": {
            "securitySchemes": {"session": {"type": "http", "scheme": "bearer", "description": token}},
            "responses": {"Error": {"description": "An error.", "content": error}},
            "schemas": schemas.into_named(),
        },
    })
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

#[test]
fn reference_page_openapi_json_matches_the_types() {
    compare("openapi.json", &(render(&document(), 0) + "\n"));
}

/// Catches a row of api.md that still names the former type of a request or response.
#[test]
fn every_type_of_a_backend_method_is_described() {
    let (document, source) = (document(), Source::read(&root().join("src")));
    let signature = Regex::new(r"\n {8}fn [^{]+").unwrap();
    let name = Regex::new(r"\b[A-Z]\w+").unwrap();
    let (mut n_types, mut absent) = (0, Vec::new());
    for (file, text) in rust_files(&root().join("src"), "api/endpoints") {
        for name in signature.find_iter(&text).flat_map(|one| name.find_iter(one.as_str())) {
            let found = source.find(&file, &[name.as_str().to_owned()]);
            let Some((name, definition)) = found else { continue };
            let is_data = !matches!(definition.item, syn::Item::Type(_));
            if is_data && definition.file.starts_with("api/") {
                n_types += 1;
                let name = schema_name(name);
                absent.extend(document["components"]["schemas"][name].is_null().then_some(name));
            }
        }
    }
    assert!(n_types >= 100, "only {n_types} types were found");
    assert!(absent.is_empty(), "no route in docs/reference/api.md has these types: {absent:?}");
}
