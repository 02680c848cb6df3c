//! Parses YAML into a tree. The only user of the YAML parser.
//!
//! Expands anchors and aliases within a budget, merges `<<`, and rejects duplicate keys. Knows no
//! Compose keys.

use std::collections::HashMap;

use granit_parser::{ErrorKind, Event, Parser, ScalarStyle, ScanError};
use indexmap::map::Entry as Slot;

use super::errors::{TAB_MESSAGE, explain};
use super::paste_artifacts;
use super::scalar::resolve_plain;
use super::tree::{Entry, Kind, Map, Node, Scalar, Tag, Value};
use crate::source::{Report, Span};

/// Maximum nesting. It also bounds every recursion over the tree.
pub(crate) const DEPTH_MAX: usize = 64;
/// Maximum number of nodes in a file after aliases are expanded.
const NODES_MAX: usize = 2_000_000;
/// Aliases can enlarge a file by this factor.
const EXPANSION_FACTOR_MAX: usize = 10;
/// Size that aliases can always expand to, in nodes. A short file can reuse a long block many
/// times.
const EXPANSION_FLOOR: usize = 100_000;
/// Nested anchors can copy a file this many times.
const ANCHORED_FACTOR_MAX: usize = 4;

/// Parses all documents of a file and drops empty ones. After a syntax error, returns the documents
/// before it; the report has the error.
pub(crate) fn parse(file: u32, text: &str, report: &mut Report) -> Vec<Node> {
    let mut options = granit_parser::options! {
        emit_unresolved_aliases: true,
        flow_nesting_limit: DEPTH_MAX,
        block_nesting_limit: DEPTH_MAX,
    };
    options.set_emit_comments(false);
    let mut builder = Builder::new(file, report);
    for event in Parser::new_from_str_with_options(text, options) {
        match event {
            Ok((event, span)) => {
                if builder.on_event(event, span).is_break() {
                    break;
                }
            }
            Err(error) => {
                let line = error.marker().line();
                if paste_artifacts::explains_error(text, file, line, builder.report) {
                    return Vec::new();
                }
                builder.syntax_error(&error);
                break;
            }
        }
    }
    builder.documents
}

type Flow = std::ops::ControlFlow<()>;

/// A complete node that an alias can refer to.
#[derive(Clone, Debug)]
struct AnchoredNode {
    node: Node,
    n_nodes: usize,
    height: usize,
}

/// A collection that is still being parsed.
#[derive(Debug)]
struct OpenCollection {
    span: Span,
    tag: Tag,
    anchor: usize,
    items: Items,
    n_nodes: usize,
    /// Number of levels below this one.
    height: usize,
}

#[derive(Debug)]
enum Items {
    List(Vec<Node>),
    Map { map: Map, key: Option<(String, Span)>, merge: Option<Box<(Span, Node)>> },
}

#[derive(Debug)]
struct Builder<'r> {
    file: u32,
    report: &'r mut Report,
    documents: Vec<Node>,
    open: Vec<OpenCollection>,
    anchors: HashMap<usize, AnchoredNode>,
    n_written: usize,
    n_expanded: usize,
    n_anchored: usize,
}

impl<'r> Builder<'r> {
    fn new(file: u32, report: &'r mut Report) -> Self {
        Self {
            file,
            report,
            documents: Vec::new(),
            open: Vec::new(),
            anchors: HashMap::new(),
            n_written: 0,
            n_expanded: 0,
            n_anchored: 0,
        }
    }

    fn on_event(&mut self, event: Event<'_>, span: granit_parser::Span) -> Flow {
        let at = self.span(&span);
        match event {
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                self.n_written += 1;
                let core = tag.as_ref().and_then(|tag| tag.core_suffix().map(str::to_owned));
                let tag = merge_tag(tag.as_deref());
                let kind = match (style, core.as_deref()) {
                    (_, Some("str")) => Kind::Text,
                    (ScalarStyle::Plain { .. }, _) | (_, Some(_)) => resolve_plain(&text),
                    (_, None) => Kind::Text,
                };
                let value = Value::Scalar(Scalar { text: text.into_owned(), kind });
                let node = Node { value, span: at, tag };
                self.add_node(AnchoredNode { node, n_nodes: 1, height: 0 }, anchor)
            }
            Event::SequenceStart { anchor_id: anchor, tag, .. } => {
                self.begin(at, merge_tag(tag.as_deref()), anchor, Items::List(Vec::new()))
            }
            Event::MappingStart { anchor_id: anchor, tag, .. } => {
                let items = Items::Map { map: Map::new(), key: None, merge: None };
                self.begin(at, merge_tag(tag.as_deref()), anchor, items)
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.end(),
            Event::Alias { anchor_id, .. } => self.alias(anchor_id, at),
            Event::UnresolvedAlias { name, .. } => {
                let error = self.report.error(at, format!("alias `*{name}` has no anchor"));
                drop(error.hint(format!("define the anchor `&{name}` before it")));
                // A mapping, because `<<` would report any other value.
                let node = Node::map([], at);
                let nothing = AnchoredNode { node, n_nodes: 1, height: 0 };
                self.add_node(nothing, 0)
            }
            // The remaining events carry no data. The enum is non-exhaustive.
            _ => Flow::Continue(()),
        }
    }

    fn begin(&mut self, span: Span, tag: Tag, anchor: usize, items: Items) -> Flow {
        self.n_written += 1;
        self.open.push(OpenCollection { span, tag, anchor, items, n_nodes: 1, height: 0 });
        if self.open.len() > DEPTH_MAX {
            return self.too_deep(span);
        }
        Flow::Continue(())
    }

    fn end(&mut self) -> Flow {
        let Some(open) = self.open.pop() else { return Flow::Continue(()) };
        let value = match open.items {
            Items::List(items) => Value::List(items),
            Items::Map { mut map, merge, key: _ } => {
                if let Some((at, merged)) = merge.map(|merge| *merge) {
                    merge_keys(&mut map, at, merged, self.report);
                }
                Value::Map(map)
            }
        };
        let node = Node { value, span: open.span, tag: open.tag };
        let (n_nodes, height) = (open.n_nodes, open.height);
        self.add_node(AnchoredNode { node, n_nodes, height }, open.anchor)
    }

    fn alias(&mut self, id: usize, at: Span) -> Flow {
        let Some(target) = self.anchors.get(&id) else {
            let error = self.report.error(at, "this alias refers to a block that contains it");
            drop(error.hint("move the alias out of the block"));
            return Flow::Break(());
        };
        self.n_expanded += target.n_nodes;
        let depth = self.open.len() + target.height;
        let limit = EXPANSION_FLOOR.max(self.n_written * EXPANSION_FACTOR_MAX).min(NODES_MAX);
        if self.n_expanded > limit {
            return self.too_expanded(limit, at);
        }
        if depth > DEPTH_MAX {
            return self.too_deep(at);
        }
        if !self.report.may_copy(target.node.n_bytes(), at) {
            return Flow::Break(());
        }
        let copy = target.clone();
        self.add_node(copy, 0)
    }

    /// Adds a complete node to its mapping or list, or as a document.
    fn add_node(&mut self, done: AnchoredNode, anchor: usize) -> Flow {
        let AnchoredNode { node, n_nodes, height } = done;
        if self.n_written > NODES_MAX {
            let message = format!("more than {NODES_MAX} values in one file");
            let hint = "split the file, and `include` its parts";
            drop(self.report.error(node.span, message).hint(hint));
            return Flow::Break(());
        }
        if anchor > 0 {
            // Each nested anchor stores a copy of its content.
            self.n_anchored += n_nodes;
            let limit = EXPANSION_FLOOR.max(self.n_written * ANCHORED_FACTOR_MAX);
            if self.n_anchored > limit {
                return self.too_expanded(limit, node.span);
            }
            if !self.report.may_copy(node.n_bytes(), node.span) {
                return Flow::Break(());
            }
            let node = node.clone();
            self.anchors.insert(anchor, AnchoredNode { node, n_nodes, height });
        }
        let Some(parent) = self.open.last_mut() else {
            if !node.is_null() {
                self.documents.push(node);
            }
            return Flow::Continue(());
        };
        parent.n_nodes += n_nodes;
        parent.height = parent.height.max(height + 1);
        if let Items::Map { key: None, .. } = &parent.items
            && let Some(space) = node.as_text().and_then(paste_artifacts::leading_lookalike_space)
        {
            // Everything after it is misplaced as well.
            paste_artifacts::reject_lookalike_space(node.span, space, self.report);
            return Flow::Break(());
        }
        match &mut parent.items {
            Items::List(items) => items.push(node),
            Items::Map { map, key, merge } => match key.take() {
                None => *key = Some(key_text(node, self.report)),
                Some((name, at)) if name == "<<" && merge.is_none() => {
                    *merge = Some(Box::new((at, node)));
                }
                Some((name, at)) => insert(map, merge.as_deref(), name, at, node, self.report),
            },
        }
        Flow::Continue(())
    }

    fn too_expanded(&mut self, limit: usize, at: Span) -> Flow {
        let message = format!("anchors and aliases expand this file to more than {limit} values");
        let hint = "use smaller blocks, because an alias copies its whole block";
        drop(self.report.error(at, message).hint(hint));
        Flow::Break(())
    }

    fn too_deep(&mut self, at: Span) -> Flow {
        let message = format!("nested more than {DEPTH_MAX} levels deep");
        drop(self.report.error(at, message).hint("check the indentation and the brackets"));
        Flow::Break(())
    }

    fn span(&self, span: &granit_parser::Span) -> Span {
        let (start, end) = (span.start, span.end);
        let length =
            if start.line() == end.line() { end.col().saturating_sub(start.col()) } else { 1 };
        Span {
            file: self.file,
            line: narrow(start.line()),
            column: narrow(start.col() + 1),
            length: narrow(length.max(1)),
        }
    }

    fn syntax_error(&mut self, error: &ScanError) {
        let marker = error.marker();
        let mut at = Span {
            file: self.file,
            line: narrow(marker.line()),
            column: narrow(marker.col() + 1),
            length: 1,
        };
        let (message, hint) = explain(error.kind());
        if message == Some(TAB_MESSAGE) {
            at = self.report.first_tab(at);
        }
        let message = match (message, error.kind()) {
            (Some(message), _) => message.to_owned(),
            (None, ErrorKind::UnexpectedCharacter { character }) if character.is_control() => {
                let code = u32::from(*character);
                format!("control character U+{code:04X} is not allowed in YAML")
            }
            (None, kind) => format!("invalid YAML: {kind}"),
        };
        let pending = self.report.error(at, message);
        if let Some(hint) = hint {
            drop(pending.hint(hint));
        }
    }
}

fn narrow(value: usize) -> u32 {
    u32::try_from(value).unwrap_or(u32::MAX)
}

fn merge_tag(tag: Option<&granit_parser::Tag>) -> Tag {
    match tag.map(granit_parser::Tag::original).as_deref() {
        Some("!reset") => Tag::Reset,
        Some("!override") => Tag::Override,
        _ => Tag::None,
    }
}

fn key_text(node: Node, report: &mut Report) -> (String, Span) {
    let at = node.span;
    match node.value {
        Value::Scalar(scalar) => {
            if scalar.kind != Kind::Text {
                let text = &scalar.text;
                let error = report.error(at, format!("key `{text}` is not text"));
                drop(error.hint(format!("put it in quotes: `\"{text}\"`")));
            }
            (scalar.text, at)
        }
        Value::List(_) | Value::Map(_) => {
            drop(report.error(at, "a key cannot be a list or a mapping"));
            (String::new(), at)
        }
    }
}

fn insert(
    map: &mut Map,
    merge: Option<&(Span, Node)>,
    name: String,
    at: Span,
    node: Node,
    report: &mut Report,
) {
    if let Some((first, _)) = merge.filter(|_| name == "<<") {
        duplicate(report, &name, at, *first);
        return;
    }
    match map.entry(name) {
        Slot::Vacant(slot) => {
            slot.insert(Entry { key: at, value: node });
        }
        Slot::Occupied(slot) => {
            let first = slot.get().key;
            duplicate(report, slot.key(), at, first);
        }
    }
}

fn duplicate(report: &mut Report, name: &str, at: Span, first: Span) {
    let message = format!("key `{name}` is already defined at line {}", first.line);
    drop(report.error(at, message).related(first, "first defined here"));
}

/// Merges `<<`. Keys of the mapping itself win, then those of earlier sources.
fn merge_keys(map: &mut Map, at: Span, merged: Node, report: &mut Report) {
    let sources = match merged.value {
        Value::Map(_) => vec![merged],
        Value::List(items) => items,
        Value::Scalar(_) => {
            drop(report.error(at, "`<<` needs a mapping or a list of mappings"));
            return;
        }
    };
    for source in sources {
        let Value::Map(source_map) = source.value else {
            drop(report.error(source.span, "`<<` needs a mapping or a list of mappings"));
            continue;
        };
        for (key, entry) in source_map {
            map.entry(key).or_insert(entry);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(text: &str) -> (Vec<Node>, Vec<String>) {
        let mut report = Report::default();
        let (file, text) = report.add_source("f", text.as_bytes().to_vec()).unwrap();
        let documents = parse(file, &text, &mut report);
        (documents, report.finish().iter().map(|diagnostic| diagnostic.render(false)).collect())
    }

    #[track_caller]
    fn check(text: &str, expected: &str) {
        let (documents, errors) = load(text);
        assert_eq!(errors, [""; 0], "{text}");
        let json: Vec<String> = documents.iter().map(|node| node.to_json().to_string()).collect();
        assert_eq!(json.join(" "), expected, "{text}");
    }

    #[track_caller]
    fn assert_error(text: &str, expected: &[&str]) {
        let (_, errors) = load(text);
        let all = errors.join("\n");
        for part in expected {
            assert!(all.contains(part), "{text}: `{part}` is not in\n{all}");
        }
    }

    #[test]
    fn scalars_resolve_only_when_plain() {
        check(
            "a: 0644\nb: '0644'\nc: yes\nd: \"1\"\ne: |\n  2\n",
            r#"{"a":420,"b":"0644","c":"yes","d":"1","e":"2\n"}"#,
        );
        check("a: !!str 5\nb: !!int \"7\"\n", r#"{"a":"5","b":7}"#);
    }

    #[test]
    fn anchors_expand_and_explicit_keys_override_merge_keys() {
        check("a: &x {k: 1, l: 2}\nb: *x\n", r#"{"a":{"k":1,"l":2},"b":{"k":1,"l":2}}"#);
        check(
            "a: &x {k: 1, l: 2}\nb: {<<: *x, k: 3}\n",
            r#"{"a":{"k":1,"l":2},"b":{"k":3,"l":2}}"#,
        );
        check(
            "a: &x {k: 1}\nb: &y {k: 2, m: 4}\nc:\n  <<: [*x, *y]\n",
            r#"{"a":{"k":1},"b":{"k":2,"m":4},"c":{"k":1,"m":4}}"#,
        );
        check("l: &l [{k: 1}]\nc:\n  <<: *l\n", r#"{"l":[{"k":1}],"c":{"k":1}}"#);
    }

    #[test]
    fn multiple_and_empty_documents_are_parsed() {
        check("a: 1\n---\n---\nb: 2\n", r#"{"a":1} {"b":2}"#);
        check("", "");
        check("# nothing\n", "");
    }

    #[test]
    fn carriage_returns_are_line_breaks() {
        check("a: 1\r\nb:\r\n  - x\r\n", r#"{"a":1,"b":["x"]}"#);
    }

    #[test]
    fn errors_report_their_location() {
        assert_error(
            "a: 1\nb: 2\na: 3\n",
            &["key `a` is already defined at line 1", "f:3:1", "first defined here"],
        );
        assert_error(
            "a: &x {k: 1}\nb:\n  <<: *x\n  <<: *x\n",
            &["key `<<` is already defined at line 3"],
        );
        assert_error("a: *nope\n", &["alias `*nope` has no anchor", "f:1:4"]);
        assert_error("a: &a [1, *a]\n", &["refers to a block that contains it"]);
        assert_error("a:\n\tb: 1\n", &["YAML cannot be indented with tabs", "use spaces"]);
        assert_error("80: x\n", &["key `80` is not text", "put it in quotes"]);
        assert_error("a: 'x\n", &["this string has no closing quote"]);
        assert_error("a: [1, 2\n", &["never closed"]);
        assert_error("[1, 2]: x\n", &["a key cannot be a list"]);
        assert_error("a: b: c\n", &["a mapping cannot start here"]);
        assert_error("a: @x\n", &["quotes"]);
        assert_error("a:\n  <<: 5\n", &["`<<` needs a mapping"]);
    }

    #[test]
    fn pasted_markdown_fence_yields_one_error() {
        for (text, location, hint) in [
            ("```yaml\na: 1\n```\n", "f:1:1", "lines 1 (```yaml) and 3 (```)"),
            ("~~~\na: 1\nb: 2\n~~~", "f:1:1", "lines 1 (~~~) and 4 (~~~)"),
            ("Use this file:\n\n```yml\na: 1\n```\nIt works.\n", "f:3:1", "lines 3 (```yml) and 5"),
            ("  ```\n  a: 1\n  ```\n", "f:1:3", "lines 1 (```) and 3 (```)"),
            ("a: 1\n```\n", "f:2:1", "line 2 (```)"),
            ("a: 1\n~~~\n", "f:2:1", "line 2 (~~~)"),
        ] {
            let (documents, errors) = load(text);
            assert_eq!((documents.len(), errors.len()), (0, 1), "{text}{errors:?}");
            assert!(errors[0].contains(location) && errors[0].contains(hint), "{}", errors[0]);
        }
        check("a: |\n  ```\n  x\n  ```\n", r#"{"a":"```\nx\n```\n"}"#);
        // The fence belongs to the text of a value: something else is wrong.
        assert_error("a: |\n  ```\nb: [\n", &["never closed"]);
    }

    #[test]
    fn lookalike_space_is_reported_once() {
        for (text, location) in [
            ("a:\n\u{a0}\u{a0}b:\n\u{a0}\u{a0}\u{a0}\u{a0}c: 1\n", "f:2:1"),
            ("a:\u{a0}\n  b: 1\n", "f:1:3"),
            ("a:\n  -\u{3000}b: 1\n    c: 2\n", "f:2:4"),
        ] {
            let (_, errors) = load(text);
            assert_eq!(errors.len(), 1, "{text}{errors:?}");
            assert!(
                errors[0].contains(location) && errors[0].contains("looks like a space"),
                "{errors:?}"
            );
        }
        check("a: x\u{a0}y\nb: |\n  \u{a0}c\n", "{\"a\":\"x\u{a0}y\",\"b\":\"\u{a0}c\\n\"}");
    }

    #[test]
    fn row_40_yaml_bombs_are_rejected() {
        let mut laughs = String::from("a0: &a0 [x, x, x, x, x, x, x, x, x, x]\n");
        for level in 1..12 {
            let previous = format!("*a{}", level - 1);
            let row = vec![previous; 10].join(", ");
            laughs.push_str(&format!("a{level}: &a{level} [{row}]\n"));
        }
        assert_error(&laughs, &["aliases expand this file"]);
        assert_error(&"[".repeat(100_000), &["nested more than 64 levels"]);
        let nested: String = (0..200).map(|depth| format!("{}a:\n", " ".repeat(depth))).collect();
        assert_error(&nested, &["nested more than 64 levels"]);
    }

    #[test]
    fn merge_tags_are_kept() {
        let (documents, errors) = load("a: !reset []\nb: !override {k: 1}\nc: !reset null\n");
        assert_eq!(errors, [""; 0]);
        let tags: Vec<Tag> = ["a", "b", "c"].map(|key| documents[0].get(key).unwrap().tag).into();
        assert_eq!(tags, [Tag::Reset, Tag::Override, Tag::Reset]);
    }
}
