//! Refuses projects that are too large for a cluster. What a short file can multiply is measured before the translation
//! copies it; the revision is then checked as the agent will check it.

use std::collections::{BTreeMap, BTreeSet};

use super::files::content_of;
use super::service::{as_service, steps_of};
use super::verdict::{Note, Verdict};
use crate::files::contents::read_for;
use crate::files::project_files::ProjectFiles;
use muster_compose::project::{Project, Service};
use muster_model::limits::{
    self, COLLECTIONS_MAX, Footprint, Limit, LimitExceeded, MOUNTS_MAX, SCHEDULES_MAX,
    TEMPLATES_MAX, VOLUMES_FROM_MAX,
};
use muster_model::{Revision, labels_size, template_cost};

/// Calls `visit` with the containers of each service and job, the main one first.
fn each_service(
    project: &Project,
    mut visit: impl FnMut(&[&Service]) -> Result<(), Limit>,
) -> Result<(), Note> {
    let mut one = |path: String, service: &Service| {
        let steps: Vec<Service> = steps_of(service).collect();
        let containers: Vec<&Service> = std::iter::once(service).chain(&steps).collect();
        visit(&containers).map_err(|limit| refusal(path, limit))
    };
    for (key, service) in &project.services {
        one(format!("services.{key}"), service)?;
    }
    let mut jobs = project.jobs.iter().filter_map(|(key, job)| Some((key, as_service(job)?)));
    jobs.try_for_each(|(key, job)| one(format!("jobs.{key}"), &job))
}

/// Checks the number of schedules and mounts, and the cost of templates, without evaluating them.
pub(super) fn check_counts(project: &Project) -> Result<(), Note> {
    let schedules = project.jobs.values().filter_map(|job| job["triggers"]["schedule"].as_array());
    let n_schedules = schedules.map(|all| all.len() as u64).sum();
    let checked = Limit::Schedules.check(n_schedules, SCHEDULES_MAX);
    checked.map_err(|limit| refusal("jobs".to_owned(), limit))?;
    let (mut total, mut templates) = (0, 0_u64);
    each_service(project, |containers| {
        let labels = containers[0].deploy.as_ref().map_or(0, |it| labels_size(&it.labels));
        for container in containers {
            let texts = container.environment.values().flatten().chain(&container.hostname);
            templates =
                texts.map(|text| template_cost(text, labels)).fold(templates, u64::saturating_add);
            Limit::Templates.check(templates, TEMPLATES_MAX)?;
            let n_mounts = n_mounts(project, container)?;
            Limit::Mounts.check(n_mounts, MOUNTS_MAX)?;
            // Init containers also get the mounts of the main container.
            total += n_mounts.max(containers[0].volumes.len() as u64);
            // Each mount is at least two mappings in the revision.
            Limit::Values.check(2 * total, COLLECTIONS_MAX)?;
        }
        Ok(())
    })
}

fn n_mounts(project: &Project, service: &Service) -> Result<u64, Limit> {
    let (mut n_mounts, mut seen, mut waiting) = (0, BTreeSet::new(), vec![service]);
    while let Some(service) = waiting.pop() {
        n_mounts += service.volumes.len() as u64;
        let names = service.volumes_from.iter().filter_map(|text| text.split(':').next());
        let new = names.filter(|name| seen.insert(*name));
        waiting.extend(new.filter_map(|name| project.services.get(name)));
        if seen.len() > VOLUMES_FROM_MAX {
            return Err(Limit::VolumesFrom);
        }
    }
    Ok(n_mounts)
}

/// Checks the files and port ranges that each container gets a copy of. Reads each file once.
pub(super) fn check_copies(project: &Project, files: &mut ProjectFiles) -> Result<(), Note> {
    let mut total = Footprint::default();
    let mut sizes: BTreeMap<(&str, String), u64> = BTreeMap::new();
    each_service(project, |containers| {
        let mut inherited = BTreeMap::new();
        for (index, container) in containers.iter().enumerate() {
            let mut mounted = inherited.clone();
            for mount in project.mounts_of(container) {
                mounted.insert(mount.target.clone(), files.size_of(&mount).unwrap_or_default());
            }
            for (n_files, bytes) in mounted.values() {
                total.collections += n_files;
                total.bytes += bytes;
            }
            if index == 0 {
                inherited = mounted;
            }
            for (kind, name) in named_files(container) {
                let size = sizes.entry((kind, name.to_owned()));
                total.bytes += *size.or_insert_with(|| size_of(project, kind, name));
                total.check()?;
            }
            total.values += container.expose.iter().map(|text| n_ports(text)).sum::<u64>();
            total.check()?;
        }
        Ok(())
    })
}

/// Returns the configs, secrets and seccomp profiles of a container.
pub(super) fn named_files(container: &Service) -> impl Iterator<Item = (&'static str, &str)> {
    let configs = container.configs.iter().map(|reference| ("configs", reference.source.as_str()));
    let secrets = container.secrets.iter().map(|reference| ("secrets", reference.source.as_str()));
    let options = container.security_opt.iter().filter_map(|text| text.split_once(['=', ':']));
    let profiles = options.filter(|(key, _)| *key == "seccomp").map(|(_, file)| ("seccomp", file));
    configs.chain(secrets).chain(profiles)
}

/// Returns the size of a file in the revision, or 0 if it cannot be read. The translation reports that.
fn size_of(project: &Project, kind: &str, name: &str) -> u64 {
    let object = match kind {
        "configs" => project.configs.get(name),
        "secrets" => project.secrets.get(name),
        _ => {
            return read_for(project, &project.working_dir.join(name))
                .map_or(0, |c| c.len() as u64);
        }
    };
    let content =
        object.and_then(|object| content_of(project, object, |at| read_for(project, at)).ok());
    content.map_or(0, |content| content.len().div_ceil(3) as u64 * 4)
}

/// Returns the number of ports in a range such as `8000-8010/udp`.
fn n_ports(text: &str) -> u64 {
    let range = text.split('/').next().and_then(|ports| ports.split_once('-'));
    let range = range.and_then(|(first, last)| first.parse::<u16>().ok().zip(last.parse().ok()));
    range.map_or(1, |(first, last)| (first..=last).len() as u64)
}

/// Checks a translated project. The number of hosts is not known here.
pub(super) fn check_revision(revision: &Revision) -> Result<(), Note> {
    limits::check(revision, 1).map_err(|LimitExceeded { limit, service }| {
        let path = match service {
            Some(name) if revision.jobs.contains_key(&name) => format!("jobs.{name}"),
            Some(name) if limit == Limit::Replicas => format!("services.{name}.deploy.replicas"),
            Some(name) => format!("services.{name}"),
            None => "services".to_owned(),
        };
        refusal(path, limit)
    })
}

fn refusal(path: String, limit: Limit) -> Note {
    let (reason, remedy) = (limit.to_string(), Some(limit.hint().to_owned()));
    Note { path, verdict: Verdict::Refused, reason, remedy }
}
