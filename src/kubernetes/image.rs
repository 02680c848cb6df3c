//! Facts about the image of a service, from its name, its Dockerfile and the way in which the service uses it.

use std::path::Path;

use crate::disk::{Disk, Found};
use muster_compose::dockerfile_instructions;
use muster_compose::project::{Build, Healthcheck, Service, parse_duration};

/// Official images that are always based on a distribution.
const OFFICIAL_IMAGES_WITH_SHELL: &str = "adminer alpine amazonlinux bash busybox caddy cassandra couchdb debian docker drupal \
    eclipse-mosquitto eclipse-temurin elasticsearch fedora ghost golang haproxy httpd influxdb joomla kibana kong \
    mariadb matomo mediawiki memcached mongo mysql neo4j nextcloud nginx node odoo openjdk php phpmyadmin postgres \
    python rabbitmq redis redmine registry ruby rust solr sonarqube telegraf tomcat ubuntu varnish wordpress zookeeper";
/// Publishers for whose images the same holds.
const PUBLISHERS_WITH_SHELL: &str =
    "clickhouse linuxserver nginxinc pgvector postgis timescale valkey";
/// Words in tags that name a distribution.
const DISTRIBUTION_TAGS: &str = "alpine bookworm bullseye jammy noble trixie ubuntu";
/// Proxies that resolve the names of their backends only when they start.
const CACHING_PROXIES: &str = "haproxy httpd nginx nginx-unprivileged openresty varnish";

/// The `VOLUME` with the data of official database images.
const DATA_VOLUMES: [(&str, &str); 6] = [
    ("couchdb", "/opt/couchdb/data"),
    ("mariadb", "/var/lib/mysql"),
    ("mongo", "/data/db"),
    ("mysql", "/var/lib/mysql"),
    ("rabbitmq", "/var/lib/rabbitmq"),
    ("redis", "/data"),
];

/// Anything that is false or absent here is merely unknown.
#[derive(Debug, Clone, Default)]
pub(crate) struct ImageFacts {
    pub(crate) has_shell: bool,
    /// Whether it has a shell and `getent` or `nslookup`.
    pub(crate) can_resolve: bool,
    pub(crate) caches_addresses: bool,
    /// The `HEALTHCHECK` of its Dockerfile.
    pub(crate) check: Option<Healthcheck>,
    /// The paths that it declares with `VOLUME`.
    pub(crate) volumes: Vec<String>,
}

impl ImageFacts {
    pub(crate) fn of(service: &Service, build: Option<&Build>, disk: &dyn Disk) -> Self {
        let mut facts = match build {
            Some(build) => Self::of_build(build, disk).unwrap_or_default(),
            None => Self::of_name(service.image.as_deref().unwrap_or_default()),
        };
        let test = service
            .healthcheck
            .as_ref()
            .and_then(|check| check.test.as_deref())
            .unwrap_or_default();
        let commands = service.entrypoint.iter().chain(&service.command);
        let mut programs = commands.filter_map(|args| args.first()).chain(test.iter().take(2));
        facts.has_shell |= programs.any(|program| {
            matches!(program.trim_start_matches("/bin/"), "CMD-SHELL" | "sh" | "bash" | "ash")
        });
        facts
    }

    fn of_name(image: &str) -> Self {
        let is_in = |list: &str, word: &str| list.split(' ').any(|known| known == word);
        let image = image.split('@').next().unwrap_or(image);
        let (folder, last) = image.rsplit_once('/').unwrap_or(("", image));
        let (name, tag) = last.split_once(':').unwrap_or((last, ""));
        let publisher = folder.rsplit('/').next().unwrap_or(folder);
        // Hardened images have the tags of a distribution, but none of its programs.
        let is_minimal = ["distroless", "chiseled", "dhi"].iter().any(|word| image.contains(word));
        let is_official = matches!(publisher, "" | "library" | "docker.io");
        let can_resolve = !is_minimal
            && ((is_official && is_in(OFFICIAL_IMAGES_WITH_SHELL, name))
                || is_in(PUBLISHERS_WITH_SHELL, publisher)
                || tag
                    .split(|c: char| !c.is_ascii_alphabetic())
                    .any(|word| is_in(DISTRIBUTION_TAGS, word)));
        Self {
            has_shell: can_resolve,
            can_resolve,
            caches_addresses: is_in(CACHING_PROXIES, name),
            check: None,
            volumes: data_volume(name, tag)
                .filter(|_| is_official)
                .map(str::to_owned)
                .into_iter()
                .collect(),
        }
    }

    fn of_build(build: &Build, disk: &dyn Disk) -> Option<Self> {
        let text = build.dockerfile_inline.clone().or_else(|| {
            let path = Path::new(build.context.as_deref()?)
                .join(build.dockerfile.as_deref().unwrap_or("Dockerfile"));
            let Found::File(content) = disk.look(&path) else { return None };
            Some(String::from_utf8_lossy(&content).into_owned())
        })?;
        let mut stages: Vec<(String, Self)> = Vec::new();
        let find = |stages: &[(String, Self)], name: &str| {
            stages
                .iter()
                .rfind(|(stage, _)| stage.eq_ignore_ascii_case(name))
                .map(|(_, facts)| facts.clone())
        };
        for (keyword, rest) in dockerfile_instructions(&text) {
            match (keyword.as_str(), stages.last_mut()) {
                ("FROM", _) => {
                    let mut words =
                        rest.split_whitespace().skip_while(|word| word.starts_with("--"));
                    let base = words.next()?;
                    let facts = find(&stages, base).unwrap_or_else(|| Self::of_name(base));
                    stages.push((words.nth(1).unwrap_or_default().to_owned(), facts));
                }
                ("RUN", Some((_, facts))) => facts.has_shell |= !rest.starts_with(['[', '-']),
                ("VOLUME", Some((_, facts))) => {
                    let words = |_| rest.split_whitespace().map(str::to_owned).collect();
                    let paths: Vec<String> = serde_json::from_str(&rest).unwrap_or_else(words);
                    facts.volumes.extend(
                        paths
                            .iter()
                            .filter(|path| !path.contains('$'))
                            .filter_map(|path| crate::names::path(path)),
                    );
                }
                ("HEALTHCHECK", Some((_, facts))) => facts.check = parse_check(&rest),
                _ => {}
            }
        }
        match &build.target {
            Some(target) => find(&stages, target),
            None => stages.pop().map(|(_, facts)| facts),
        }
    }
}

fn data_volume(name: &str, tag: &str) -> Option<&'static str> {
    if name == "postgres" {
        let major = tag.split(['.', '-']).next().and_then(|major| major.parse::<u32>().ok());
        return Some(if major.is_some_and(|major| major < 18) {
            "/var/lib/postgresql/data"
        } else {
            "/var/lib/postgresql"
        });
    }
    DATA_VOLUMES.iter().find(|(known, _)| *known == name).map(|(_, path)| *path)
}

/// Completes the check of a service with that of its image. Returns `None` if no test is run.
pub(crate) fn merge_checks(mut check: Healthcheck, image: Healthcheck) -> Option<Healthcheck> {
    check.test = check.test.filter(|test| !test.is_empty()).or(image.test);
    check.interval = check.interval.or(image.interval);
    check.timeout = check.timeout.or(image.timeout);
    check.retries = check.retries.or(image.retries);
    check.start_period = check.start_period.or(image.start_period);
    check.start_interval = check.start_interval.or(image.start_interval);
    let has_test = matches!(check.test.as_deref(), Some([kind, _, ..]) if kind.starts_with("CMD"));
    (has_test && !check.disable).then_some(check)
}

/// Parses the arguments of `HEALTHCHECK`. Returns `None` for `NONE`.
fn parse_check(mut text: &str) -> Option<Healthcheck> {
    let mut check = Healthcheck::default();
    loop {
        let (word, rest) = text.split_once(char::is_whitespace)?;
        text = rest.trim_start();
        match word.split_once('=') {
            Some(("--interval", value)) => check.interval = parse_duration(value),
            Some(("--timeout", value)) => check.timeout = parse_duration(value),
            Some(("--start-period", value)) => check.start_period = parse_duration(value),
            Some(("--start-interval", value)) => check.start_interval = parse_duration(value),
            Some(("--retries", value)) => check.retries = value.parse().ok(),
            Some(_) => {}
            None => break,
        }
    }
    check.test = Some(match serde_json::from_str::<Vec<String>>(text) {
        Ok(args) => std::iter::once("CMD".to_owned()).chain(args).collect(),
        Err(_) => vec!["CMD-SHELL".to_owned(), text.to_owned()],
    });
    Some(check)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_images_count_as_having_a_shell() {
        for image in [
            "postgres",
            "docker.io/library/redis:7",
            "lscr.io/linuxserver/sonarr",
            "a/b:1-alpine3.20",
        ] {
            assert!(ImageFacts::of_name(image).has_shell, "{image}");
        }
        for image in [
            "",
            "nats",
            "cgr.dev/chainguard/nginx",
            "dhi.io/node:22-alpine3.22",
            "a/aspnet:8-jammy-chiseled",
        ] {
            assert!(!ImageFacts::of_name(image).has_shell, "{image}");
        }
    }

    #[test]
    fn stage_inherits_from_its_base_only() {
        let text = "from a/b AS base\r\nRUN <<END\nfrom os import x\nEND\nHEALTHCHECK --retries=9 \\\n# slow\n  CMD [\"/check\"]\nFROM base AS dev\nFROM scratch\n";
        let facts = |target: Option<&str>| {
            let build = Build {
                dockerfile_inline: Some(text.to_owned()),
                target: target.map(str::to_owned),
                ..Build::default()
            };
            let facts = ImageFacts::of_build(&build, &crate::RealDisk).unwrap();
            (
                facts.has_shell,
                facts.check.map(|check| (check.retries, check.test.unwrap().join(" "))),
            )
        };
        assert_eq!(facts(Some("dev")), (true, Some((Some(9), "CMD /check".to_owned()))));
        assert_eq!(facts(None), (false, None));
    }
}
