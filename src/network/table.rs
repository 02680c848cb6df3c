//! Builds the text of nftables tables.

use std::fmt::Write;
use std::net::Ipv4Addr;

use muster_model::Protocol;

/// The script for one of our tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Ruleset {
    /// Its family and name.
    pub(super) table: [&'static str; 2],
    /// Input for `nft -f -`, which replaces the table in one transaction.
    pub(super) text: String,
    /// Number of its rules.
    pub(super) n_rules: usize,
}

/// A published port that can be forwarded: its address (`None` for all addresses of this host), protocol and number.
pub(super) type Port = (Option<Ipv4Addr>, Protocol, u16);

/// A table under construction.
pub(super) struct Table {
    table: [&'static str; 2],
    text: String,
    n_rules: usize,
}

impl Table {
    /// Creates an empty table with this family and name.
    pub(super) fn new(table: [&'static str; 2]) -> Self {
        let [family, name] = table;
        // Add the table first, so that deleting it always succeeds.
        let text = format!(
            "add table {family} {name}\ndelete table {family} {name}\ntable {family} {name} {{\n"
        );
        Self { table, text, n_rules: 0 }
    }

    fn line(&mut self, line: std::fmt::Arguments<'_>) {
        writeln!(self.text, "{line}").expect("writing to a string cannot fail");
    }

    pub(super) fn set(&mut self, name: &str, kind: &str, elements: impl Iterator<Item = String>) {
        self.line(format_args!(" {name} {{\n  {kind}"));
        let elements: Vec<String> = elements.collect();
        if !elements.is_empty() {
            self.line(format_args!("  elements = {{ {} }}", elements.join(", ")));
        }
        self.line(format_args!(" }}"));
    }

    pub(super) fn chain(&mut self, name: &str, hook: Option<&str>, rules: &[String]) {
        self.line(format_args!(" chain {name} {{"));
        if let Some(hook) = hook {
            self.line(format_args!("  {hook}; policy accept;"));
        }
        for rule in rules {
            self.line(format_args!("  {rule}"));
        }
        self.n_rules += rules.len();
        self.line(format_args!(" }}"));
    }

    pub(super) fn finish(mut self) -> Ruleset {
        self.line(format_args!("}}"));
        Ruleset { table: self.table, text: self.text, n_rules: self.n_rules }
    }
}
