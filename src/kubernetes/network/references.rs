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
}

/// The calls of each service, by its key.
pub(crate) type ServiceRefs = BTreeMap<String, ServiceRef>;

/// Searches the values of all services, and the files that they mount.
pub(crate) fn find(project: &Project, units: &Units, disk: &dyn Disk) -> ServiceRefs {
    let mut owners: HashMap<String, &str> = HashMap::new();
    for unit in units.iter() {
        for name in names_of(units, unit) {
            owners.entry(name).or_insert(&unit.key);
        }
    }
    let mut calls = ServiceRefs::new();
    for unit in units.iter() {
        for key in unit.service.depends_on.keys() {
            calls.entry(key.clone()).or_default().names.insert(key.clone());
        }
        for text in &unit.service.links {
            let (key, alias) = text.split_once(':').unwrap_or((text, text));
            calls.entry(key.to_owned()).or_default().names.insert(alias.to_owned());
        }
        let mut read = |text: &str| scan_text(text, &unit.key, &owners, &mut calls);
        let service = &unit.service;
        service.environment.values().flatten().for_each(|text| read(text));
        let args = service.command.iter().chain(&service.entrypoint).flatten();
        args.for_each(|text| read(text));
        service.labels.values().for_each(|text| read(text));
        for file in service.configs.iter().filter_map(|config| project.configs.get(&config.source))
        {
            file.content.iter().for_each(|text| read(text));
            if let Some(path) = &file.file {
                scan_files(disk, path, &mut read);
            }
        }
        let binds = service.volumes.iter().filter(|mount| mount.kind == MountType::Bind);
        for path in binds.filter_map(|mount| mount.source.as_deref()) {
            scan_files(disk, path, &mut read);
        }
    }
    calls
}

fn scan_files(disk: &dyn Disk, path: &str, read: &mut impl FnMut(&str)) {
    // Files of the host name no services.
    if ["/proc", "/sys", "/dev", "/run", "/var/run"].iter().any(|start| path.starts_with(start)) {
        return;
    }
    match disk.look(Path::new(path)) {
        Found::File(content) => read(&String::from_utf8_lossy(&content)),
        Found::Folder(files) => {
            files.iter().for_each(|(_, content)| read(&String::from_utf8_lossy(content)));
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

/// Collects the names of other services in a text, with the ports that follow them.
fn scan_text(text: &str, own: &str, owners: &HashMap<String, &str>, calls: &mut ServiceRefs) {
    let is_part = |c: char| c.is_alphanumeric() || matches!(c, '_' | '-' | '.');
    let mut rest = text;
    while let Some(start) = rest.find(is_part) {
        let word = &rest[start..];
        let end = word.find(|c| !is_part(c)).unwrap_or(word.len());
        let (word, after) = word.split_at(end);
        rest = after;
        let Some(owner) = owners.get(word).filter(|owner| **owner != own) else { continue };
        let call = calls.entry((*owner).to_owned()).or_default();
        call.names.insert(word.to_owned());
        if let Some(port) = after.strip_prefix(':') {
            let end = port.find(|c: char| !c.is_ascii_digit()).unwrap_or(port.len());
            call.ports.extend(port[..end].parse::<u16>().ok().filter(|port| *port > 0));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_found_with_their_ports() {
        let owners: HashMap<String, &str> =
            [("db".to_owned(), "db"), ("my-web".to_owned(), "web")].into();
        let mut calls = ServiceRefs::new();
        scan_text("postgres://u:p@db:5432/db_1?x=my-web", "app", &owners, &mut calls);
        scan_text("http://my-web:80,db:1", "web", &owners, &mut calls);
        assert_eq!(calls["db"].ports, BTreeSet::from([1, 5432]));
        assert_eq!(calls["web"].ports, BTreeSet::new());
        assert_eq!(calls["web"].names, BTreeSet::from(["my-web".to_owned()]));
    }
}
