//! Parses the rules of Traefik's routers, such as ``Host(`a.example`) && !PathPrefix(`/b`)``, in the syntax of versions
//! 2 and 3.

use super::conditions::{all, any, literal, not, regex};
use super::values::{is_host, is_routable_header, network};
use muster_model::Matcher;

/// Maximum length of a rule, in bytes.
const LENGTH_MAX: usize = 16 << 10;
/// Maximum depth of parentheses. The result must stay within the nesting limit of JSON parsers.
const DEPTH_MAX: usize = 16;
/// Maximum number of conditions. Rules that people write have a few.
const CONDITIONS_MAX: usize = 200;
const SYNTAX_ERROR: &str = "its rule cannot be parsed";

/// A parsed rule.
#[derive(Debug, PartialEq)]
pub(super) struct Rule {
    /// The requests that match. With an unsupported condition, these are all requests that might.
    pub(super) matcher: Matcher,
    /// Why a condition is not supported, in words that follow the name of a router.
    pub(super) unsupported: Option<String>,
}

/// Parses a rule. `syntax` is the value of the router's `ruleSyntax`; without it, each condition shows its version.
///
/// # Errors
///
/// Why nothing is known about the requests that match, in words that follow the name of a router.
pub(super) fn parse(rule: &str, syntax: &str) -> Result<Rule, String> {
    if rule.len() > LENGTH_MAX {
        return Err(format!("its rule is longer than {LENGTH_MAX} bytes"));
    }
    let mut parser =
        Parser { rest: rule.trim(), syntax, depth: 0, n_conditions: 0, unsupported: None };
    let matcher = parser.disjunction(false)?;
    if !parser.rest.is_empty() {
        return Err(SYNTAX_ERROR.to_owned());
    }
    Ok(Rule { matcher, unsupported: parser.unsupported })
}

/// In its methods, `is_negated` says whether an odd number of `!` applies to the expression.
struct Parser<'a> {
    rest: &'a str,
    syntax: &'a str,
    depth: usize,
    n_conditions: usize,
    unsupported: Option<String>,
}

impl Parser<'_> {
    fn eat(&mut self, token: &str) -> bool {
        let rest = self.rest.strip_prefix(token);
        self.rest = rest.unwrap_or(self.rest).trim_start();
        rest.is_some()
    }

    fn disjunction(&mut self, is_negated: bool) -> Result<Matcher, String> {
        let mut parts = vec![self.conjunction(is_negated)?];
        while self.eat("||") {
            parts.push(self.conjunction(is_negated)?);
        }
        Ok(any(parts))
    }

    fn conjunction(&mut self, is_negated: bool) -> Result<Matcher, String> {
        let mut parts = vec![self.operand(is_negated)?];
        while self.eat("&&") {
            parts.push(self.operand(is_negated)?);
        }
        Ok(all(parts))
    }

    fn operand(&mut self, is_negated: bool) -> Result<Matcher, String> {
        let mut has_not = false;
        while self.eat("!") {
            has_not = !has_not;
        }
        let matcher = match self.eat("(") {
            true => self.group(is_negated != has_not)?,
            false => self.call(is_negated != has_not)?,
        };
        Ok(if has_not { not(matcher) } else { matcher })
    }

    fn group(&mut self, is_negated: bool) -> Result<Matcher, String> {
        self.depth += 1;
        if self.depth > DEPTH_MAX {
            return Err(format!("its rule is nested more than {DEPTH_MAX} levels deep"));
        }
        let matcher = self.disjunction(is_negated)?;
        self.depth -= 1;
        if self.eat(")") { Ok(matcher) } else { Err(SYNTAX_ERROR.to_owned()) }
    }

    fn call(&mut self, is_negated: bool) -> Result<Matcher, String> {
        let (name, rest) = self.rest.split_once('(').ok_or(SYNTAX_ERROR)?;
        let name = name.trim();
        if name.is_empty() || !name.bytes().all(|byte| byte.is_ascii_alphanumeric()) {
            return Err(SYNTAX_ERROR.to_owned());
        }
        self.rest = rest.trim_start();
        let arguments = self.arguments()?;
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        let found = condition(&name.to_ascii_lowercase(), &arguments, self.syntax);
        Ok(found.unwrap_or_else(|| {
            let call = format!("{name}({})", arguments.join(", "));
            self.unsupported.get_or_insert(format!("muster does not support `{call}` in its rule"));
            // The value with which the whole rule matches the most requests.
            Matcher::constant(!is_negated)
        }))
    }

    /// Parses the arguments of a condition, and the closing parenthesis.
    fn arguments(&mut self) -> Result<Vec<String>, String> {
        let mut arguments = Vec::new();
        loop {
            self.n_conditions += 1;
            if self.n_conditions > CONDITIONS_MAX {
                return Err(format!("its rule has more than {CONDITIONS_MAX} arguments"));
            }
            let (argument, rest) = string(self.rest).ok_or(SYNTAX_ERROR)?;
            arguments.push(argument);
            self.rest = rest.trim_start();
            let has_comma = self.eat(",");
            if self.eat(")") {
                return Ok(arguments);
            }
            if !has_comma {
                return Err(SYNTAX_ERROR.to_owned());
            }
        }
    }
}

/// Splits off a string literal. In double quotes, a backslash starts an escape.
fn string(text: &str) -> Option<(String, &str)> {
    let quote = text.chars().next().filter(|c| matches!(c, '`' | '"' | '\''))?;
    if quote != '"' {
        return text[1..].split_once(quote).map(|(value, rest)| (value.to_owned(), rest));
    }
    let mut values = serde_json::Deserializer::from_str(text).into_iter::<String>();
    let value = values.next()?.ok()?;
    Some((value, &text[values.byte_offset()..]))
}

/// Returns the matcher for a condition whose name is in lower case, or `None` if there is no equivalent.
fn condition(name: &str, arguments: &[&str], syntax: &str) -> Option<Matcher> {
    if arguments.contains(&"") {
        return None;
    }
    let each = |one: &dyn Fn(&str) -> Option<Matcher>| {
        arguments.iter().map(|text| one(text)).collect::<Option<Vec<_>>>()
    };
    let is_template = |text: &str| syntax != "v3" && has_variable(text);
    let checked = |pattern: &str| regex(pattern).map(|_| pattern.to_owned());
    let header = |name: &str, pattern: String| {
        is_routable_header(name).then(|| Matcher::Header(name.to_ascii_lowercase(), pattern))
    };
    match (name, arguments) {
        ("host" | "hostheader" | "hostsni", _) => each(&|text| {
            let host = text.trim_end_matches('.').to_ascii_lowercase();
            is_host(&host).then_some(Matcher::Host(host))
        })
        .map(any),
        ("hostregexp" | "hostsniregexp", _) => each(&|text| {
            let pattern = match is_template(text) || syntax == "v2" {
                true => format!("{}$", template(text, "[^.]+", str::to_ascii_lowercase)?),
                false => text.to_owned(),
            };
            checked(&pattern).map(Matcher::HostRegex)
        })
        .map(any),
        ("path" | "pathprefix", _) => each(&|text| match (is_template(text), name == "path") {
            _ if !text.starts_with('/') => None,
            (true, is_whole) => {
                let end = if is_whole { "$" } else { "" };
                checked(&(template(text, "[^/]+", str::to_owned)? + end)).map(Matcher::PathRegex)
            }
            (false, true) => Some(Matcher::Path(text.to_owned())),
            (false, false) => Some(Matcher::PathPrefix(text.to_owned())),
        })
        .map(any),
        ("pathregexp", [pattern]) => checked(pattern).map(Matcher::PathRegex),
        ("method", _) => each(&|text| Some(Matcher::Method(text.to_ascii_uppercase()))).map(any),
        ("clientip", _) => each(&|text| network(text.trim()).map(Matcher::Client)).map(any),
        ("header" | "headers", [name, value]) => header(name, checked(&literal(value))?),
        ("headerregexp" | "headersregexp", [name, pattern]) => header(name, checked(pattern)?),
        ("query", [first, ..]) if syntax != "v3" && first.contains('=') => each(&|pair| {
            let (name, value) = pair.split_once('=').filter(|_| !has_variable(pair))?;
            let pattern = if value.is_empty() { String::new() } else { checked(&literal(value))? };
            Some(Matcher::Query(name.to_owned(), pattern))
        })
        .map(all),
        ("query" | "queryregexp", [name]) => Some(Matcher::Query((*name).to_owned(), literal(""))),
        ("query", [name, value]) => {
            Some(Matcher::Query((*name).to_owned(), checked(&literal(value))?))
        }
        ("queryregexp", [name, pattern]) => {
            Some(Matcher::Query((*name).to_owned(), checked(pattern)?))
        }
        _ => None,
    }
}

/// Returns true for a template of version 2, such as `/users/{id:[0-9]+}`. `a{2}` is a regular expression.
fn has_variable(text: &str) -> bool {
    let starts_name = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_');
    text.split('{').skip(1).any(starts_name)
}

/// Converts a template of version 2 to a regular expression that is anchored at the start. `default` is the expression
/// for a variable without one, and `fixed` converts the text between variables.
fn template(text: &str, default: &str, fixed: fn(&str) -> String) -> Option<String> {
    let (mut pattern, mut rest) = ("^".to_owned(), text);
    while let Some((before, inside)) = rest.split_once('{') {
        let mut depth = 1;
        let end = inside.find(|c| {
            depth += i32::from(c == '{') - i32::from(c == '}');
            depth == 0
        })?;
        let variable = inside[..end].split_once(':').map_or(default, |(_, own)| own);
        pattern += &format!("{}(?:{variable})", regex_lite::escape(&fixed(before)));
        rest = &inside[end + 1..];
    }
    Some(pattern + &regex_lite::escape(&fixed(rest)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::conditions::{for_host, hosts, route};
    use super::*;
    use muster_model::PathMatch;

    /// Returns the hosts with their paths, such as `a.de/x=,/y`. `=` marks an exact path, and `?` a remaining matcher.
    fn render(rule: &str) -> String {
        let matcher = parse(rule, "").unwrap().matcher;
        let path = |path: &PathMatch| match path {
            PathMatch::Prefix(text) => text.clone(),
            PathMatch::Exact(text) => format!("{text}="),
        };
        let host = |host: String| {
            let route = route(&for_host(&matcher, &host), 0);
            let paths: Vec<String> = route.paths.iter().map(path).collect();
            format!("{host}{}{}", paths.join(","), route.matcher().map_or("", |_| "?"))
        };
        hosts(&matcher).into_iter().map(host).collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn rules_are_reduced_to_hosts_and_paths() {
        let cases = [
            ("Host(`a.b`)", "a.b"),
            ("Host(`A.`) || host(\"b\")", "a b"),
            ("Host(`a`, `b`) && PathPrefix(`/x`,`/y`)", "a/x,/y b/x,/y"),
            ("(Host(`a`)) && (Path(`/x`))", "a/x="),
            ("Host(`a`) && (PathPrefix(`/x`) || Path(`/y`)) || Host(`b`)", "a/x,/y= b"),
            ("Host(`a`) && PathPrefix(`/x`) || Host(`a`)", "a"),
            ("Host(`a`) && PathPrefix(`/x`) && PathPrefix(`/xy`)", "a/xy"),
            ("Host(`a`) && Path(`/x`) && PathPrefix(`/x`)", "a/x="),
            ("(Host(`a`) || Host(`b`)) && Host(`b`)", "b"),
            ("Host(`a`) && Host(`b`)", ""),
            ("PathPrefix(`/`)", "*"),
            ("!(!Host(`a`) || !PathPrefix(`/x`))", "a/x"),
            ("Host(`a`) && PathPrefix(`/x`) && !ClientIP(`10.0.0.0/8`)", "a/x?"),
            ("HostRegexp(`^.+\\.example\\.org$`)", "*? *.example.org"),
            ("HostRegexp(`{name}.Example.org`)", "*? *.example.org"),
            ("HostRegexp(`{name:[a-z]+}.example.org`)", "*? *.example.org?"),
            ("HostRegexp(`^(a|b)\\.org$`) && Host(`a.org`)", "a.org"),
            ("HostRegexp(`.*`) && PathPrefix(`/x`)", "*/x"),
        ];
        for (rule, expected) in cases {
            assert_eq!(render(rule), expected, "{rule}");
        }
    }

    #[test]
    fn conditions_of_both_versions_become_matchers() {
        for (rule, expected) in [
            ("PathRegexp(\"\\\\.php$\")", json!({"path_regex": "\\.php$"})),
            ("Path(`/{id:[0-9]{2}}/x`)", json!({"path_regex": "^/(?:[0-9]{2})/x$"})),
            ("!Method(`get`)", json!({"not": {"method": "GET"}})),
            ("ClientIP(`10.0.0.1`)", json!({"client": "10.0.0.1/32"})),
            ("Headers(`X-A`, `b.c`)", json!({"header": ["x-a", "^b\\.c$"]})),
            ("Query(`a`, `b`)", json!({"query": ["a", "^b$"]})),
            ("Query(`a=b`)", json!({"query": ["a", "^b$"]})),
            ("Query(`a`)", json!({"query": ["a", "^$"]})),
        ] {
            let Rule { matcher, unsupported } = parse(rule, "").unwrap();
            assert_eq!((json!(matcher), unsupported), (expected, None), "{rule}");
        }
    }

    #[test]
    fn unsupported_condition_widens_the_rule() {
        for (rule, expected) in [
            ("Host(`a`) && Country(`DE`)", "a"),
            ("Host(`a`) && !PathRegexp(`\\pL`)", "a"),
            ("Host(`a`) && !(Header(`X-Real-Ip`, `1.2.3.4`) || !Path(`/x`))", "a/x="),
            ("Host(`a`) || HostRegexp(`[`)", "*"),
        ] {
            assert!(parse(rule, "").unwrap().unsupported.is_some(), "{rule}");
            assert_eq!(render(rule), expected, "{rule}");
        }
    }

    #[test]
    fn malformed_or_huge_rules_are_errors() {
        let deep = "(".repeat(10_000);
        let many = vec!["Host(`a`)"; 201].join("||");
        for rule in ["", "nonsense", "Host(`a`", "Host(`a`))", "Host(a)", "Host:a.b", &deep, &many]
        {
            assert!(parse(rule, "").is_err(), "{rule:.40}");
        }
    }
}
