//! Converts the core's decisions into requests to the engine. Pure; also used by the simulator.

use muster_dns::ResolvConf;

use muster_docker::{CreateContainer, CreateNetwork, CreateVolume, ImageInfo, Labelled};
use muster_logic::host::operation::RunReplica;
use muster_logic::network::names::SEARCH_DOMAIN;
use muster_logic::volumes::moves;
use muster_model::addresses::bridge_name;
use muster_model::{
    ANONYMOUS_PREFIX, ContainerSpec, Mount, MountSource, NetworkBlock, NetworkSpec, ReplicaId,
    VolumeSpec, clean_path, sha256_hex,
};

/// Returns the networks that a replica needs on its host.
pub fn networks(run: &RunReplica) -> Vec<CreateNetwork> {
    let app = run.replica.app.as_str();
    let one = |(spec, block): &(NetworkSpec, NetworkBlock)| CreateNetwork {
        app: app.to_owned(),
        key: block.network.to_string(),
        spec: spec.clone(),
        subnet: block.subnet,
        bridge: bridge_name(app, block.network.as_str()),
        beside: false,
    };
    run.networks.iter().map(one).collect()
}

/// Returns the volumes that a replica needs, except for external volumes, which muster does not create.
pub fn volumes(run: &RunReplica) -> Vec<CreateVolume> {
    let ours = run.volumes.iter().filter(|(_, spec)| !spec.external);
    let one = |(key, spec): (&String, &VolumeSpec)| CreateVolume {
        app: run.replica.app.to_string(),
        key: key.clone(),
        spec: spec.clone(),
    };
    ours.map(one).collect()
}

/// If `ndots` is set, in the Compose file or in the `/etc/resolv.conf` that Docker copies from its host, Docker's
/// resolver handles names without a dot itself and relies on the client's search domains. So our domain has to be among
/// them.
pub fn add_search_domain(container: &mut CreateContainer, host: &ResolvConf) {
    if container.networks.is_empty() || container.joins.is_some() {
        return;
    }
    search_names(&mut container.spec, host);
}

fn search_names(spec: &mut ContainerSpec, host: &ResolvConf) {
    // Docker adds this option by default, and then forwards such names.
    spec.dns_opt.retain(|option| option != "ndots:0");
    let options = if spec.dns_opt.is_empty() { &host.options } else { &spec.dns_opt };
    if !options.iter().any(|option| option.starts_with("ndots:")) {
        return;
    }
    if spec.dns_search.is_empty() {
        spec.dns_search.clone_from(&host.search);
    }
    // A single dot means no search domain.
    spec.dns_search.retain(|domain| domain != ".");
    spec.dns_search.push(SEARCH_DOMAIN.to_owned());
}

/// Replaces the anonymous volumes of a container, including those that its image declares, with named volumes. The
/// container's successor on this host gets the same names, and so the data. Returns the named volumes.
pub fn keep_anonymous(container: &mut CreateContainer, image: &ImageInfo) -> Vec<CreateVolume> {
    let CreateContainer { replica, spec, volumes, .. } = container;
    spec.mounts.extend(declared_mounts(&spec.mounts, &image.volumes));
    let mut created = Vec::new();
    for mount in spec.mounts.iter_mut().filter(|mount| mount.source == MountSource::Anonymous) {
        let ReplicaId { app, service, index } = &*replica;
        let key = format!("{ANONYMOUS_PREFIX}{service}/{index}:{}", mount.target);
        let name = anonymous_name(replica, &mount.target);
        mount.source = MountSource::Volume { name: key.clone(), nocopy: false, subpath: None };
        volumes.insert(key.clone(), name.clone());
        let spec = VolumeSpec { name, ..VolumeSpec::default() };
        created.push(CreateVolume { app: app.to_string(), key, spec });
    }
    created
}

/// Returns the names that [`keep_anonymous`] gives to the volumes of a container with these mounts, whose image declares
/// volumes at the paths `declared`.
pub fn anonymous_names<'a>(
    replica: &ReplicaId,
    mounts: &[Mount],
    declared: impl IntoIterator<Item = &'a String>,
) -> Vec<String> {
    let declared = declared_mounts(mounts, declared);
    let all = mounts.iter().chain(&declared).filter(|mount| mount.source == MountSource::Anonymous);
    all.map(|mount| anonymous_name(replica, &mount.target)).collect()
}

/// Returns the volumes of an image that no mount replaces.
fn declared_mounts<'a>(
    mounts: &[Mount],
    declared: impl IntoIterator<Item = &'a String>,
) -> Vec<Mount> {
    let is_mounted = |target: &String| {
        mounts.iter().any(|mount| clean_path(&mount.target) == clean_path(target))
    };
    let free = declared.into_iter().filter(|target| !is_mounted(target)).cloned();
    free.map(|target| Mount { target, read_only: false, source: MountSource::Anonymous }).collect()
}

/// Returns the name that [`keep_anonymous`] gives to the volume at a path.
pub fn anonymous_name(ReplicaId { app, service, index }: &ReplicaId, target: &str) -> String {
    format!("{app}_{service}-{index}_{}", &sha256_hex(target.as_bytes())[..12])
}

/// Returns the path in the container of a volume made by [`keep_anonymous`].
pub fn own_path(volume: &CreateVolume) -> Option<&str> {
    let (_, rest) = volume.key.strip_prefix(ANONYMOUS_PREFIX)?.split_once('/')?;
    rest.split_once(':').map(|(_, path)| path)
}

/// Returns the replica of a volume made by [`keep_anonymous`]. `None` for volumes of the Compose file.
pub fn owner(volume: &Labelled) -> Option<ReplicaId> {
    // The copy of a move has the labels of its original.
    if moves::destination(&volume.name).is_some() {
        return None;
    }
    let (service, rest) = volume.key.strip_prefix(ANONYMOUS_PREFIX)?.split_once('/')?;
    let index = rest.split_once(':')?.0.parse().ok()?;
    Some(ReplicaId { app: volume.app.as_str().into(), service: service.into(), index })
}

/// Returns the container to create.
pub fn container(run: &RunReplica, cluster: &str) -> CreateContainer {
    CreateContainer {
        name: run.name.clone(),
        usual_name: run.usual_name.clone(),
        replica: run.replica.clone(),
        generation: run.generation,
        revision: run.revision.to_string(),
        spec_hash: run.spec_hash.clone(),
        cluster: cluster.to_owned(),
        spec: run.container.clone(),
        volumes: run.volumes.iter().map(|(key, spec)| (key.clone(), spec.name.clone())).collect(),
        networks: run.networks.iter().map(|(spec, _)| spec.name.clone()).collect(),
        joins: run.joins.clone(),
        resolver: Some(run.resolver),
        devices: run.devices.clone(),
        step: run.step,
        service_names: run.service_names.clone(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_docker::fake;

    /// Checks the search domains for given options and search domains of the Compose file, and for the host's file.
    #[track_caller]
    fn check(options: &[&str], search: &[&str], host: &str, expected: &[&str]) {
        let texts = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect();
        let (dns_opt, dns_search) = (texts(options), texts(search));
        let mut spec = ContainerSpec { dns_opt, dns_search, ..ContainerSpec::default() };
        search_names(&mut spec, &ResolvConf::parse(host));
        assert_eq!(spec.dns_search, expected, "{options:?} {search:?} {host}");
    }

    #[test]
    fn search_domain_is_added_when_ndots_is_set() {
        check(&[], &[], "", &[]);
        check(&[], &["a.b"], "search corp.example\noptions edns0", &["a.b"]);
        check(&["ndots:0"], &[], "search corp.example", &[]);
        check(&["ndots:1"], &[], "", &[SEARCH_DOMAIN]);
        check(&["ndots:1"], &[], "search corp.example", &["corp.example", SEARCH_DOMAIN]);
        check(&["rotate", "ndots:5"], &["a.b"], "search c.d", &["a.b", SEARCH_DOMAIN]);
        check(&["ndots:1"], &["."], "search corp.example", &[SEARCH_DOMAIN]);
        // Docker uses the host's options if the Compose file has none.
        check(&[], &[], "search c.d\noptions ndots:2", &["c.d", SEARCH_DOMAIN]);
        check(&["edns0"], &[], "options ndots:2", &[]);
    }

    #[test]
    fn successor_mounts_the_same_volumes() {
        let mount =
            |target: &str, source| Mount { target: target.to_owned(), read_only: false, source };
        let data = MountSource::Volume { name: "data".to_owned(), nocopy: false, subpath: None };
        let mounts = vec![mount("/data/", data), mount("/cache", MountSource::Anonymous)];
        let replica = ReplicaId { app: "shop".into(), service: "db".into(), index: 2 };
        let mut container = CreateContainer {
            replica: replica.clone(),
            spec: ContainerSpec { mounts, ..ContainerSpec::default() },
            ..fake::web()
        };
        let volumes = ["/data", "/logs"].map(str::to_owned).into();
        let image = ImageInfo { id: String::new(), platform: String::new(), volumes };
        let names = anonymous_names(&replica, &container.spec.mounts, &image.volumes);
        let created = keep_anonymous(&mut container, &image);
        assert!(created.iter().map(|volume| &volume.spec.name).eq(&names));
        let found = created.iter().map(|volume| (volume.key.as_str(), volume.spec.name.as_str()));
        let expected = [
            ("anonymous:db/2:/cache", "shop_db-2_4f7cfe6fcd42"),
            ("anonymous:db/2:/logs", "shop_db-2_c06682b718ac"),
        ];
        assert_eq!(found.collect::<Vec<_>>(), expected);
        assert_eq!(container.volumes.len(), 2, "the named volume stays as it is");
        assert!(created.iter().filter_map(own_path).eq(["/cache", "/logs"]));
        for CreateVolume { app, key, spec } in created {
            let name = spec.name;
            assert_eq!(owner(&Labelled { name, app, key }).as_ref(), Some(&replica));
        }
    }
}
