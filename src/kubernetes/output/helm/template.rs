//! Inserts template expressions into YAML: marks in a value take their place until it is printed, so that everything
//! else is quoted as usual.

use std::borrow::Cow;

use serde_json::Value;

use crate::output::yaml;

/// Marks and their expressions.
#[derive(Debug)]
pub(super) struct Placeholders {
    /// The prefix of all marks, which occurs nowhere in the object.
    prefix: String,
    substitutions: Vec<Substitution>,
}

#[derive(Debug)]
enum Substitution {
    /// A value within a line.
    Inline(String),
    /// The whole line of a key; `@KEY@` stands for the key, `@INDENT@` for the columns that what is
    /// below it is moved in.
    Line(String),
    /// The whole line of an item in a list.
    Item(String),
}

/// Quotes a text within a line of a template.
pub(super) fn text(text: &str) -> String {
    // `@KEY@` is ours: see `Substitution::Line`.
    escaped(&yaml::text(text))
        .replace("@KEY@", "@{{ \"KEY\" }}@")
        .replace("@INDENT@", "@{{ \"INDENT\" }}@")
}

impl Placeholders {
    /// Marks for an object.
    pub(super) fn for_object(object: &Value) -> Self {
        let mut prefix = "MUSTERMARK".to_owned();
        while has_word(object, &prefix) {
            prefix.push('X');
        }
        Self { prefix, substitutions: Vec::new() }
    }

    /// A value that is an expression: `{{ .Values.a | quote }}`.
    pub(super) fn inline(&mut self, expression: impl Into<String>) -> Value {
        self.mark(Substitution::Inline(expression.into()))
    }

    /// A key whose whole line is a piece of a template.
    pub(super) fn line(&mut self, piece: impl Into<String>) -> Value {
        self.mark(Substitution::Line(piece.into()))
    }

    /// An item of a list whose whole line is a piece of a template.
    pub(super) fn item(&mut self, piece: impl Into<String>) -> Value {
        self.mark(Substitution::Item(piece.into()))
    }

    fn mark(&mut self, substitution: Substitution) -> Value {
        self.substitutions.push(substitution);
        Value::String(format!("{}{:05}X", self.prefix, self.substitutions.len() - 1))
    }

    /// The value as a template.
    pub(super) fn render(&self, value: &Value) -> String {
        let mut text = String::new();
        for line in yaml::yaml(value).lines() {
            let Some((before, substitution, after)) = self.find(line) else {
                text.push_str(&escaped(line));
                text.push('\n');
                continue;
            };
            match substitution {
                Substitution::Inline(expression) => {
                    text.extend([&escaped(before), expression.as_str(), &escaped(after), "\n"]);
                }
                Substitution::Line(piece) => text.push_str(&render_line(before, piece)),
                Substitution::Item(piece) => {
                    text.push_str(&render_line(before.trim_end_matches("- "), piece))
                }
            }
        }
        text
    }

    fn find<'a>(&'a self, line: &'a str) -> Option<(&'a str, &'a Substitution, &'a str)> {
        let (before, rest) = line.split_once(&self.prefix)?;
        let (number, after) = rest.split_once('X')?;
        Some((before, self.substitutions.get(number.parse::<usize>().ok()?)?, after))
    }
}

/// Returns true if a key or text in a value contains a word.
fn has_word(value: &Value, word: &str) -> bool {
    match value {
        Value::String(text) => text.contains(word),
        Value::Array(items) => items.iter().any(|item| has_word(item, word)),
        Value::Object(map) => {
            map.iter().any(|(key, value)| key.contains(word) || has_word(value, word))
        }
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

/// What begins an expression of Helm, as text.
fn escaped(text: &str) -> Cow<'_, str> {
    match text.contains("{{") {
        true => text.replace("{{", "{{ \"{{\" }}").into(),
        false => text.into(),
    }
}

fn render_line(before: &str, piece: &str) -> String {
    let n_spaces = before.len() - before.trim_start().len();
    let key = before.trim().trim_end_matches(':').trim_matches('"');
    let spaces = &before[..n_spaces];
    let piece = piece.replace("@KEY@", key).replace("@INDENT@", &(n_spaces + 2).to_string());
    piece.lines().flat_map(|line| [spaces, line, "\n"]).collect()
}

#[cfg(test)]
mod tests {
    use muster_compose::print::yaml_documents;
    use proptest::prelude::*;
    use serde_json::json;

    use super::*;

    /// What Helm makes of a template that has no expressions but ours for braces.
    fn render_like_helm(template: &str) -> Value {
        let text = template
            .replace("@{{ \"KEY\" }}@", "@KEY@")
            .replace("@{{ \"INDENT\" }}@", "@INDENT@")
            .replace("{{ \"{{\" }}", "{{");
        yaml_documents(&text).unwrap().remove(0)
    }

    #[test]
    fn placeholders_do_not_collide_with_text() {
        let mut object = json!({"a": "MUSTERMARK00000X", "b": 1, "c": ["d"]});
        let mut marks = Placeholders::for_object(&object);
        object["b"] = marks.inline("{{ .Values.b }}");
        object["c"] = json!([marks.item("{{- if .Values.c }}"), "d", marks.item("{{- end }}")]);
        let expected =
            "a: MUSTERMARK00000X\nb: {{ .Values.b }}\nc:\n{{- if .Values.c }}\n- d\n{{- end }}\n";
        assert_eq!(marks.render(&object), expected);
    }

    proptest! {
        #[test]
        fn arbitrary_text_survives_templating(
            text in "([{}@ \t\n:#'\"\\\\a-]|\\{\\{|\\}\\}|@KEY@|on){0,8}",
            any in any::<String>(),
        ) {
            for text in [text, any] {
                let object = json!({"a": text, "b": [text, {"c": text}]});
                prop_assert_eq!(render_like_helm(&Placeholders::for_object(&object).render(&object)), object);
                let line = format!("- {}\n", super::text(&text));
                prop_assert_eq!(render_like_helm(&line), json!([text]));
            }
        }
    }
}
