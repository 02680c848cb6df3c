//! `--format` as in Docker Compose: a table, JSON lines, or a Go template that is applied to each row.

pub(crate) mod container;

use serde_json::{Map, Value};

use super::show::{Column, table};
use crate::Context;
use crate::errors::CliError;

/// A row: values by field name, with the names that Docker Compose uses.
pub(crate) type Row = Map<String, Value>;

/// Format of a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Format {
    /// The usual table of the command.
    Table,
    /// One JSON object per line.
    Json,
    /// A Go template for each row.
    Template(Template),
}

/// A template with text, fields and `json`, the only supported features.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Template {
    parts: Vec<Part>,
    /// Whether to print an aligned table with a header; tabs separate its columns.
    is_table: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Part {
    Text(String),
    /// `{{.Name}}`, or `{{.}}` with an empty name.
    Field(String),
    /// `{{json .Name}}`.
    Json(String),
}

/// Parses the value of `--format`.
///
/// # Errors
///
/// If the template uses features other than fields and `json`.
pub(crate) fn parse(text: &str) -> Result<Format, String> {
    match text {
        "" | "table" | "pretty" => return Ok(Format::Table),
        "json" => return Ok(Format::Json),
        _ => {}
    }
    let (is_table, text) = match text.strip_prefix("table ") {
        Some(rest) => (true, rest),
        None => (false, text),
    };
    let text = text.replace("\\t", "\t").replace("\\n", "\n");
    let mut parts = Vec::new();
    let mut rest = text.as_str();
    while let Some((before, after)) = rest.split_once("{{") {
        let unknown =
            || format!("`{text}` can only contain fields: `{{{{.Name}}}}` or `{{{{json .}}}}`");
        let (inside, after) = after.split_once("}}").ok_or_else(unknown)?;
        let inside = inside.trim();
        let (is_json, field) = match inside.strip_prefix("json ") {
            Some(field) => (true, field.trim()),
            None => (false, inside),
        };
        let field = field.strip_prefix('.').ok_or_else(unknown)?.to_owned();
        if !field.chars().all(|c| c.is_ascii_alphanumeric()) {
            return Err(unknown());
        }
        parts.push(Part::Text(before.to_owned()));
        parts.push(if is_json { Part::Json(field) } else { Part::Field(field) });
        rest = after;
    }
    parts.push(Part::Text(rest.to_owned()));
    parts.retain(|part| *part != Part::Text(String::new()));
    if !parts.iter().any(|part| !matches!(part, Part::Text(_))) {
        return Err(format!("unknown format `{text}`: use `table`, `json` or a template"));
    }
    Ok(Format::Template(Template { parts, is_table }))
}

impl Template {
    /// Returns the text for a row.
    ///
    /// # Errors
    ///
    /// If the row has no such field.
    fn render(&self, row: &Row) -> Result<String, CliError> {
        let whole = Value::Object(row.clone());
        let find = |name: &str| {
            let found = if name.is_empty() { Some(&whole) } else { row.get(name) };
            found.ok_or_else(|| {
                let known: Vec<&str> = row.keys().map(String::as_str).collect();
                CliError::user(format!("no field `{name}`"))
                    .hint(format!("use one of: {}", known.join(", ")))
            })
        };
        let mut text = String::new();
        for part in &self.parts {
            match part {
                Part::Text(message) => text.push_str(message),
                Part::Json(name) => text.push_str(&find(name)?.to_string()),
                Part::Field(name) => match find(name)? {
                    Value::String(message) => text.push_str(message),
                    other => text.push_str(&other.to_string()),
                },
            }
        }
        Ok(text)
    }

    /// Returns the header of a table.
    fn header(&self) -> String {
        let parts = self.parts.iter().map(|part| match part {
            Part::Text(message) => message.clone(),
            Part::Field(name) | Part::Json(name) => name.to_ascii_uppercase(),
        });
        parts.collect()
    }
}

/// Prints rows as JSON or with a template. Returns false for [`Format::Table`].
///
/// # Errors
///
/// If the template has an unknown field, or the output is closed.
pub(crate) fn print(format: &Format, rows: &[Row], context: &Context) -> Result<bool, CliError> {
    let template = match format {
        Format::Table => return Ok(false),
        Format::Json => {
            rows.iter().try_for_each(|row| context.printer.json_line(row))?;
            return Ok(true);
        }
        Format::Template(template) => template,
    };
    let lines: Vec<String> =
        rows.iter().map(|row| template.render(row)).collect::<Result<_, _>>()?;
    if template.is_table {
        let header = template.header();
        let columns: Vec<Column<'_>> = header.split('\t').map(Column::new).collect();
        let cells = |line: &String| {
            let mut cells: Vec<String> = line.split('\t').map(str::to_owned).collect();
            cells.resize(columns.len(), String::new());
            cells
        };
        let rows: Vec<Vec<String>> = lines.iter().map(cells).collect();
        context.printer.data(&table(&columns, &rows, None))?;
    } else {
        lines.iter().try_for_each(|line| context.printer.tab_separated(line))?;
    }
    Ok(true)
}

/// Like [`print()`], for commands whose JSON output is a single array in Docker Compose. Only for formats other than
/// [`Format::Table`].
///
/// # Errors
///
/// If the template has an unknown field, or the output is closed.
pub(crate) fn print_list(format: &Format, rows: &[Row], context: &Context) -> Result<(), CliError> {
    match format {
        Format::Json => context.printer.json_line(&rows),
        Format::Table | Format::Template(_) => print(format, rows, context).map(drop),
    }
}

/// Creates a row from pairs.
pub(crate) fn row<const N: usize>(fields: [(&str, Value); N]) -> Row {
    fields.into_iter().map(|(name, value)| (name.to_owned(), value)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn render(template: &str) -> Result<String, String> {
        let row = row([("Name", "web".into()), ("ExitCode", 3.into())]);
        match parse(template)? {
            Format::Template(template) => template.render(&row).map_err(|error| error.to_string()),
            Format::Table | Format::Json => Ok("no template".to_owned()),
        }
    }

    #[test]
    fn template_renders_fields_and_text() {
        for (template, expected) in [
            ("{{.Name}}", "web"),
            ("{{ .Name }}: {{.ExitCode}}", "web: 3"),
            (r"{{.Name}}\t{{.ExitCode}}", "web\t3"),
            ("{{json .Name}}", "\"web\""),
            ("{{json .}}", r#"{"Name":"web","ExitCode":3}"#),
            ("json", "no template"),
            ("table", "no template"),
        ] {
            assert_eq!(render(template).as_deref(), Ok(expected), "{template}");
        }
        for wrong in ["{{.Name", "{{range .}}", "names", "{{.Nothing}}", "{{upper .Name}}"] {
            assert!(render(wrong).is_err(), "{wrong}");
        }
    }
}
