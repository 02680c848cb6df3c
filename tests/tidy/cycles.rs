//! Which files of a crate need which others, read from their paths; and the cycles in that. Resolves names as far
//! as `mod` and `use` tell, not types: a method that another file adds to a type is not seen.
//!
//! A file needs the file that an item is defined in: re-exports are followed, so that a `mod.rs` which only lists
//! its modules is in no cycle. A submodule is a part of its parent, as the folders say, and may use what the parent
//! has. That does not count, but what connects two submodules, or one of them with files elsewhere, does.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use super::{before_tests, root};

/// One file, which is one module.
#[derive(Default)]
struct Module {
    path: String,
    parent: usize,
    children: BTreeMap<String, usize>,
    /// Names that `use` brings, and the paths behind them.
    names: BTreeMap<String, Vec<String>>,
    /// Paths whose content `use …::*` brings.
    globs: Vec<Vec<String>>,
    /// Names of items that are defined here.
    items: BTreeSet<String>,
    /// Paths in the code, without those that are only passed on.
    used: Vec<Vec<String>>,
}

/// A crate as modules; the first is the root.
pub(crate) struct Crate(Vec<Module>);

/// Paths that were followed, and where from: modules may pass on each other's names.
type Visited = BTreeSet<(usize, Vec<String>)>;

/// Parts of the longest path, with all that is behind its names.
const SEGMENTS_MAX: usize = 12;

/// Words before the name of an item.
const ITEM_KEYWORDS: &[&str] =
    &["fn", "struct", "enum", "trait", "type", "const", "static", "macro_rules"];

impl Crate {
    /// Reads the files that the `mod` lines of a crate name. Tests are left out.
    pub(crate) fn read(root_file: &str) -> Self {
        let mut modules = Self(Vec::new());
        modules.add(Path::new(root_file), 0);
        modules
    }

    fn add(&mut self, path: &Path, parent: usize) -> usize {
        let text = fs::read_to_string(root().join(path)).expect("source is text");
        let lines: Vec<&str> = text.lines().collect();
        let tokens = tokens(&lines[..before_tests(&lines)].join("\n"));
        let at = self.0.len();
        let is_folder = at == 0 || path.ends_with("mod.rs");
        let folder = path.parent().expect("a file is in a folder");
        let folder = if is_folder { folder.to_owned() } else { path.with_extension("") };
        self.0.push(Module { parent, path: path.display().to_string(), ..Module::default() });
        self.0[at].read(&tokens);
        for name in declared(&tokens) {
            let files: [PathBuf; 2] =
                [folder.join(format!("{name}.rs")), folder.join(&name).join("mod.rs")];
            let file = files.iter().find(|file| root().join(file).is_file());
            let file = file.unwrap_or_else(|| panic!("no file for `mod {name}` in {path:?}"));
            let child = self.add(file, at);
            self.0[at].children.insert(name, child);
        }
        at
    }

    /// The file with the item behind a path, seen from a module. `None` for other crates and for modules: what is
    /// used of a module has a path of its own.
    fn file_of(&self, from: usize, path: &[String], seen: &mut Visited) -> Option<usize> {
        let (first, rest) = path.split_first()?;
        // `use log::log` may stand for itself without an end.
        if path.len() > SEGMENTS_MAX || !seen.insert((from, path.to_vec())) {
            return None;
        }
        match first.as_str() {
            "crate" => self.below(0, rest, seen),
            "self" => self.below(from, rest, seen),
            "super" => match rest.first().is_some_and(|next| next == "super") {
                true => self.file_of(self.0[from].parent, rest, seen),
                false => self.below(self.0[from].parent, rest, seen),
            },
            name => {
                let module = &self.0[from];
                let is_known =
                    module.children.contains_key(name) || module.names.contains_key(name);
                is_known.then(|| self.below(from, path, seen)).flatten()
            }
        }
    }

    fn below(&self, at: usize, path: &[String], seen: &mut Visited) -> Option<usize> {
        let module = &self.0[at];
        let (name, rest) = path.split_first()?;
        if let Some(child) = module.children.get(name) {
            return self.below(*child, rest, seen);
        }
        if module.items.contains(name) || name == "*" {
            return Some(at);
        }
        let behind = module.names.get(name).into_iter();
        let with_rest = behind.map(|path| [path, rest].concat());
        let globs = module.globs.iter().map(|glob| [glob, path].concat());
        with_rest.chain(globs).find_map(|path| self.file_of(at, &path, seen))
    }

    /// Whether a module is another one or below it.
    fn is_part_of(&self, at: usize, parent: usize) -> bool {
        at == parent || (at != 0 && self.is_part_of(self.0[at].parent, parent))
    }

    /// Groups of files that all need each other, directly or not.
    pub(crate) fn cycles(&self) -> Vec<Vec<&str>> {
        let needs = |at: usize| {
            let files = self.0[at].used.iter();
            let files = files.filter_map(move |path| self.file_of(at, path, &mut Visited::new()));
            files.filter(move |file| !self.is_part_of(at, *file)).collect::<BTreeSet<usize>>()
        };
        let needs: Vec<BTreeSet<usize>> = (0..self.0.len()).map(needs).collect();
        let reached = |at: usize| {
            let (mut reached, mut next) = (BTreeSet::new(), vec![at]);
            while let Some(at) = next.pop() {
                next.extend(needs[at].iter().filter(|file| reached.insert(**file)));
            }
            reached
        };
        let reached: Vec<BTreeSet<usize>> = (0..self.0.len()).map(reached).collect();
        let cycle = |at: usize| {
            let files = reached[at].iter().filter(|file| reached[**file].contains(&at));
            files.copied().collect::<Vec<usize>>()
        };
        let cycles: BTreeSet<Vec<usize>> = (0..self.0.len()).map(cycle).collect();
        let cycles = cycles.into_iter().filter(|cycle| !cycle.is_empty());
        cycles.map(|cycle| cycle.iter().map(|at| self.0[*at].path.as_str()).collect()).collect()
    }
}

impl Module {
    fn read(&mut self, tokens: &[String]) {
        let mut at = 0;
        while at < tokens.len() {
            let token = tokens[at].as_str();
            let next = tokens.get(at + 1).map_or("", String::as_str);
            let before = at.checked_sub(1).map_or("", |at| tokens[at].as_str());
            // `pub(in path)` uses nothing; `for … in path` does.
            let is_visibility = before == "in" && at > 1 && tokens[at - 2] == "(";
            at += 1;
            if token == "use" {
                let end = at + tokens[at..].iter().position(|t| t == ";").expect("`use` ends");
                // `pub use` only passes names on, unless the file uses them too.
                let is_public = before == "pub" || before == ")";
                for (path, name) in leaves(&tokens[at..end]) {
                    let is_used = |t: &[String]| t.contains(&name);
                    if !is_public || is_used(&tokens[..at]) || is_used(&tokens[end..]) {
                        self.used.push(path.clone());
                    }
                    match path.last().is_some_and(|last| last == "*") {
                        true => self.globs.push(path[..path.len() - 1].to_vec()),
                        false => drop(self.names.insert(name, path)),
                    }
                }
                at = end;
            } else if ITEM_KEYWORDS.contains(&token) {
                let name = if next == "!" { tokens.get(at + 1) } else { tokens.get(at) };
                self.items.extend(name.cloned());
            } else if next == "::" && is_name(token) && before != "::" && !is_visibility {
                let parts = tokens[at - 1..].chunks(2);
                let parts = parts.take_while(|pair| is_name(&pair[0]));
                let mut path = Vec::new();
                for pair in parts {
                    path.push(pair[0].clone());
                    if pair.get(1).is_none_or(|colons| colons != "::") {
                        break;
                    }
                }
                self.used.push(path);
            }
        }
    }
}

fn is_name(token: &str) -> bool {
    token.starts_with(|c: char| c.is_alphabetic() || c == '_')
}

/// Modules with a file of their own, except those for tests.
fn declared(tokens: &[String]) -> Vec<String> {
    let is_end = |token: &String| matches!(token.as_str(), ";" | "}");
    let is_test = |attributes: &[String]| attributes.windows(3).any(|a| a == ["cfg", "(", "test"]);
    let statements = tokens.split(is_end).filter(|statement| !is_test(statement));
    let modules = statements.filter_map(|statement| match statement {
        [.., word, name] if word == "mod" => Some(name.clone()),
        _ => None,
    });
    modules.collect()
}

/// The paths of a `use`, each with the name that it gets.
fn leaves(tokens: &[String]) -> Vec<(Vec<String>, String)> {
    let (mut found, mut outer, mut path) = (Vec::new(), Vec::new(), Vec::<String>::new());
    let mut alias = None;
    let mut end = |path: &mut Vec<String>, alias: &mut Option<String>, begin: &[String]| {
        if path.len() > begin.len() {
            if path.last().is_some_and(|last| last == "self") && path.len() > 1 {
                path.pop();
            }
            let name = alias.take().or(path.last().cloned()).expect("a path has parts");
            found.push((std::mem::replace(path, begin.to_vec()), name));
        }
    };
    let mut tokens = tokens.iter();
    while let Some(token) = tokens.next() {
        match token.as_str() {
            "{" => outer.push(path.clone()),
            "," => end(&mut path, &mut alias, outer.last().map_or(&[], Vec::as_slice)),
            "}" => {
                let begin = outer.pop().expect("brackets match");
                end(&mut path, &mut alias, &begin);
                path = outer.last().cloned().unwrap_or_default();
            }
            "as" => alias = tokens.next().cloned(),
            "::" => {}
            part => path.push(part.to_owned()),
        }
    }
    end(&mut path, &mut alias, &[]);
    found
}

/// Names, `::` and single signs, without comments, strings and lifetimes.
fn tokens(text: &str) -> Vec<String> {
    let mut tokens = Vec::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let n_name = rest.find(|c: char| !(c.is_alphanumeric() || c == '_')).unwrap_or(rest.len());
        let n_skipped = if rest.starts_with("//") {
            rest.find('\n').unwrap_or(rest.len())
        } else if first == '"' {
            string_end(rest)
        } else if let Some(end) = raw_string_end(rest) {
            end
        } else if first == '\'' {
            char_end(rest)
        } else if n_name > 0 {
            tokens.push(rest[..n_name].to_owned());
            n_name
        } else if rest.starts_with("::") {
            tokens.push("::".to_owned());
            2
        } else {
            if !first.is_whitespace() {
                tokens.push(first.to_string());
            }
            first.len_utf8()
        };
        rest = &rest[n_skipped..];
    }
    tokens
}

fn string_end(text: &str) -> usize {
    let mut is_escaped = false;
    let end = text.char_indices().skip(1).find(|(_, c)| {
        let not_after = *c == '"' && !is_escaped;
        is_escaped = *c == '\\' && !is_escaped;
        not_after
    });
    end.map_or(text.len(), |(at, _)| at + 1)
}

fn raw_string_end(text: &str) -> Option<usize> {
    let marks = text.strip_prefix("br").or(text.strip_prefix('r'))?;
    let n_marks = marks.len() - marks.trim_start_matches('#').len();
    let body = marks[n_marks..].strip_prefix('"')?;
    let end = format!("\"{}", "#".repeat(n_marks));
    Some(text.len() - body.len() + body.find(&end)? + end.len())
}

/// A character, or only the `'` of a lifetime.
fn char_end(text: &str) -> usize {
    let mut chars = text.char_indices().skip(1);
    match (chars.next(), chars.next()) {
        (Some((_, '\\')), Some(_)) => chars.find(|(_, c)| *c == '\'').map_or(1, |(at, _)| at + 1),
        (Some(_), Some((at, '\''))) => at + 1,
        _ => 1,
    }
}

#[test]
fn parser_reads_paths_and_skips_strings() {
    let text = r##"let a = "b::c"; let d = r#"e::"f""#; let g = '"'; h::i(); // j::k"##;
    let expected = ["let", "a", "=", ";", "let", "d", "=", ";", "let", "g", "=", ";"];
    let rest = ["h", "::", "i", "(", ")", ";"];
    assert_eq!(tokens(text), [&expected[..], &rest[..]].concat());
    let found = leaves(&tokens("a::{self, b::{C as D, *}}"));
    let found: Vec<String> =
        found.into_iter().map(|(path, name)| format!("{} {name}", path.join("/"))).collect();
    assert_eq!(found, ["a a", "a/b/C D", "a/b/* *"]);
}
