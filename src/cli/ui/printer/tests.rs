//! Arbitrary text in tables and messages: it is shown, never obeyed, and each record stays one line.

use proptest::prelude::*;

use super::*;
use crate::errors::ErrorMessage;
use crate::ui::progress;
use crate::ui::show::{self, Column};
use muster_api::fake::samples;
use muster_api::{Action, Change, ReplicaView};
use muster_model::ReplicaId;

/// Any text, with many characters that terminals obey.
fn texts() -> impl Strategy<Value = String> {
    let special =
        "\n\r\t\u{1b}[31m\u{7}\u{8}\u{7f}\u{9b}\u{9d}\u{202e}\u{2028}\u{2066}\u{fdd0}1\u{fdd1} ";
    let special = prop::sample::select(special.chars().collect::<Vec<_>>());
    let letters = prop::collection::vec(prop_oneof![special, any::<char>()], 0..30);
    letters.prop_map(|letters| letters.into_iter().collect())
}

/// Checks that a terminal shows so many lines and obeys muster's own colours alone.
#[track_caller]
fn check(sent: &str, n_lines: usize) {
    let plain = anstream::adapter::strip_str(sent).to_string();
    let obeyed = plain
        .chars()
        .find(|c| *c != '\n' && (c.is_control() || ('\u{2028}'..='\u{202e}').contains(c)));
    assert_eq!(obeyed, None, "{sent:?}");
    assert_eq!(sent.split('\n').count(), n_lines, "{sent:?}");
    for code in sent.split('\u{1b}').skip(1) {
        let code = code.strip_prefix('[').and_then(|code| code.split_once('m'));
        let is_colour = code.is_some_and(|(code, _)| code.bytes().all(|b| b.is_ascii_digit()));
        assert!(is_colour, "{sent:?}");
    }
}

fn replica(text: &str) -> ReplicaView {
    ReplicaView {
        replica: ReplicaId { app: text.into(), service: text.into(), index: 1 },
        host: text.to_owned(),
        phase: None,
        ready: false,
        image: text.to_owned(),
        reason: Some(text.to_owned()),
        ..samples::replica(text, 1)
    }
}

proptest! {
    // Saved cases would go to a folder in `src`, which Cargo takes for a crate.
    #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

    #[test]
    fn table_has_one_line_per_row(text in texts(), other in texts()) {
        let columns = [Column::new("NAME"), Column::wrapping("STATUS")];
        let rows = vec![vec![text.clone(), other.clone()], vec![other.clone(), text.clone()]];
        check(&block(&show::table(&columns, &rows, None)), 3);
        let change = Change {
            action: Action::Create,
            subject: text.clone(),
            host: other.clone(),
            reason: text.clone(),
            reload: false,
        };
        check(&block(&show::plan(&[change], None)), 2);
        let service = samples::service(&text, 1);
        check(&block(&show::services(&[service], None)), 2);
    }

    #[test]
    fn messages_and_error_parts_take_one_line_each(text in texts()) {
        let is_forged = text.contains('\u{fdd0}');
        if !is_forged {
            check(&text::message(&format!("{} {text}", Paint::Yellow.on("warning:"))), 1);
            check(&text::message(&progress::describe(&replica(&text))), 1);
        }
        let message = ErrorMessage { message: text.clone(), hint: Some(text.clone()) };
        let (complaints, excerpt) = (vec![message.clone(), message], Some(uncoloured(&text)));
        check(&format_error(&CliError { kind: Kind::User, complaints, excerpt }), 5);
    }

    #[test]
    fn escaping_preserves_json_values(text in texts()) {
        let sent = text::json(&serde_json::to_string(&text).unwrap());
        check(&sent, 1);
        prop_assert_eq!(serde_json::from_str::<String>(&sent).unwrap(), text);
    }
}

#[test]
fn control_characters_are_escaped() {
    let cases = [
        ("plain é 漢", "plain é 漢"),
        ("a\n\tb\r", "a\\n\\tb\\r"),
        ("\u{1b}[2J\u{9b}", "\\x1b[2J\\x9b"),
        ("a\u{202e}b", "a\\u{202e}b"),
        ("C:\\new", "C:\\new"),
    ];
    for (text, shown) in cases {
        assert_eq!(line(text), shown);
    }
    assert_eq!(uncoloured("\u{1b}[1;31mbad\u{1b}[0m \u{1b}[2J"), "bad \\x1b[2J");
    assert_eq!(block(&coloured("\u{1b}[1mx\u{1b}[0m\n")), "\u{1b}[1mx\u{1b}[0m\n");
    assert_eq!(block(&Paint::Red.on("x")), "\u{1b}[31mx\u{1b}[0m");
    let hint = format!("a\nb\n  {} c", Paint::Cyan.on("hint:"));
    assert_eq!(text::message(&hint), "a\\nb\n  \u{1b}[36mhint:\u{1b}[0m c");
}

#[test]
fn output_of_a_container_keeps_only_its_colours() {
    for (sent, expected) in [
        ("a\tb\r\n", "a\tb\r\n"),
        ("\u{1b}[31m\u{1b}[Kred\u{1b}[0m\n", "\u{1b}[31mred\u{1b}[0m\n"),
        ("\u{1b}[38;5;8mgrey\n", "\u{1b}[38;5;8mgrey\u{1b}[0m\n"),
        ("\u{1b}[1;08mhidden\n", "\\x1b[1;08mhidden\n"),
        ("\u{1b}[1A\rforged\u{9b}\n", "\\x1b[1A\\rforged\\x9b\n"),
        ("\u{1b}]52;c;YQ==\u{7}\n", "\\x1b]52;c;YQ==\\x07\n"),
    ] {
        assert_eq!(text::output(sent), expected);
    }
}
