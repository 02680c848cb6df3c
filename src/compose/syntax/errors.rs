//! Messages and hints for YAML syntax errors.

use granit_parser::ErrorKind;

/// Message for a tab in the indentation.
pub(super) const TAB_MESSAGE: &str = "YAML cannot be indented with tabs";

/// Returns a message and a hint for common syntax errors.
pub(super) fn explain(kind: &ErrorKind) -> (Option<&'static str>, Option<&'static str>) {
    match kind {
        ErrorKind::TabInBlockIndentation
        | ErrorKind::TabInIndentation
        | ErrorKind::TabNotAllowed
        | ErrorKind::TabAtBlockScalarStart
        | ErrorKind::TabInPlainScalar => (Some(TAB_MESSAGE), Some("use spaces")),
        ErrorKind::RecursionLimitExceeded => (Some("nested more than 64 levels deep"), None),
        ErrorKind::UnclosedQuotedScalar => {
            (Some("this string has no closing quote"), Some("add the closing quote"))
        }
        ErrorKind::UnclosedFlowCollection { .. }
        | ErrorKind::UnexpectedEofFlowSequence
        | ErrorKind::UnexpectedEofFlowMapping => {
            (Some("this `[` or `{` is never closed"), Some("add the closing bracket"))
        }
        ErrorKind::InvalidColonPlacement => {
            (Some("a mapping cannot start here"), Some("check for an unclosed `[` or `{` above"))
        }
        ErrorKind::MappingValueNotAllowed => (
            Some("a mapping cannot start here"),
            Some(
                "put text that contains `: ` in quotes; otherwise check the indentation, and the \
                 `:` after the key above",
            ),
        ),
        ErrorKind::SimpleKeyExpected | ErrorKind::InvalidSimpleKey => {
            (Some("expected `key: value`"), Some("add a `:` with a space after it"))
        }
        ErrorKind::UnexpectedCharacter { character: '%' | '@' | '`' } => (
            Some("unquoted text cannot start with this character"),
            Some("put the value in quotes"),
        ),
        ErrorKind::ExpectedBlockMappingKey
        | ErrorKind::ExpectedBlockSequenceEntry
        | ErrorKind::InvalidIndentation
        | ErrorKind::BlockSequenceEntryNotAllowed => (
            Some("this line does not match the structure above it"),
            Some("indent all lines of a block equally"),
        ),
        // Other errors are rare. The enum is non-exhaustive.
        _ => (None, None),
    }
}
