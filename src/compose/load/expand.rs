//! Expands short forms to long forms, with one function for each. Long forms are returned
//! unchanged.

mod reject;

use self::reject::{distinct, reject_fraction, reject_text, require_text};

use crate::hints;
use crate::schema::Expand;
use crate::source::Report;
use crate::syntax::tree::{Entry, KeyPath, Kind, Map, Node, Scalar, Value};
use crate::syntax::{mounts, ports};

impl Expand {
    /// Returns the long form, or `None` after reporting an error.
    pub(crate) fn apply(self, node: Node, path: &KeyPath, report: &mut Report) -> Option<Node> {
        match self {
            Self::TextToList if node.as_text().is_none() => Some(node),
            Self::TextToList | Self::ScalarToList => Some(wrap_scalar(node)),
            Self::PairsToMap => pairs_to_map(node, path, report),
            Self::ListToKeys => list_to_map(node, path, report, &|item| Node::null(item.span)),
            Self::ListToObjects => list_to_map(node, path, report, &|item| {
                let condition = Node::text("service_started", item.span);
                let required = Node::bool(true, item.span);
                Node::map([("condition", condition), ("required", required)], item.span)
            }),
            Self::TextToSource => Some(wrap_in_map(node, "source")),
            Self::TextToPath => Some(wrap_in_map(node, "path")),
            Self::TextToService => Some(wrap_in_map(node, "service")),
            Self::TextToCron => Some(wrap_in_map(node, "cron")),
            Self::Build => Some(wrap_in_map(node, "context")),
            Self::Device => device(node, path, report),
            Self::Volume => volume(node, path, report),
            Self::Ports => Some(expand_ports(node, path, report)),
            Self::Gpus => gpus(node, path, report),
            Self::AllToMinusOne => Some(match node.as_text() {
                Some(text) if text.eq_ignore_ascii_case("all") => Node::int(-1, node.span),
                _ => node,
            }),
            Self::HealthTest => Some(match node.as_text() {
                Some(_) => {
                    let at = node.span;
                    Node { tag: node.tag, ..list(vec![Node::text("CMD-SHELL", at), node], at) }
                }
                None => node,
            }),
            Self::OnlyText => require_text(node, path, report),
            Self::NotText => reject_text(node, path, report),
            Self::NoFraction => reject_fraction(node, path, report),
            Self::Distinct => distinct(&node, path, report).then_some(node),
            Self::Hosts | Self::Ssh if !distinct(&node, path, report) => None,
            Self::Hosts => hosts(node, path, report),
            Self::Ssh => Some(joined_pairs(node)),
            Self::External => Some(external(node, path, report)),
        }
    }
}

fn list(items: Vec<Node>, at: crate::source::Span) -> Node {
    Node::new(Value::List(items), at)
}

fn wrap_scalar(node: Node) -> Node {
    if node.as_scalar().is_none() {
        return node;
    }
    let (at, tag) = (node.span, node.tag);
    Node { tag, ..list(vec![node], at) }
}

fn wrap_in_map(node: Node, key: &'static str) -> Node {
    if node.as_text().is_none() {
        return node;
    }
    let (at, tag) = (node.span, node.tag);
    Node { tag, ..Node::map([(key, node)], at) }
}

fn list_to_map(
    node: Node,
    path: &KeyPath,
    report: &mut Report,
    value: &dyn Fn(&Node) -> Node,
) -> Option<Node> {
    if !distinct(&node, path, report) {
        return None;
    }
    let Value::List(items) = node.value else { return Some(node) };
    let mut map = Map::with_capacity(items.len());
    for item in items {
        let Some(name) = item.as_text() else {
            let message =
                format!("an item of `{}` must be text, not {}", path.as_str(), item.describe());
            drop(report.error(item.span, message));
            return None;
        };
        map.insert(name.to_owned(), Entry { key: item.span, value: value(&item) });
    }
    Some(Node { value: Value::Map(map), span: node.span, tag: node.tag })
}

fn pairs_to_map(node: Node, path: &KeyPath, report: &mut Report) -> Option<Node> {
    let Value::List(items) = node.value else { return Some(node) };
    let mut map = Map::with_capacity(items.len());
    for item in items {
        let Some(text) = item.as_text() else {
            let message = format!(
                "an item of `{}` must be `KEY=value`, not {}",
                path.as_str(),
                item.describe()
            );
            let error = report.error(item.span, message);
            if let Some(hint) = hints::pair(&item) {
                drop(error.hint(hint));
            }
            return None;
        };
        let (key, value) = match text.split_once('=') {
            Some((key, value)) => (key, Node::text(value, item.span)),
            None => (text, Node::null(item.span)),
        };
        if key.ends_with(char::is_whitespace) {
            let message = format!("variable `{}` has a space before its `=`", key.trim_end());
            drop(report.error(item.span, message).hint("remove the space"));
            return None;
        }
        map.insert(key.to_owned(), Entry { key: item.span, value });
    }
    Some(Node { value: Value::Map(map), span: node.span, tag: node.tag })
}

fn device(node: Node, path: &KeyPath, report: &mut Report) -> Option<Node> {
    let Some(text) = node.as_text() else { return Some(node) };
    let at = node.span;
    let parts: Vec<&str> = text.split(':').collect();
    let (source, target, permissions) = match parts[..] {
        [source] => (source, source, "rwm"),
        [source, target] => (source, target, "rwm"),
        [source, target, permissions] => (source, target, permissions),
        _ => {
            let message = format!("`{}` has an invalid device `{text}`", path.as_str());
            drop(report.error(at, message).hint("write `source:target:permissions`"));
            return None;
        }
    };
    let target = if target.is_empty() { source } else { target };
    let pairs = [("source", source), ("target", target), ("permissions", permissions)];
    Some(Node::map(pairs.map(|(key, value)| (key, Node::text(value, at))), at))
}

fn volume(node: Node, path: &KeyPath, report: &mut Report) -> Option<Node> {
    let Some(text) = node.as_text() else { return Some(node) };
    let at = node.span;
    let mount = match mounts::parse(text) {
        Ok(mount) => mount,
        Err(reason) => {
            let message = format!("`{}` has an invalid mount `{text}`: {reason}", path.as_str());
            drop(report.error(at, message).hint("write `source:target` or `source:target:ro`"));
            return None;
        }
    };
    let text = |value: String| Node::text(value, at);
    let mut pairs = vec![("type", text(if mount.bind { "bind" } else { "volume" }.to_owned()))];
    if !mount.source.is_empty() {
        pairs.push(("source", text(mount.source)));
    }
    pairs.push(("target", text(mount.target)));
    if mount.read_only {
        pairs.push(("read_only", Node::bool(true, at)));
    }
    let mut bind = Vec::new();
    bind.extend(mount.selinux.map(|value| ("selinux", text(value))));
    bind.extend(mount.propagation.map(|value| ("propagation", text(value))));
    if mount.bind {
        bind.push(("create_host_path", Node::bool(true, at)));
    }
    if !bind.is_empty() {
        pairs.push(("bind", Node::map(bind, at)));
    }
    if mount.nocopy {
        pairs.push(("volume", Node::map([("nocopy", Node::bool(true, at))], at)));
    } else if !mount.bind {
        pairs.push(("volume", Node::map([], at)));
    }
    Some(Node::map(pairs, at))
}

/// Expands all short ports. A range becomes several ports.
fn expand_ports(mut node: Node, path: &KeyPath, report: &mut Report) -> Node {
    let Value::List(items) = &mut node.value else { return node };
    let mut long = Vec::with_capacity(items.len());
    for item in items.drain(..) {
        let is_short =
            |scalar: &&Scalar| matches!(scalar.kind, Kind::Int(_) | Kind::Float(_) | Kind::Text);
        let Some(short) = item.as_scalar().filter(is_short).map(Scalar::display) else {
            long.push(item);
            continue;
        };
        let at = item.span;
        match ports::parse(&short) {
            Ok(ports) => long.extend(ports.into_iter().map(|port| {
                let mut pairs = vec![("mode", Node::text("ingress", at))];
                if !port.host_ip.is_empty() {
                    pairs.push(("host_ip", Node::text(port.host_ip, at)));
                }
                pairs.push(("target", Node::int(port.target.into(), at)));
                if !port.published.is_empty() {
                    pairs.push(("published", Node::text(port.published, at)));
                }
                pairs.push(("protocol", Node::text(port.protocol, at)));
                Node::map(pairs, at)
            })),
            Err(reason) => {
                let message =
                    format!("`{}` has an invalid port `{short}`: {reason}", path.as_str());
                let hint = "write `target`, `published:target` or `address:published:target`";
                drop(report.error(at, message).hint(hint));
            }
        }
    }
    *items = long;
    node
}

fn gpus(node: Node, path: &KeyPath, report: &mut Report) -> Option<Node> {
    match node.as_text() {
        None => Some(node),
        Some("all") => {
            let at = node.span;
            let request = Node::map([("count", Node::text("all", at))], at);
            Some(Node { tag: node.tag, ..list(vec![request], at) })
        }
        Some(text) => {
            let message = format!("`{}` must be `all` or a list, not `{text}`", path.as_str());
            drop(report.error(node.span, message));
            None
        }
    }
}

fn hosts(node: Node, path: &KeyPath, report: &mut Report) -> Option<Node> {
    let (at, tag) = (node.span, node.tag);
    let mut pairs = Vec::new();
    match &node.value {
        Value::Scalar(_) => return Some(node),
        Value::Map(map) => {
            for (host, entry) in map {
                let addresses = entry.value.as_list().unwrap_or(std::slice::from_ref(&entry.value));
                for address in addresses {
                    let Some(scalar) = address.as_scalar() else {
                        let message =
                            format!("`{}.{host}` must be an address or a list", path.as_str());
                        drop(report.error(address.span, message));
                        return None;
                    };
                    pairs.push((host.clone(), scalar.display(), address.span));
                }
            }
        }
        Value::List(items) => {
            for item in items {
                let text = item.as_text().unwrap_or_default();
                let Some((host, addresses)) = text.split_once('=').or_else(|| text.split_once(':'))
                else {
                    let message =
                        format!("`{}` must contain `host=address`, not `{text}`", path.as_str());
                    drop(report.error(item.span, message));
                    return None;
                };
                for address in addresses.split(',') {
                    pairs.push((host.to_owned(), address.to_owned(), item.span));
                }
            }
        }
    }
    let mut texts = Vec::with_capacity(pairs.len());
    for (host, address, at) in pairs {
        if host.is_empty() || host.contains([':', '=']) {
            drop(report.error(at, format!("`{host}` is not a host name")));
            return None;
        }
        let bare = address.strip_prefix('[').and_then(|inner| inner.strip_suffix(']'));
        texts.push(Node::text(format!("{host}={}", bare.unwrap_or(&address)), at));
    }
    Some(Node { tag, ..list(texts, at) })
}

fn joined_pairs(node: Node) -> Node {
    let Value::Map(map) = &node.value else { return node };
    let join = |(key, entry): (&String, &Entry)| {
        let value = entry.value.as_scalar().map(Scalar::display).unwrap_or_default();
        let text = if value.is_empty() { key.clone() } else { format!("{key}={value}") };
        Node::text(text, entry.key)
    };
    Node { tag: node.tag, ..list(map.iter().map(join).collect(), node.span) }
}

fn external(mut node: Node, path: &KeyPath, report: &mut Report) -> Node {
    let Some(map) = node.as_map_mut() else { return node };
    let Some(Entry { value, .. }) = map.get_mut("external") else { return node };
    let Value::Map(_) = value.value else { return node };
    let at = value.span;
    let name = value.get("name").cloned();
    *value = Node::bool(true, at);
    let message = format!("`{}.external.name` is deprecated", path.as_str());
    drop(report.warning(at, message).hint("write `external: true`, and a separate `name:`"));
    let Some(name) = name else { return node };
    let declared = map.get("name").and_then(|entry| entry.value.as_text().map(str::to_owned));
    match declared {
        None => {
            map.insert("name".to_owned(), Entry { key: name.span, value: name });
        }
        Some(declared) if Some(declared.as_str()) == name.as_text() => {}
        Some(_) => {
            let message = format!("`{}` has two different names", path.as_str());
            drop(report.error(name.span, message).hint("keep `name:` and write `external: true`"));
        }
    }
    node
}
