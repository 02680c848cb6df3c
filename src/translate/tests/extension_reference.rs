//! Generates the JSON Schema of the `x-` keys and the tables of their reference page, but not its prose.

use serde_json::{Value, json};

use super::reference_pages::check;
use crate::extensions::schema::{keys, schema};

/// Adds a row for each field below `path`. A field that recurs with the same description is listed once.
fn add_rows(path: &str, schema: &Value, rows: &mut String) {
    for (name, field) in schema["properties"].as_object().into_iter().flatten() {
        let default = match (&field["defaultDescription"], &field["default"]) {
            (Value::String(text), _) => text.clone(),
            _ if schema["required"].as_array().unwrap().contains(&json!(name)) => "required".into(),
            (_, Value::Null) => String::new(),
            (_, value) => format!("`{}`", value.to_string().trim_matches('"')),
        };
        let meaning = format!("| {} |", field["description"].as_str().unwrap());
        if !rows.lines().any(|row| row.contains(&format!("{name}` |")) && row.ends_with(&meaning)) {
            let path = format!("{path}.{name}");
            *rows += &format!("\n| `{}` | {default} {meaning}", &path[1..]);
            add_rows(&path, field, rows);
        }
    }
    for form in schema["anyOf"].as_array().into_iter().flatten() {
        add_rows(path, form, rows);
    }
    if let Some(item) = schema.get("items") {
        add_rows(&format!("{path}[]"), item, rows);
    }
}

#[test]
fn reference_page_and_schema_of_extensions() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/reference/extensions.md");
    let page = std::fs::read_to_string(path).unwrap();
    let mut paragraphs: Vec<String> = page.split("\n\n").map(str::to_owned).collect();
    let mut set_table = |name: &str, table: String| {
        let marker = format!("<!-- `make docs` writes the table of {name} -->");
        let at = paragraphs.iter().position(|text| *text == marker).expect(&marker) + 1;
        assert!(paragraphs[at].starts_with('|'), "a table must follow {marker}");
        paragraphs[at] = table;
    };
    let mut index = "| key | purpose |\n|---|---|".to_owned();
    for (key, schema) in keys() {
        index += &format!("\n| [`{key}`](#{key}) | {} |", schema["description"].as_str().unwrap());
        let mut rows = String::new();
        add_rows("", schema, &mut rows);
        if !rows.is_empty() {
            set_table(key, format!("| key | default | meaning |\n|---|---|---|{rows}"));
        }
    }
    set_table("keys", index);
    check("extensions.md", &paragraphs.join("\n\n"));
    check("extensions.schema.json", &format!("{:#}\n", schema()));
}
