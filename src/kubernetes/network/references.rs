//! Finds which services others call by name, and at which ports, in their variables, commands and files.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::path::Path;

use crate::disk::{Disk, Found};
use crate::unit::{Unit, Units};
use muster_compose::project::{MountType, Project};

/// How others call a service.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct ServiceRef {
    /// The names it is called by.
    pub(crate) names: BTreeSet<String>,
    /// Ports that follow one of its names.
    pub(crate) ports: BTreeSet<u16>,
    /// Keys of the units that mention it or depend on it.
    pub(crate) callers: BTreeSet<String>,
    /// Those that mention it with a port.
    pub(crate) callers_with_port: BTreeSet<String>,
    /// Whether it seems to use its own name as a host.
    pub(crate) is_used_by_itself: bool,
    /// Mounted files that mention it: the key of the unit, the file, and the name.
    pub(crate) files: BTreeSet<(String, String, String)>,
}

/// The calls of each service, by its key.
pub(crate) type ServiceRefs = BTreeMap<String, ServiceRef>;

/// Searches the values of all services, and the files that they mount.
pub(crate) fn find(project: &Project, units: &Units, disk: &dyn Disk) -> ServiceRefs {
    let mut owners: HashMap<String, &str> = HashMap::new();
    for unit in units.iter() {
        let container = format!("{}-{}-1", project.name, unit.key);
        for name in names_of(units, unit).into_iter().chain([container]) {
            owners.entry(name).or_insert(&unit.key);
        }
    }
    let mut calls = ServiceRefs::new();
    for unit in units.iter() {
        for key in unit.service.depends_on.keys() {
            calls.entry(key.clone()).or_default().callers.insert(unit.key.clone());
        }
        for text in &unit.service.links {
            let (key, alias) = text.split_once(':').unwrap_or((text, text));
            calls.entry(key.to_owned()).or_default().names.insert(alias.to_owned());
        }
        let mut read = |text: &str, origin: Origin<'_>| {
            scan_text((text, origin), &unit.key, &owners, &mut calls)
        };
        let service = &unit.service;
        for (name, value) in &service.environment {
            let origin = if is_host_variable(name) { Origin::Host } else { Origin::Other };
            value.iter().for_each(|text| read(text, origin));
        }
        let test = service.healthcheck.iter().filter_map(|check| check.test.as_ref());
        for args in service.command.iter().chain(&service.entrypoint).chain(test) {
            read(&args.join(" "), Origin::Other);
        }
        service.labels.values().for_each(|text| read(text, Origin::Label));
        let configs = service
            .configs
            .iter()
            .filter_map(|wanted| project.configs.get_key_value(&wanted.source));
        let secrets = service
            .secrets
            .iter()
            .filter_map(|wanted| project.secrets.get_key_value(&wanted.source));
        for (key, file) in configs.chain(secrets) {
            file.content.iter().for_each(|text| read(text, Origin::File(key)));
            file.file.iter().for_each(|path| scan_files(disk, path, &mut read));
        }
        let binds = service.volumes.iter().filter(|mount| mount.kind == MountType::Bind);
        for path in binds.filter_map(|mount| mount.source.as_deref()) {
            scan_files(disk, path, &mut read);
        }
    }
    calls
}

/// Where a text comes from.
#[derive(Clone, Copy, PartialEq)]
enum Origin<'a> {
    /// A variable that is meant for a host.
    Host,
    File(&'a str),
    Label,
    Other,
}

/// Returns true if the value of a variable may be nothing but a host.
pub(crate) fn is_host_variable(name: &str) -> bool {
    let words =
        ["HOST", "SERVER", "ADDR", "NODE", "BROKER", "ENDPOINT", "URL", "URI", "BIND", "LISTEN"];
    words.iter().any(|word| name.to_ascii_uppercase().contains(word))
}

fn scan_files(disk: &dyn Disk, path: &str, read: &mut impl FnMut(&str, Origin<'_>)) {
    // Files of the host name no services.
    if ["/proc", "/sys", "/dev", "/run", "/var/run"].iter().any(|start| path.starts_with(start)) {
        return;
    }
    match disk.look(Path::new(path)) {
        Found::File(content) => read(&String::from_utf8_lossy(&content), Origin::File(path)),
        Found::Folder(files) => {
            for (name, content) in &files {
                read(&String::from_utf8_lossy(content), Origin::File(&format!("{path}/{name}")));
            }
        }
        Found::LargeFile | Found::LargeFolder | Found::Special | Found::Missing => {}
    }
}

/// Every name a service may be called by.
pub(crate) fn names_of(units: &Units, unit: &Unit) -> Vec<String> {
    let service = &unit.service;
    let mut names = vec![unit.key.clone()];
    names.extend(service.container_name.clone());
    names.extend(service.hostname.clone());
    names.extend(service.networks.values().flat_map(|network| network.aliases.iter().cloned()));
    names.extend(units.linked_as(&unit.key).iter().cloned());
    names
}

/// Collects the names of services in a text, with the ports that follow them.
fn scan_text(
    (text, origin): (&str, Origin<'_>),
    own: &str,
    owners: &HashMap<String, &str>,
    calls: &mut ServiceRefs,
) {
    let is_part = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.');
    let (mut rest, mut previous) = (text, "");
    while let Some(start) = rest.find(is_part) {
        let word = &rest[start..];
        let end = word.find(|c| !is_part(c)).unwrap_or(word.len());
        let (word, after) = word.split_at(end);
        rest = after;
        let before = std::mem::replace(&mut previous, word);
        let Some(owner) = owners.get(word) else { continue };
        let call = calls.entry((*owner).to_owned()).or_default();
        let digits = after
            .strip_prefix(':')
            .and_then(|port| port.split(|c: char| !c.is_ascii_digit()).next());
        let port = digits.and_then(|digits| digits.parse::<u16>().ok()).filter(|port| *port > 0);
        if let Origin::File(path) = origin {
            call.files.insert((own.to_owned(), path.to_owned(), word.to_owned()));
        }
        if *owner == own {
            // A service is often named after its program, user or database.
            let follows_option =
                before == "-h" || (before.starts_with('-') && is_host_variable(before));
            let is_host =
                port.is_some() || follows_option || (origin == Origin::Host && text == word);
            call.is_used_by_itself |= is_host && origin != Origin::Label;
            continue;
        }
        call.names.insert(word.to_owned());
        call.ports.extend(port);
        call.callers.insert(own.to_owned());
        call.callers_with_port.extend(port.map(|_| own.to_owned()));
    }
}
