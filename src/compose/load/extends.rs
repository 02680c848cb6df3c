//! `extends`: merges a service onto another one, from the same file or a different one.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::merge::strip;
use super::{Loader, ParsedFile, Scope};
use crate::budget::COPIED_NODES_MAX;
use crate::files::Input;
use crate::paths::display_name;
use crate::schema::{Merge, PROJECT, SERVICE, Shape};
use crate::source::Span;
use crate::suggest::nearest;
use crate::syntax::interpolate::Interpolator;
use crate::syntax::tree::{Map, Node};

/// Maximum length of a chain of services that extend each other.
const CHAIN_MAX: usize = 16;

static SHAPE: Shape = Shape::Object(&SERVICE);

/// A service in a chain.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ChainLink {
    file: PathBuf,
    service: String,
}

/// The file being processed.
struct CurrentFile<'a> {
    file: &'a Path,
    services: &'a Map,
    scope: &'a Scope,
}

impl Loader<'_> {
    /// Resolves every `extends` of a document.
    pub(crate) fn extend(&mut self, document: &mut Node, file: &Path, scope: &Scope) {
        let services = document.get("services").and_then(Node::as_map);
        let Some(services) = services else { return };
        let extending = services.iter().filter(|(_, entry)| entry.value.get("extends").is_some());
        let current = CurrentFile { file, services, scope };
        let mut done = Vec::new();
        for (name, _) in extending {
            if let Some(node) = self.resolve_service(&current, name, &mut Vec::new()) {
                done.push((name.clone(), node));
            }
        }
        let Some(services) = document.get_mut("services").and_then(Node::as_map_mut) else {
            return;
        };
        for (name, node) in done {
            if let Some(entry) = services.get_mut(&name) {
                let extends = entry.value.as_map().and_then(|map| map.get("extends"));
                let at = extends.map(|entry| entry.key);
                self.consumed.extend(at.map(|at| (format!("services.{name}.extends"), at)));
                entry.value = node;
            }
        }
    }

    /// Returns a service merged onto the one that it extends, or `None` after an error.
    fn resolve_service(
        &mut self,
        current: &CurrentFile<'_>,
        name: &str,
        chain: &mut Vec<ChainLink>,
    ) -> Option<Node> {
        let node = &current.services.get(name)?.value;
        let at = node.get("extends").map_or(node.span, |extends| extends.span);
        if !self.report.budgets.copied.take(node.n_nodes()) {
            let message = format!("`extends` copies more than {COPIED_NODES_MAX} values");
            let hint = "extend large services less often";
            drop(self.report.error(at, message).hint(hint));
            return None;
        }
        if !self.report.may_copy(node.n_bytes(), at) {
            return None;
        }
        let Some(extends) = node.get("extends") else { return Some(node.clone()) };
        let link = ChainLink { file: current.file.to_path_buf(), service: name.to_owned() };
        let repeated = chain.contains(&link);
        chain.push(link);
        if repeated || chain.len() > CHAIN_MAX {
            self.reject_chain(chain, repeated, at);
            return None;
        }
        let Some(service) = extends.get("service").and_then(Node::as_text) else {
            let message = format!("`services.{name}.extends` needs `service`");
            drop(self.report.error(at, message));
            return None;
        };
        let mut base = match extends.get("file").and_then(Node::as_text) {
            None => {
                let at = extends.get("service").map_or(at, |node| node.span);
                self.resolve_local(current, service, at, chain)?
            }
            Some(file) => {
                let at = extends.get("file").map_or(at, |node| node.span);
                self.resolve_external(current, file, service, at, chain)?
            }
        };
        chain.pop();
        // `!reset` and `!override` in the base apply only to the base.
        strip(&mut base);
        let mut over = node.clone();
        if let Some(map) = over.as_map_mut() {
            map.shift_remove("extends");
        }
        self.merge(&mut base, over, &SHAPE, Merge::Deep);
        Some(base)
    }

    fn resolve_local(
        &mut self,
        current: &CurrentFile<'_>,
        service: &str,
        at: Span,
        chain: &mut Vec<ChainLink>,
    ) -> Option<Node> {
        if !current.services.contains_key(service) {
            let file = display_name(current.file, self.working_directory);
            let message = format!("cannot extend service `{service}`, which is not in `{file}`");
            let near = nearest(service, current.services.keys().map(String::as_str));
            let error = self.report.error(at, message);
            if let Some(near) = near {
                drop(error.hint(format!("did you mean `{near}`?")));
            }
            return None;
        }
        self.resolve_service(current, service, chain)
    }

    fn resolve_external(
        &mut self,
        current: &CurrentFile<'_>,
        file: &str,
        service: &str,
        at: Span,
        chain: &mut Vec<ChainLink>,
    ) -> Option<Node> {
        // The paths of an extended file are already absolute, or relative to the folder of the first file.
        let path = current.scope.base().path(file);
        let root = self.extended_file(&path, current.scope, at)?;
        let services = root.get("services").and_then(Node::as_map);
        let services = services.filter(|services| services.contains_key(service));
        let Some(services) = services else {
            let message = format!("cannot extend service `{service}`, which is not in `{file}`");
            drop(self.report.error(at, message));
            return None;
        };
        let external = CurrentFile { file: &path, services, scope: current.scope };
        self.resolve_service(&external, service, chain)
    }

    /// Returns the tree of a file that services extend. Each file is read once.
    fn extended_file(&mut self, path: &Path, scope: &Scope, at: Span) -> Option<Arc<Node>> {
        let key = (path.to_path_buf(), scope.id);
        if let Some(known) = self.extended.get(&key) {
            return known.clone();
        }
        let mark = self.report.mark();
        let loaded = self.load_extended(path, scope, at).map(Arc::new);
        self.report.add_origin(mark, at, "extended here");
        self.extended.insert(key, loaded.clone());
        loaded
    }

    fn load_extended(&mut self, path: &Path, scope: &Scope, at: Span) -> Option<Node> {
        let name = display_name(path, self.working_directory);
        if !self.report.is_sealed() && !path.is_file() {
            let message = format!("cannot read `{name}`: no such file");
            drop(self.report.error(at, message));
            return None;
        }
        let ParsedFile { documents, .. } = self.parse(&Input { path: path.to_path_buf(), name })?;
        let mut interpolator = Interpolator::new(&scope.environment);
        let mut merged: Option<Node> = None;
        for mut document in documents {
            if !self.expand_document(&mut document, &mut interpolator) {
                return None;
            }
            match &mut merged {
                None => merged = Some(document),
                Some(base) => self.merge(base, document, &PROJECT, Merge::Deep),
            }
        }
        let mut tree = merged?;
        self.resolve(&mut tree, path.parent().unwrap_or(path), &scope.directory, scope);
        Some(tree)
    }

    /// Reports each cycle once, whichever of its services comes first.
    fn reject_chain(&mut self, chain: &[ChainLink], repeated: bool, at: Span) {
        let key = |link: &ChainLink| (link.file.clone(), link.service.clone());
        if chain.iter().any(|link| self.cycles.contains(&key(link))) {
            self.report.count_duplicate(at);
            return;
        }
        self.cycles.extend(chain.iter().map(key));
        let is_one_file = chain.windows(2).all(|pair| pair[0].file == pair[1].file);
        let name = |link: &ChainLink| match is_one_file {
            true => format!("`{}`", link.service),
            false => {
                let file = display_name(&link.file, self.working_directory);
                format!("`{}` of `{file}`", link.service)
            }
        };
        let names: Vec<String> = chain.iter().map(name).collect();
        let (message, hint) = if repeated {
            let message = format!("services extend each other in a cycle: {}", names.join(" -> "));
            (message, "remove one `extends`")
        } else {
            let first = &names[0];
            let message =
                format!("more than {CHAIN_MAX} services extend each other, starting with {first}");
            (message, "extend a service that comes earlier in the chain")
        };
        drop(self.report.error(at, message).hint(hint));
    }
}
