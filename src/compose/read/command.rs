//! Splits a command line like Docker Compose, which differs from a shell.

/// Splits a text into words. Returns `None` if a quote or bracket is not closed.
///
/// A backslash escapes outside single quotes, where `
/// ` and `\t` mean a line break and a tab. An unquoted `;`, `&`, `|`, `<` or `>` ends the command,
/// and the rest is dropped. `#` does not start a comment.
pub(crate) fn split(line: &str) -> Option<Vec<String>> {
    let mut args = Vec::new();
    let mut word = String::new();
    // Whether `word` counts even if it is empty, as after `""`.
    let mut start = false;
    let (mut escaped, mut double, mut single, mut back, mut dollar) =
        (false, false, false, false, false);
    for character in line.chars() {
        if escaped {
            word.push(match character {
                't' => '\t',
                'n' => '\n',
                other => other,
            });
            (escaped, start) = (false, true);
            continue;
        }
        let quoted = single || double || back || dollar;
        match character {
            '\\' if !single => escaped = true,
            '\\' => word.push(character),
            ' ' | '\t' | '\r' | '\n' if quoted => word.push(character),
            ' ' | '\t' | '\r' | '\n' => {
                if start {
                    args.push(std::mem::take(&mut word));
                }
                start = false;
            }
            '"' if !single && !dollar => {
                start |= double;
                double = !double;
            }
            '\'' if !double && !dollar => {
                start |= single;
                single = !single;
            }
            ';' | '&' | '|' | '<' | '>' if !quoted => {
                // In `2>`, the number is a file descriptor and not a word.
                let stream = character == '>' && word.starts_with(|c: char| c.is_ascii_digit());
                start &= !stream;
                break;
            }
            '(' if !single && !double && !back => {
                if dollar || !word.ends_with('$') {
                    return None;
                }
                dollar = true;
                word.push('(');
            }
            other => {
                if other == '`' && !single && !double && !dollar {
                    back = !back;
                }
                if other == ')' && !single && !double && !back {
                    dollar = !dollar;
                }
                start = true;
                word.push(other);
            }
        }
    }
    if escaped || double || single || back || dollar {
        return None;
    }
    if start {
        args.push(word);
    }
    Some(args)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(line: &str, expected: &[&str]) {
        assert_eq!(split(line).unwrap(), expected, "{line}");
    }

    #[test]
    fn splitting_handles_quotes_and_escapes() {
        check("", &[]);
        check("  a  b\tc\n", &["a", "b", "c"]);
        check(r#"sh -c "echo $X && exit""#, &["sh", "-c", "echo $X && exit"]);
        check("a 'b \"c\"' \"d 'e'\"", &["a", "b \"c\"", "d 'e'"]);
        check(r#"a "" ''"#, &["a", "", ""]);
        check(r"a\ b \'c \\d", &["a b", "'c", "\\d"]);
        check(r"'a\b'", &["a\\b"]);
        check("a # b", &["a", "#", "b"]);
        check("a=\"b c\"d", &["a=b cd"]);
        check("echo $(date +%s) x", &["echo", "$(date +%s)", "x"]);
    }

    #[test]
    fn operators_end_the_command() {
        check("a && b", &["a"]);
        check("a; b", &["a"]);
        check("a 2> b", &["a"]);
        check("a > b", &["a"]);
    }

    #[test]
    fn unclosed_quote_or_bracket_is_rejected() {
        for line in ["\"a", "'a", "a\\", "`a", "$(a", "(a)", "a)"] {
            assert_eq!(split(line), None, "{line}");
        }
    }
}
