//! Request matchers of Caddy: paths with wildcards, and named matchers such as `@admin`.

use std::collections::BTreeMap;

use super::super::conditions::{all, any, literal, not, regex};
use super::super::values::{is_host, is_routable_header, network};
use super::syntax::Directive;
use muster_model::Matcher;

/// What `private_ranges` stands for.
const PRIVATE_RANGES: [&str; 6] =
    ["192.168.0.0/16", "172.16.0.0/12", "10.0.0.0/8", "127.0.0.1/8", "fd00::/8", "::1"];
/// Maximum number of words in a condition.
const TOKENS_MAX: usize = 200;

/// A condition of a named matcher, such as `path /a /b`.
#[derive(Debug, Clone)]
struct Line<'d, 'a> {
    name: &'a str,
    words: Vec<&'a str>,
    /// The directive with its block.
    directive: &'d Directive<'a>,
}

/// The named matchers that a block can use.
#[derive(Debug, Clone, Default)]
pub(super) struct NamedMatchers<'d, 'a>(BTreeMap<&'a str, Vec<Line<'d, 'a>>>);

/// The requests that a directive applies to.
pub(super) struct Selection {
    /// If the matcher is not exact, it includes all requests that might be selected.
    pub(super) matcher: Matcher,
    pub(super) is_exact: bool,
}

impl<'d, 'a> NamedMatchers<'d, 'a> {
    /// Returns these matchers with those that a block defines.
    pub(super) fn with(&self, block: &'d Directive<'a>) -> Self {
        let mut own: BTreeMap<&str, Vec<Line<'_, '_>>> = BTreeMap::new();
        for (name, directive) in block.children().into_iter().filter(|it| it.0.starts_with('@')) {
            own.entry(name).or_default().extend(lines(tokens(directive.arguments), directive));
        }
        let mut all = self.clone();
        all.0.extend(own);
        all
    }

    /// Returns the requests for a matcher token. `stripped` is the prefix that has been removed from their path.
    pub(super) fn select(&self, token: &str, stripped: &str) -> Selection {
        let mut reader = Reader { stripped, is_exact: true };
        let matcher = match (token, self.0.get(token)) {
            ("" | "*", _) => Matcher::constant(true),
            (_, Some(lines)) => reader.set(lines, false),
            (token, None) if token.starts_with('@') => reader.unknown(false),
            (token, None) => path(token, stripped).unwrap_or_else(|| reader.unknown(false)),
        };
        Selection { matcher, is_exact: reader.is_exact }
    }

    /// Returns the path of a matcher token that has exactly one. Caddy sorts directives by it.
    pub(super) fn single_path(&self, token: &'a str) -> Option<&'a str> {
        let Some(lines) = self.0.get(token) else { return token.starts_with('/').then_some(token) };
        let mut paths =
            lines.iter().filter(|line| line.name == "path").flat_map(|line| &line.words);
        paths.next().copied().filter(|_| paths.next().is_none())
    }
}

fn tokens(text: &str) -> Vec<&str> {
    text.split_whitespace().collect()
}

/// Returns the condition in `words`, or else those in the block of a directive.
fn lines<'d, 'a>(words: Vec<&'a str>, directive: &'d Directive<'a>) -> Vec<Line<'d, 'a>> {
    if let Some((name, words)) = words.split_first() {
        return vec![Line { name, words: words.to_vec(), directive }];
    }
    let line = |(name, directive): (&'a str, &'d Directive<'a>)| Line {
        name,
        words: self::tokens(directive.arguments),
        directive,
    };
    directive.children().into_iter().map(line).collect()
}

struct Reader<'s> {
    stripped: &'s str,
    is_exact: bool,
}

impl Reader<'_> {
    /// Returns the value with which the whole matcher selects the most requests.
    fn unknown(&mut self, is_negated: bool) -> Matcher {
        self.is_exact = false;
        Matcher::constant(!is_negated)
    }

    /// Reads a matcher set. Each kind of condition must hold, and lines of one kind are alternatives.
    fn set(&mut self, lines: &[Line<'_, '_>], is_negated: bool) -> Matcher {
        let mut negations = Vec::new();
        let mut kinds: BTreeMap<(&str, String), Vec<Matcher>> = BTreeMap::new();
        for line in lines {
            let is_bounded = line.words.len() <= TOKENS_MAX;
            if line.name == "not" && is_bounded {
                let inner = self::lines(line.words.clone(), line.directive);
                negations.push(not(self.set(&inner, !is_negated)));
                continue;
            }
            let is_plain = is_bounded && line.directive.block.is_empty();
            let found = is_plain.then(|| self.condition(line)).flatten();
            // Different headers must all match.
            let field = line.words.first().filter(|_| line.name == "header");
            let kind = (line.name, field.map(|it| it.to_ascii_lowercase()).unwrap_or_default());
            kinds.entry(kind).or_default().push(found.unwrap_or_else(|| self.unknown(is_negated)));
        }
        if lines.is_empty() {
            return self.unknown(is_negated);
        }
        all(kinds.into_values().map(any).chain(negations))
    }

    fn condition(&self, line: &Line<'_, '_>) -> Option<Matcher> {
        // Quotes and placeholders are only known to Caddy.
        let is_plain = |word: &&str| !word.contains(['"', '`', '{']);
        if line.words.is_empty() || !line.words.iter().all(is_plain) {
            return None;
        }
        let each = |one: &dyn Fn(&str) -> Option<Matcher>| {
            line.words.iter().map(|word| one(word)).collect::<Option<Vec<_>>>().map(any)
        };
        match (line.name, &line.words[..]) {
            ("path", _) => each(&|word| path(word, self.stripped)),
            ("path_regexp", [pattern] | [_, pattern]) if self.stripped.is_empty() => {
                regex(pattern).map(|_| Matcher::PathRegex((*pattern).to_owned()))
            }
            ("host", _) => each(&|word| {
                let host = word.to_ascii_lowercase();
                (is_host(&host) && host != "*").then_some(Matcher::Host(host))
            }),
            ("method", _) => each(&|word| Some(Matcher::Method(word.to_owned()))),
            ("remote_ip" | "client_ip", _) => each(&|word| match word {
                "private_ranges" => {
                    Some(any(PRIVATE_RANGES.into_iter().filter_map(network).map(Matcher::Client)))
                }
                word => network(word).map(Matcher::Client),
            }),
            ("header", [name, value]) if is_routable_header(name) && !name.starts_with('!') => {
                let pattern = header_pattern(value);
                regex(&pattern).map(|_| Matcher::Header(name.to_ascii_lowercase(), pattern))
            }
            _ => None,
        }
    }
}

/// A header value may have a wildcard at either end.
fn header_pattern(value: &str) -> String {
    let start = if value.starts_with('*') { "" } else { "^" };
    let rest = value.strip_prefix('*').unwrap_or(value);
    let end = if value.ends_with('*') { "" } else { "$" };
    format!("{start}{}{end}", regex_lite::escape(rest.strip_suffix('*').unwrap_or(rest)))
}

/// Reads a path such as `/api/*` or `*.php`, which applies after the prefix `stripped`. Case is ignored.
fn path(pattern: &str, stripped: &str) -> Option<Matcher> {
    let is_plain = |byte: u8| byte.is_ascii_graphic() && !b"%?[\\{".contains(&byte);
    if !pattern.bytes().all(is_plain) || pattern.contains("//") {
        return None;
    }
    let pattern = pattern.to_ascii_lowercase();
    let parts: Vec<&str> = pattern.split('*').collect();
    let (start, escape) = (regex_lite::escape(stripped), regex_lite::escape);
    let expression = match parts[..] {
        ["", ""] => return Some(Matcher::constant(true)),
        _ if !pattern.starts_with(['/', '*']) => return None,
        [whole] if whole == "/" && !stripped.is_empty() => format!("^{start}/?$"),
        [whole] => return Some(Matcher::Path(format!("{stripped}{whole}"))),
        ["/", ""] => return Some(Matcher::constant(true)),
        [prefix, ""] => return Some(Matcher::PathPrefix(format!("{stripped}{prefix}"))),
        ["", suffix] => format!("^{start}.*{}$", escape(suffix)),
        ["", infix, ""] => format!("^{start}.*{}", escape(infix)),
        _ => literal(&format!("{stripped}{pattern}")).replace(r"\*", "[^/]*"),
    };
    let expression = format!("(?is){expression}");
    regex(&expression).map(|_| Matcher::PathRegex(expression))
}
