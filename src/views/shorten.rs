//! Limits the length of messages that quote errors of other programs.

/// Maximum length of the message of an alert or event, in characters.
const MESSAGE_MAX: usize = 600;

/// Cuts a long message after a whole word, so that no partial name or command is shown.
pub fn shorten(message: &str) -> String {
    let Some((end, _)) = message.char_indices().nth(MESSAGE_MAX) else { return message.to_owned() };
    let kept = &message[..end];
    // Cut inside a very long word rather than drop most of the message.
    let end = kept.rfind(' ').filter(|space| *space > end / 2).unwrap_or(end);
    format!("{} …", &kept[..end])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_message_ends_after_a_word() {
        let words = "größe ".repeat(MESSAGE_MAX / 6 - 1);
        assert_eq!(shorten(&format!("{words}`a`")), format!("{words}`a`"));
        assert_eq!(shorten(&format!("{words}`shop_data.old`")), format!("{words}…"));
        let word = "x".repeat(MESSAGE_MAX - 2);
        assert_eq!(shorten(&format!("a {word}x")), format!("a {word} …"));
    }
}
