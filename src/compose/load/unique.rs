//! Defines which items of a list are the same, so that later ones replace earlier ones.

use std::collections::HashMap;

use crate::syntax::tree::Node;

/// Identity of a list item.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum UniqueBy {
    /// The text before the first `=`.
    Key,
    /// The whole text.
    Whole,
    /// Target path in the container.
    Target,
    /// Target path of a config or secret, in this folder by default.
    Mount(&'static str),
    /// Address, published port, container port and protocol.
    Port,
    /// Path of a file.
    Path,
}

/// Replaces items by later ones with the same identity, at the position of the earlier one.
pub(crate) fn dedupe(items: &mut Vec<Node>, by: UniqueBy) {
    let mut seen: HashMap<String, usize> = HashMap::with_capacity(items.len());
    let mut kept: Vec<Node> = Vec::with_capacity(items.len());
    for item in items.drain(..) {
        let Some(identity) = identity(&item, by) else {
            kept.push(item);
            continue;
        };
        match seen.get(&identity) {
            Some(index) => kept[*index] = item,
            None => {
                seen.insert(identity, kept.len());
                kept.push(item);
            }
        }
    }
    *items = kept;
}

fn identity(item: &Node, by: UniqueBy) -> Option<String> {
    let field = |key: &str| item.get(key).and_then(Node::as_scalar).map(|scalar| scalar.display());
    match by {
        UniqueBy::Key => {
            let text = item.as_scalar()?.display();
            Some(text.split_once('=').map_or(text.as_str(), |(key, _)| key).to_owned())
        }
        UniqueBy::Whole => Some(item.as_scalar()?.display()),
        UniqueBy::Target => field("target"),
        UniqueBy::Path => field("path"),
        UniqueBy::Mount(folder) => {
            field("target").or_else(|| Some(format!("{folder}/{}", field("source")?)))
        }
        UniqueBy::Port => {
            let host = field("host_ip").unwrap_or_else(|| "0.0.0.0".to_owned());
            let protocol = field("protocol").unwrap_or_else(|| "tcp".to_owned());
            let published = field("published").unwrap_or_default();
            Some(format!("{host}:{published}:{}/{protocol}", field("target")?))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::Span;
    use crate::syntax::tree::{Node, Value};

    fn port(published: &str, target: i128, extra: Option<(&'static str, &str)>) -> Node {
        let at = Span::default();
        let mut pairs =
            vec![("published", Node::text(published, at)), ("target", Node::int(target, at))];
        pairs.extend(extra.map(|(key, value)| (key, Node::text(value, at))));
        Node::map(pairs, at)
    }

    #[test]
    fn later_items_replace_earlier_ones_in_place() {
        let at = Span::default();
        let mut items: Vec<Node> =
            ["A=1", "B=2", "A=3"].iter().map(|text| Node::text(*text, at)).collect();
        dedupe(&mut items, UniqueBy::Key);
        let texts: Vec<&str> = items.iter().filter_map(Node::as_text).collect();
        assert_eq!(texts, ["A=3", "B=2"]);
    }

    #[test]
    fn port_identity_is_address_ports_and_protocol() {
        let mut items = vec![
            port("80", 80, None),
            port("80", 80, Some(("protocol", "tcp"))),
            port("80", 80, Some(("protocol", "udp"))),
            port("80", 80, Some(("host_ip", "127.0.0.1"))),
            port("81", 80, None),
        ];
        dedupe(&mut items, UniqueBy::Port);
        assert_eq!(items.len(), 4);
    }

    #[test]
    fn items_without_identity_are_kept() {
        let at = Span::default();
        let mut items = vec![Node::new(Value::List(Vec::new()), at); 2];
        dedupe(&mut items, UniqueBy::Target);
        assert_eq!(items.len(), 2);
    }
}
