//! Reads the labels of caddy-docker-proxy as the blocks of a Caddyfile. Knows no directive.

use std::collections::BTreeMap;

use serde::Serialize;

use super::super::labels;
use muster_compose::project::Service;

/// Maximum depth of blocks. Deeper ones are read as one name.
const DEPTH_MAX: usize = 8;

/// A directive with its arguments and its block.
#[derive(Debug, Default, Serialize)]
pub(super) struct Directive<'a> {
    pub(super) arguments: &'a str,
    pub(super) block: BTreeMap<&'a str, Directive<'a>>,
}

impl<'a> Directive<'a> {
    /// Returns the directives of its block with their names, in the order of the generated Caddyfile.
    pub(super) fn children(&self) -> Vec<(&'a str, &Self)> {
        let number =
            |key: &str| key.split_once('_').and_then(|(first, _)| first.parse::<u64>().ok());
        let mut all: Vec<_> = self.block.iter().collect();
        all.sort_by_key(|(key, directive)| {
            let words: Vec<&str> = directive.arguments.split_whitespace().collect();
            (number(key).unwrap_or(u64::MAX), name(key), words)
        });
        all.into_iter().map(|(key, directive)| (name(key), directive)).collect()
    }

    /// Splits its arguments into the matcher token, which may be empty, and the rest.
    pub(super) fn split_matcher(&self) -> (&'a str, &'a str) {
        let (first, rest) =
            self.arguments.split_once(char::is_whitespace).unwrap_or((self.arguments, ""));
        let token = first.trim_matches(['"', '`']);
        match token == "*" || token.starts_with(['/', '@']) {
            true => (token, rest.trim()),
            false => ("", self.arguments),
        }
    }
}

/// Reads the labels of a service as the blocks of a Caddyfile.
pub(super) fn parse(service: &Service) -> Directive<'_> {
    let mut root = Directive::default();
    for (key, value) in labels::all(service).filter(|(key, _)| key.starts_with("caddy")) {
        let parts = key.splitn(DEPTH_MAX, '.');
        let at = parts.fold(&mut root, |at, part| at.block.entry(part).or_default());
        if at.arguments.is_empty() {
            at.arguments = value;
        }
    }
    root
}

/// Returns the sites. Without an address, labels are global options; one in parentheses names a snippet.
pub(super) fn sites<'r, 'a>(
    root: &'r Directive<'a>,
) -> impl Iterator<Item = (&'r &'a str, &'r Directive<'a>)> {
    let is_site = |arguments: &str| !arguments.is_empty() && !arguments.starts_with('(');
    root.block.iter().filter(move |(key, site)| name(key) == "caddy" && is_site(site.arguments))
}

/// Removes the numbers that order directives and keep them apart: `1_handle`, `handle_1`.
pub(super) fn name(key: &str) -> &str {
    let is_number = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let key = key.split_once('_').filter(|(first, _)| is_number(first)).map_or(key, |it| it.1);
    key.rsplit_once('_').filter(|(_, last)| is_number(last)).map_or(key, |it| it.0)
}
