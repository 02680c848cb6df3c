//! Converts build options to BuildKit's request. Performs no I/O.

use std::collections::BTreeMap;

use prost::Message;

use super::messages::{
    CacheEntry, CacheOptions, Copy, Definition, FileAction, FileOperation, Input, Metadata,
    Operation, SolveRequest, Source,
};
use crate::{BuildImage, BuildKitOptions};
use muster_model::sha256_hex;

/// Host name for addresses whose content BuildKit requests through the session.
const SESSION_HOST: &str = "http://buildkit-session";
/// Privilege that `network: host` needs.
const HOST_NETWORK: &str = "network.host";
/// Build argument that adds the cache to the image.
const INLINE_CACHE: &str = "BUILDKIT_INLINE_CACHE";
/// Name under which BuildKit stores a downloaded context.
const CONTEXT_FILE: &str = "context";

/// Unique ids of a build.
#[derive(Debug, Clone)]
pub(super) struct BuildIds {
    pub(super) build: String,
    pub(super) session: String,
}

impl BuildIds {
    /// Returns the path part of the main context's address.
    pub(super) fn context_path(&self) -> String {
        format!("/{}", self.build)
    }

    /// Returns the address paths of the additional contexts that are folders, with their names.
    pub(super) fn context_paths(&self, options: &BuildKitOptions) -> BTreeMap<String, String> {
        let folders = options.contexts.iter().filter(|(_, address)| address.is_none());
        let numbered = folders.enumerate();
        numbered.map(|(n, (name, _))| (format!("/{}-{n}", self.build), name.clone())).collect()
    }
}

/// Returns the request for a build.
pub(super) fn solve(build: &BuildImage, ids: &BuildIds) -> SolveRequest {
    let (mut attributes, kit) = (attributes(build), &build.kit);
    let context = format!("{SESSION_HOST}{}", ids.context_path());
    attributes.insert("context".to_owned(), kit.remote.clone().unwrap_or(context));
    let mut inputs = BTreeMap::new();
    for (path, name) in ids.context_paths(kit) {
        attributes.insert(format!("context:{name}"), format!("input:{name}"));
        inputs.insert(name.clone(), unpack_ops(&name, &format!("{SESSION_HOST}{path}")));
    }
    let mut entitlements = kit.entitlements.clone();
    let needs_host = build.network.as_deref() == Some("host");
    if needs_host && !entitlements.iter().any(|one| one == HOST_NETWORK) {
        entitlements.push(HOST_NETWORK.to_owned());
    }
    let names: Vec<&str> =
        [&build.reference].into_iter().chain(&kit.tags).map(String::as_str).collect();
    SolveRequest {
        reference: ids.build.clone(),
        exporter: "moby".to_owned(),
        exporter_attributes: BTreeMap::from([("name".to_owned(), names.join(","))]),
        session: ids.session.clone(),
        frontend: "dockerfile.v0".to_owned(),
        frontend_attributes: attributes,
        cache: Some(cache(build)),
        entitlements,
        frontend_inputs: inputs,
    }
}

/// Returns the options for BuildKit's Dockerfile frontend.
fn attributes(build: &BuildImage) -> BTreeMap<String, String> {
    let BuildImage {
        reference: _,
        dockerfile,
        args,
        target,
        labels,
        pull,
        no_cache,
        network,
        shm_size,
        kit,
    } = build;
    let no_cache = match (no_cache, kit.no_cache_stages.as_slice()) {
        (true, _) => Some(String::new()),
        (false, []) => None,
        (false, stages) => Some(stages.join(",")),
    };
    let list = |items: &[String]| (!items.is_empty()).then(|| items.join(","));
    let single = [
        ("filename", Some(dockerfile.clone()).filter(|name| !name.is_empty())),
        ("target", target.clone()),
        ("image-resolve-mode", Some(if *pull { "pull" } else { "default" }.to_owned())),
        ("no-cache", no_cache),
        ("force-network-mode", network.clone().filter(|mode| mode != "default")),
        ("shm-size", shm_size.map(|bytes| bytes.to_string())),
        ("add-hosts", list(&kit.extra_hosts)),
        ("ulimit", list(&kit.ulimits)),
        ("platform", kit.platform.clone()),
        ("cache-imports", imports(&kit.cache_from)),
    ];
    let single = single.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?)));
    let args = args.iter().map(|(name, value)| (format!("build-arg:{name}"), value.clone()));
    let labels = labels.iter().map(|(name, value)| (format!("label:{name}"), value.clone()));
    let contexts = kit.contexts.iter();
    let contexts = contexts.filter_map(|(name, at)| Some((format!("context:{name}"), at.clone()?)));
    single.chain(args).chain(labels).chain(contexts).collect()
}

fn imports(caches: &[String]) -> Option<String> {
    let entries = caches.iter().map(|text| cache_entry(text));
    let entries = entries.map(
        |CacheEntry { kind, attributes }| serde_json::json!({ "Type": kind, "Attrs": attributes }),
    );
    let entries: Vec<_> = entries.collect();
    (!entries.is_empty()).then(|| serde_json::Value::from(entries).to_string())
}

fn cache(build: &BuildImage) -> CacheOptions {
    let entries = |caches: &[String]| caches.iter().map(|text| cache_entry(text)).collect();
    let mut exports: Vec<CacheEntry> = entries(&build.kit.cache_to);
    let is_inline =
        build.args.get(INLINE_CACHE).is_some_and(|value| value == "1" || value == "true");
    if is_inline && !exports.iter().any(|entry| entry.kind == "inline") {
        exports.push(CacheEntry { kind: "inline".to_owned(), attributes: BTreeMap::new() });
    }
    CacheOptions { exports, imports: entries(&build.kit.cache_from) }
}

/// Parses `type=…,key=value`, or the reference of an image.
fn cache_entry(text: &str) -> CacheEntry {
    let mut attributes: BTreeMap<String, String> = match text.contains('=') {
        true => text
            .split(',')
            .filter_map(|part| part.split_once('='))
            .map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()))
            .collect(),
        false => BTreeMap::from([("ref".to_owned(), text.to_owned())]),
    };
    let kind = attributes.remove("type").unwrap_or_else(|| "registry".to_owned());
    CacheEntry { kind, attributes }
}

/// Returns operations that download a tar file from `address` and unpack it.
fn unpack_ops(name: &str, address: &str) -> Definition {
    let attributes = BTreeMap::from([("http.filename".to_owned(), CONTEXT_FILE.to_owned())]);
    let download = Operation {
        source: Some(Source { identifier: address.to_owned(), attributes }),
        ..Operation::default()
    };
    let unpack = Copy {
        source: format!("/{CONTEXT_FILE}"),
        target: "/".to_owned(),
        mode: -1,
        unpack: true,
        timestamp: -1,
    };
    let unpack = FileAction { input: -1, secondary_input: 0, output: 0, copy: Some(unpack) };
    let file = Some(FileOperation { actions: vec![unpack] });
    let mut definition = Definition::default();
    let mut last = None;
    let steps = [
        (download, format!("[context {name}] load")),
        (Operation { file, ..Operation::default() }, format!("[context {name}] unpack")),
        // The last operation only refers to the result.
        (Operation::default(), String::new()),
    ];
    for (mut operation, title) in steps {
        operation.inputs = last.map(|digest| Input { digest, index: 0 }).into_iter().collect();
        let bytes = operation.encode_to_vec();
        let digest = format!("sha256:{}", sha256_hex(&bytes));
        let description = BTreeMap::from([("llb.customname".to_owned(), title)]);
        definition.metadata.insert(digest.clone(), Metadata { description });
        definition.operations.push(bytes);
        last = Some(digest);
    }
    definition
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ids() -> BuildIds {
        BuildIds { build: "b".to_owned(), session: "s".to_owned() }
    }

    fn strings(items: &[&str]) -> Vec<String> {
        items.iter().map(|item| (*item).to_owned()).collect()
    }

    #[track_caller]
    fn check(change: impl FnOnce(&mut BuildImage), key: &str, expected: Option<&str>) {
        let mut build = BuildImage::default();
        change(&mut build);
        let found = solve(&build, &ids()).frontend_attributes.get(key).cloned();
        assert_eq!(found.as_deref(), expected, "{key} of {build:?}");
    }

    #[test]
    fn options_become_attributes() {
        check(|_| (), "context", Some("http://buildkit-session/b"));
        check(|_| (), "image-resolve-mode", Some("default"));
        check(|_| (), "no-cache", None);
        check(|build| build.pull = true, "image-resolve-mode", Some("pull"));
        check(|build| build.no_cache = true, "no-cache", Some(""));
        check(|build| build.kit.no_cache_stages = strings(&["a", "b"]), "no-cache", Some("a,b"));
        check(|build| build.network = Some("default".to_owned()), "force-network-mode", None);
        check(|build| build.kit.ulimits = strings(&["nofile=1:2"]), "ulimit", Some("nofile=1:2"));
        let url = "https://example.com/shop.git#main";
        check(|build| build.kit.remote = Some(url.to_owned()), "context", Some(url));
        let from = r#"[{"Type":"registry","Attrs":{"ref":"a/b:1"}}]"#;
        check(|build| build.kit.cache_from = strings(&["a/b:1"]), "cache-imports", Some(from));
    }

    #[test]
    fn host_network_is_allowed_only_on_request() {
        let mut build = BuildImage { network: Some("host".to_owned()), ..BuildImage::default() };
        assert_eq!(solve(&build, &ids()).entitlements, [HOST_NETWORK]);
        build.kit.entitlements = strings(&[HOST_NETWORK]);
        assert_eq!(solve(&build, &ids()).entitlements, [HOST_NETWORK]);
    }

    #[test]
    fn cache_entry_parses_reference_or_type() {
        let entry = cache_entry("type=registry,ref=a/b:1,mode=max");
        assert_eq!((entry.kind.as_str(), entry.attributes["mode"].as_str()), ("registry", "max"));
        assert_eq!(cache_entry("a/b:1").attributes["ref"], "a/b:1");
        let args = BTreeMap::from([(INLINE_CACHE.to_owned(), "1".to_owned())]);
        let build = BuildImage { args, ..BuildImage::default() };
        assert_eq!(cache(&build).exports[0].kind, "inline");
    }

    #[test]
    fn folder_context_is_requested_and_unpacked() {
        let address = Some("docker-image://busybox:1".to_owned());
        let contexts = [("base".to_owned(), address), ("docs".to_owned(), None)];
        let kit =
            BuildKitOptions { contexts: BTreeMap::from(contexts), ..BuildKitOptions::default() };
        let request = solve(&BuildImage { kit, ..BuildImage::default() }, &ids());
        let attributes = &request.frontend_attributes;
        assert_eq!(attributes["context:base"], "docker-image://busybox:1");
        assert_eq!(attributes["context:docs"], "input:docs");
        let definition = &request.frontend_inputs["docs"];
        let operations = definition.operations.iter();
        let operations: Vec<Operation> =
            operations.map(|bytes| Operation::decode(bytes.as_slice()).unwrap()).collect();
        let source = operations[0].source.as_ref().unwrap();
        assert_eq!(source.identifier, "http://buildkit-session/b-0");
        let digest = |n: usize| format!("sha256:{}", sha256_hex(&definition.operations[n]));
        assert_eq!(operations[1].inputs[0].digest, digest(0));
        assert_eq!(operations[2].inputs[0].digest, digest(1));
    }
}
