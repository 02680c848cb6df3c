//! Parses `.dockerignore` with Docker's rules: the last matching pattern wins, a pattern for a
//! folder includes its content, and `!` makes an exception.

use muster_model::clean_path;

/// The patterns of a file, in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ignore {
    patterns: Vec<Pattern>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Pattern {
    /// Whether it is an exception, with `!`.
    negated: bool,
    tokens: Vec<Token>,
}

/// A token of a pattern.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Token {
    /// A literal character.
    Literal(char),
    /// `?`: any character except `/`.
    AnyChar,
    /// `*`: any characters except `/`.
    Star,
    /// `**` at the end of a name: any characters.
    DoubleStar,
    /// `**/`: nothing, or the [`Token::DirPrefix`] after it.
    OptionalDirs,
    /// Any characters followed by `/`.
    DirPrefix,
    /// A class such as `[a-z]` or `[^a-z]`.
    Class { negated: bool, ranges: Vec<(char, char)> },
}

impl Ignore {
    /// Parses a `.dockerignore` file.
    ///
    /// # Errors
    ///
    /// Returns the line number, from 1, and the reason.
    pub fn parse(text: &str) -> Result<Self, (usize, String)> {
        let mut patterns = Vec::new();
        for (index, line) in text.trim_start_matches('\u{feff}').lines().enumerate() {
            // Only a `#` at the start of a line begins a comment.
            let is_comment = line.starts_with('#');
            let line = line.trim();
            if line.is_empty() || is_comment {
                continue;
            }
            let (negated, rest) = match line.strip_prefix('!') {
                Some(rest) => (true, rest.trim()),
                None => (false, line),
            };
            if rest.is_empty() {
                return Err((index + 1, "`!` without a pattern".to_owned()));
            }
            let path = clean_path(rest);
            let path = path.strip_prefix('/').unwrap_or(&path);
            // The context itself cannot be ignored.
            if path.is_empty() || path == "." {
                continue;
            }
            let tokens = tokenize(path).map_err(|reason| (index + 1, reason))?;
            patterns.push(Pattern { negated, tokens });
        }
        Ok(Self { patterns })
    }

    /// Returns true if the file or folder at this path is ignored. Names are separated by `/`.
    pub fn ignores(&self, path: &str) -> bool {
        let mut ignored = false;
        for pattern in &self.patterns {
            // Skip patterns that would not change the result.
            if pattern.negated == ignored && matches_path_or_parent(&pattern.tokens, path) {
                ignored = !pattern.negated;
            }
        }
        ignored
    }

    /// Returns true if an ignored folder can contain files that are not ignored.
    pub fn has_exceptions(&self) -> bool {
        self.patterns.iter().any(|pattern| pattern.negated)
    }
}

fn tokenize(path: &str) -> Result<Vec<Token>, String> {
    let mut tokens = Vec::new();
    let mut chars = path.chars().peekable();
    while let Some(next) = chars.next() {
        let token = match next {
            '*' if chars.peek() == Some(&'*') => {
                while chars.next_if_eq(&'*').is_some() {}
                if chars.next_if_eq(&'/').is_some() {
                    tokens.push(Token::OptionalDirs);
                    Token::DirPrefix
                } else {
                    Token::DoubleStar
                }
            }
            '*' => Token::Star,
            '?' => Token::AnyChar,
            '[' => parse_class(&mut chars)?,
            '\\' => {
                let escaped = chars.next();
                Token::Literal(escaped.ok_or("a pattern cannot end with `\\`")?)
            }
            other => Token::Literal(other),
        };
        tokens.push(token);
    }
    Ok(tokens)
}

/// Parses the rest of a class `[…]`.
fn parse_class(chars: &mut std::iter::Peekable<std::str::Chars<'_>>) -> Result<Token, String> {
    let open = || "a `[` has no `]`".to_owned();
    // Unlike in a shell, `!` does not negate a class.
    let negated = chars.next_if_eq(&'^').is_some();
    let mut ranges = Vec::new();
    loop {
        let mut from = chars.next().ok_or_else(open)?;
        if from == ']' && !ranges.is_empty() {
            return Ok(Token::Class { negated, ranges });
        }
        if from == '\\' {
            from = chars.next().ok_or_else(open)?;
        }
        let mut to = from;
        if chars.peek() == Some(&'-') {
            let mut ahead = chars.clone();
            ahead.next();
            if ahead.peek().is_some_and(|next| *next != ']') {
                chars.next();
                to = chars.next().ok_or_else(open)?;
                if to == '\\' {
                    to = chars.next().ok_or_else(open)?;
                }
            }
        }
        if from > to {
            return Err(format!("`{from}-{to}` is not a range"));
        }
        ranges.push((from, to));
    }
}

fn matches_path_or_parent(tokens: &[Token], path: &str) -> bool {
    let parents = path.match_indices('/').map(|(at, _)| &path[..at]);
    parents.chain(std::iter::once(path)).any(|path| matches(tokens, path))
}

/// Returns true if the pattern matches the whole path. Tracks all possible states in one pass, so
/// that the time is linear.
fn matches(tokens: &[Token], path: &str) -> bool {
    let mut states = vec![false; tokens.len() + 1];
    states[0] = true;
    skip_empty(tokens, &mut states);
    for next in path.chars() {
        let mut after = vec![false; tokens.len() + 1];
        for (index, token) in tokens.iter().enumerate().filter(|(index, _)| states[*index]) {
            match token {
                Token::Literal(wanted) => after[index + 1] |= *wanted == next,
                Token::AnyChar => after[index + 1] |= next != '/',
                Token::Star => after[index] |= next != '/',
                Token::DoubleStar => after[index] = true,
                Token::OptionalDirs => {}
                Token::DirPrefix => {
                    after[index] = true;
                    after[index + 1] |= next == '/';
                }
                Token::Class { negated, ranges } => {
                    let inside = ranges.iter().any(|(from, to)| (*from..=*to).contains(&next));
                    // Docker uses a regular expression, in which `[^a]` also matches `/`.
                    after[index + 1] |= inside != *negated;
                }
            }
        }
        skip_empty(tokens, &mut after);
        states = after;
    }
    states[tokens.len()]
}

/// Activates the state after tokens that can match nothing.
fn skip_empty(tokens: &[Token], states: &mut [bool]) {
    for (index, token) in tokens.iter().enumerate().filter(|(_, token)| may_be_empty(token)) {
        states[index + 1] |= states[index];
        if *token == Token::OptionalDirs {
            states[index + 2] |= states[index];
        }
    }
}

fn may_be_empty(token: &Token) -> bool {
    match token {
        Token::Star | Token::DoubleStar | Token::OptionalDirs => true,
        Token::Literal(_) | Token::AnyChar | Token::DirPrefix | Token::Class { .. } => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn check(file: &str, ignored: &[&str], kept: &[&str]) {
        let ignore = Ignore::parse(file).unwrap();
        for path in ignored {
            assert!(ignore.ignores(path), "`{path}` should be ignored by {file:?}");
        }
        for path in kept {
            assert!(!ignore.ignores(path), "`{path}` should be kept by {file:?}");
        }
    }

    #[test]
    fn name_matches_a_top_level_entry_and_its_contents() {
        check("target", &["target", "target/debug/a"], &["src/target", "targets"]);
        check("/target/", &["target/a"], &["src/target"]);
        check("./a/../b//c", &["b/c", "b/c/d"], &["a", "b", "c"]);
    }

    #[test]
    fn star_does_not_cross_folders() {
        check("*.md", &["a.md", ".md"], &["docs/a.md", "a.mdx"]);
        check("*/temp*", &["a/temp", "a/tempo.txt", "a/temp/b"], &["temp", "a/b/temp"]);
        check("a?c", &["abc", "aüc"], &["ac", "a/c", "abbc"]);
    }

    #[test]
    fn double_star_crosses_folders() {
        check("**/*.go", &["a.go", "a/b/c.go"], &["a.got"]);
        check("**/node_modules", &["node_modules/x", "a/node_modules/x"], &["a_node_modules"]);
        check("a/**/b", &["a/b", "a/x/b", "a/x/y/b/c"], &["a/xb", "xa/b", "ab"]);
        check("a/**", &["a/b", "a/b/c"], &["b", "ab"]);
        check("**", &["a", "a/b"], &[]);
        check("**/a/**/b", &["a/b", "x/a/y/b", "x/y/a/b"], &["a/xb", "xa/b"]);
    }

    #[test]
    fn double_star_within_a_name_may_match_nothing() {
        check("*x**/b", &["xb", "xxb", "x/b", "xy/z/b"], &["xyb", "b"]);
    }

    #[test]
    fn last_match_wins() {
        check("*\n!src\n!Cargo.toml", &["a", "b/c"], &["src", "src/main.rs", "Cargo.toml"]);
        check("*.md\n!README*.md\nREADME-secret.md", &["a.md", "README-secret.md"], &["README.md"]);
        check("!a\n*", &["a"], &[]);
    }

    #[test]
    fn character_classes_and_escapes_match() {
        check("[a-c]x", &["ax", "cx"], &["dx", "-x"]);
        check("[^a-c]x", &["dx"], &["ax"]);
        check("[!a]x", &["!x", "ax"], &["bx"]);
        check("a[^b]c", &["adc", "a/c"], &["abc"]);
        check("[]a]x", &["]x", "ax"], &["bx"]);
        check(r"a\*b", &["a*b"], &["axb"]);
        check("[a-]x", &["-x", "ax"], &["bx"]);
    }

    #[test]
    fn comments_and_blank_lines_are_skipped() {
        check("\u{feff}# target\n\n  target  \n.\n", &["target"], &["src", "# target"]);
        check("  # a", &["# a"], &["a"]);
    }

    #[test]
    fn pattern_outside_the_context_matches_nothing() {
        check("../a\n/b", &["b"], &["a"]);
    }

    #[test]
    fn invalid_pattern_reports_its_line() {
        assert_eq!(Ignore::parse("a\n[b"), Err((2, "a `[` has no `]`".to_owned())));
        assert_eq!(Ignore::parse("!"), Err((1, "`!` without a pattern".to_owned())));
        assert_eq!(Ignore::parse("[z-a]"), Err((1, "`z-a` is not a range".to_owned())));
    }

    #[test]
    fn pattern_with_many_stars_is_fast() {
        let file = "*a".repeat(60);
        let path = "a".repeat(2_000) + "b";
        check(&file, &[], &[&path]);
    }
}
