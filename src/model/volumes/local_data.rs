//! Determines which mounts tie a service or one of its replicas to a host: volumes and paths whose data exists on a
//! single host. The planner decides where they are.

use std::borrow::Cow;
use std::collections::BTreeSet;

use crate::{
    Deployment, HostFacts, HostId, MountSource, Placement, Replicas, Revision, TemplateValues,
    VolumeSpec, clean_path, is_of_any_host, is_path_name, is_system_path, is_within,
};

/// Network file systems. A volume of the `local` driver is remote if its `type` is one of these, and one of another
/// driver if the driver's name contains one as a word (`vieux/sshfs`, `trajano/glusterfs-volume-plugin`).
const NETWORK_FILE_SYSTEMS: [&str; 24] = [
    "afs",
    "beegfs",
    "ceph",
    "cephfs",
    "cifs",
    "cvmfs",
    "davfs",
    "efs",
    "gluster",
    "glusterfs",
    "gpfs",
    "juicefs",
    "lustre",
    "moosefs",
    "nfs",
    "nfs3",
    "nfs4",
    "rclone",
    "s3fs",
    "seaweedfs",
    "smb",
    "smb3",
    "smbfs",
    "sshfs",
];

/// Which containers can access a volume's data.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reach {
    /// Those on the same host.
    Host,
    /// Those on any host: the data is on a file server.
    Everywhere,
    /// Those on one host, as long as one of them is running (`tmpfs`).
    Memory,
}

impl VolumeSpec {
    /// Determines this from the driver and its options.
    pub fn reach(&self) -> Reach {
        let is_remote = |word: &str| NETWORK_FILE_SYSTEMS.contains(&word);
        match self.driver.as_deref().unwrap_or("local") {
            "local" => match self.option("type").as_str() {
                "tmpfs" | "ramfs" => Reach::Memory,
                kind if is_remote(kind) && !self.is_served_locally() => Reach::Everywhere,
                _ => Reach::Host,
            },
            driver => {
                let driver = driver.to_ascii_lowercase();
                let mut words = driver.split(|c: char| !c.is_ascii_alphanumeric());
                if words.any(is_remote) { Reach::Everywhere } else { Reach::Host }
            }
        }
    }

    /// Returns the host path to which the volume is bound (`o: bind`), if any.
    pub fn bound_path(&self) -> Option<String> {
        let is_local = self.driver.as_deref().is_none_or(|driver| driver == "local");
        let options = self.option("o");
        let binds = options.split(',').any(|word| matches!(word.trim(), "bind" | "rbind"));
        let device = self.driver_opts.get("device").filter(|path| path.starts_with('/'));
        device.filter(|_| is_local && binds).map(|path| clean_path(path))
    }

    /// Returns true if the file server is the host itself, so that each host has different data.
    fn is_served_locally(&self) -> bool {
        let options = self.option("o");
        let server = options.split(',').find_map(|word| word.trim().strip_prefix("addr="));
        let device = self.option("device");
        let named = device.strip_prefix("//").and_then(|rest| rest.split('/').next());
        let named = named.or_else(|| device.split_once(":/").map(|(server, _)| server));
        let server = server.or(named).unwrap_or_default();
        server == "localhost" || server.starts_with("127.") || matches!(server, "::1" | "[::1]")
    }

    fn option(&self, name: &str) -> String {
        self.driver_opts.get(name).map(|text| text.trim().to_ascii_lowercase()).unwrap_or_default()
    }
}

/// Where data is initially created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataOrigin {
    /// By muster, on any host that the planner selects.
    Anywhere,
    /// By somebody else before: a path or an external volume.
    Before,
    /// Like [`DataOrigin::Anywhere`], but lost whenever no running container mounts it.
    InMemory,
}

/// Data that only containers on one host can mount.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct LocalData {
    /// Docker name of the volume, or the path.
    pub name: String,
    /// The host path, if a user has chosen one.
    pub path: Option<String>,
    /// Where it is initially created.
    pub begins: DataOrigin,
}

impl LocalData {
    fn named(name: &str) -> Self {
        let path = is_path_name(name).then(|| name.to_owned());
        let begins = if path.is_some() { DataOrigin::Before } else { DataOrigin::Anywhere };
        Self { name: name.to_owned(), path, begins }
    }

    /// Returns true if both share data: they are the same, or one path contains the other.
    pub fn overlaps(&self, other: &Self) -> bool {
        let (Some(one), Some(other_path)) = (&self.path, &other.path) else {
            return self.name == other.name;
        };
        // A container that mounts the whole disk inspects the host, but shares no data with other containers.
        let is_in =
            |path: &str, folder: &str| path == folder || folder != "/" && is_within(path, folder);
        self.name == other.name || is_in(one, other_path) || is_in(other_path, one)
    }
}

impl Placement {
    fn is_shared(&self, path: Option<&str>) -> bool {
        path.is_some_and(|path| self.shared.contains_key(path))
    }
}

impl Revision {
    /// Returns the data that ties all replicas of a deployment to a host. Excludes private memory, file servers, system
    /// paths, and anonymous volumes that are not linked. A managed folder stands for all paths in it.
    ///
    /// Whether a path is on a file server is only known after the data has been located.
    pub fn local_data(&self, deployment: &Deployment) -> BTreeSet<LocalData> {
        let Placement { linked, per_host, .. } = &deployment.placement;
        let mounted = self.mounted_data(deployment).into_iter().filter_map(|data| {
            let Some(path) = &data.path else { return Some(data) };
            match self.data.folder_of(path) {
                Some(folder) => Some(LocalData::named(folder)),
                None => (!per_host.contains(path)).then_some(data),
            }
        });
        mounted.chain(linked.iter().map(|name| LocalData::named(name))).collect()
    }

    /// Like [`Revision::local_data`], but only by its file: ignores [`Revision::data`] and linked data.
    pub fn mounted_data(&self, deployment: &Deployment) -> BTreeSet<LocalData> {
        if !self.has_replica_data(deployment) {
            return self.data_of(deployment, None);
        }
        // What two replicas have in common, all have.
        let [mut common, other] = [1, 2].map(|index| {
            self.data_of(deployment, deployment.template_values(&self.app, index, None).as_ref())
        });
        common.retain(|data| other.contains(data));
        common
    }

    /// Returns the data that ties a single replica to a host, because templates such as `{{.Task.Slot}}` give it a
    /// volume or path of its own. If the name also depends on the host, returns one that stands for all of them.
    pub fn replica_data(&self, deployment: &Deployment, index: u32) -> BTreeSet<LocalData> {
        if !self.has_replica_data(deployment) {
            return BTreeSet::new();
        }
        let common = self.mounted_data(deployment);
        let values = deployment.template_values(&self.app, index, None);
        let own = self.data_of(deployment, values.as_ref()).into_iter();
        let own = own.filter(|data| !common.contains(data)).map(|data| match data.path {
            // Unlike other paths, it need not be where `up` is run.
            Some(_) => LocalData { begins: DataOrigin::Anywhere, ..data },
            None => data,
        });
        own.collect()
    }

    /// Returns true if templates name volumes or paths of a deployment, also on file servers.
    pub fn has_replica_data(&self, deployment: &Deployment) -> bool {
        let is_template = |text: &String| text.contains("{{");
        deployment.container.templates.is_some()
            && deployment.mounts().any(|mount| match &mount.source {
                MountSource::Volume { name, .. } => self.volumes.get(name).is_some_and(|spec| {
                    is_template(&spec.name) || spec.driver_opts.values().any(is_template)
                }),
                MountSource::Bind { path, .. } => is_template(path),
                MountSource::Tmpfs { .. } | MountSource::Anonymous => false,
            })
    }

    /// Returns the local data that the replica with these values mounts.
    fn data_of(
        &self,
        deployment: &Deployment,
        values: Option<&TemplateValues>,
    ) -> BTreeSet<LocalData> {
        let one = |source: &MountSource| match source {
            MountSource::Volume { name, .. } => self.local_volume(name, values),
            MountSource::Bind { path, .. } => {
                let path = values.map_or(Cow::Borrowed(path.as_str()), |values| values.fill(path));
                let path =
                    Some(path).filter(|path| !is_system_path(path)).map(|p| clean_path(&p))?;
                Some(LocalData { name: path.clone(), path: Some(path), begins: DataOrigin::Before })
            }
            MountSource::Tmpfs { .. } | MountSource::Anonymous => None,
        };
        let all = deployment.mounts().filter_map(|mount| one(&mount.source));
        let all = all.filter(|data| !deployment.placement.is_shared(data.path.as_deref()));
        let all = all.map(|data| match values.filter(|_| is_of_any_host(&data.name)) {
            Some(values) => LocalData {
                name: format!("{}.{}:{}", values.service_name, values.task_slot, data.name),
                path: None,
                begins: DataOrigin::Anywhere,
            },
            None => data,
        });
        all.collect()
    }

    /// Returns the Docker names of a volume: one, or that of each replica if templates give it a volume of its own.
    /// Includes replicas up to `least` even if a service has fewer. See [`is_of_any_host`] for names without a host.
    pub fn volume_names(
        &self,
        key: &str,
        least: u32,
        host: Option<(&HostId, &HostFacts)>,
    ) -> BTreeSet<String> {
        let Some(spec) = self.volumes.get(key) else { return BTreeSet::new() };
        let mut names = BTreeSet::new();
        for (_, deployment) in self.all_deployments().filter(|(_, one)| one.volumes().contains(key))
        {
            if !self.has_replica_data(deployment) {
                names.insert(spec.name.clone());
                continue;
            }
            let count = match deployment.replicas {
                Replicas::Count(count) => count.max(least),
                // They have no numbers.
                Replicas::Global => 1,
            };
            let values =
                (1..=count).map(|index| deployment.template_values(&self.app, index, host));
            names.extend(values.flatten().map(|values| values.fill(&spec.name).into_owned()));
        }
        names
    }

    /// Returns true if a deployment mounts volumes of which each host has its own.
    pub fn has_local_volume(&self, deployment: &Deployment) -> bool {
        let specs = deployment.volumes().into_iter().map(|key| self.volumes.get(key));
        let mut reaches = specs.map(|spec| spec.map_or(Reach::Host, VolumeSpec::reach));
        reaches.any(|reach| reach == Reach::Host)
    }

    /// Returns true if a deployment can write to volumes on a file server.
    pub fn writes_remotely(&self, deployment: &Deployment) -> bool {
        let is_shared = |path: Option<String>| deployment.placement.is_shared(path.as_deref());
        deployment.mounts().filter(|mount| !mount.read_only).any(|mount| match &mount.source {
            MountSource::Volume { name, .. } => self.volumes.get(name).is_some_and(|spec| {
                spec.reach() == Reach::Everywhere || is_shared(spec.bound_path())
            }),
            MountSource::Bind { path, .. } => is_shared(Some(clean_path(path))),
            MountSource::Tmpfs { .. } | MountSource::Anonymous => false,
        })
    }

    fn local_volume(&self, key: &str, values: Option<&TemplateValues>) -> Option<LocalData> {
        let Some(spec) = self.volumes.get(key) else {
            return Some(LocalData {
                name: key.to_owned(),
                path: None,
                begins: DataOrigin::Anywhere,
            });
        };
        let spec = match values {
            Some(values) => Cow::Owned(values.fill_volume(spec)),
            None => Cow::Borrowed(spec),
        };
        let path = spec.bound_path();
        let begins = match spec.reach() {
            Reach::Everywhere => return None,
            Reach::Memory if !self.is_shared(key) => return None,
            Reach::Memory => DataOrigin::InMemory,
            Reach::Host if spec.external || path.is_some() => DataOrigin::Before,
            Reach::Host => DataOrigin::Anywhere,
        };
        Some(LocalData { name: spec.name.clone(), path, begins })
    }

    /// Returns true if services in different pods mount a volume. Global services have separate copies on each host.
    fn is_shared(&self, key: &str) -> bool {
        let all = self
            .all_deployments()
            .filter(|(_, deployment)| deployment.replicas != Replicas::Global);
        let users = all.filter(|(_, deployment)| deployment.volumes().contains(key));
        let pods = users.map(|(name, deployment)| deployment.joins.as_ref().unwrap_or(name));
        pods.collect::<BTreeSet<_>>().len() > 1
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::Templates;
    use crate::testing::{bind, deployment, revision, volume};

    fn spec(driver: Option<&str>, options: &[(&str, &str)]) -> VolumeSpec {
        let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
        VolumeSpec {
            name: "shop_data".to_owned(),
            driver: driver.map(str::to_owned),
            driver_opts: options.collect::<BTreeMap<_, _>>(),
            ..VolumeSpec::default()
        }
    }

    #[test]
    fn volume_reach_depends_on_its_backing_store() {
        let nas = [("o", "addr=10.0.0.5,rw,nfsvers=4"), ("device", ":/export/media")];
        let own = [("o", "addr=127.0.0.1,rw"), ("device", ":/export/media")];
        let with_type =
            |kind, more: &[(&'static str, &'static str)]| [&[("type", kind)], more].concat();
        for (driver, options, expected) in [
            (None, vec![], Reach::Host),
            (Some("local"), with_type("nfs", &nas), Reach::Everywhere),
            (None, with_type("nfs4", &nas), Reach::Everywhere),
            (None, with_type("nfs", &own), Reach::Host),
            (None, with_type("cifs", &[("device", "//nas/media")]), Reach::Everywhere),
            (None, with_type("smb3", &[("device", "//localhost/media")]), Reach::Host),
            (None, with_type("tmpfs", &[("device", "tmpfs")]), Reach::Memory),
            (None, with_type("none", &[("o", "bind"), ("device", "/srv/nfs")]), Reach::Host),
            (None, with_type("ext4", &[("device", "/dev/sdb1")]), Reach::Host),
            (Some("vieux/sshfs:latest"), vec![], Reach::Everywhere),
            (Some("trajano/glusterfs-volume-plugin"), vec![], Reach::Everywhere),
            (Some("rexray/ebs"), vec![], Reach::Host),
            (Some("local-persist"), with_type("nfs", &nas), Reach::Host),
        ] {
            assert_eq!(spec(driver, &options).reach(), expected, "{driver:?} {options:?}");
        }
    }

    #[test]
    fn system_paths_are_the_same_everywhere() {
        for (path, expected) in [
            ("/var/run/docker.sock", true),
            ("//run/docker.sock", true),
            ("/etc/localtime", true),
            ("/dev", true),
            ("/dev/ttyUSB0", false),
            ("/sys/fs/cgroup", true),
            ("/proc/", true),
            ("/var/lib/docker/volumes/x/_data", false),
            ("/var/running", false),
            ("/", false),
            ("/srv/proc", false),
        ] {
            assert_eq!(is_system_path(path), expected, "{path}");
        }
    }

    #[test]
    fn nested_paths_overlap() {
        let path = |path: &str| {
            let mut one = deployment("a", 1);
            one.container.mounts.push(bind(path));
            revision(1, &[]).local_data(&one).pop_first().expect("it is local")
        };
        for (one, other, expected) in [
            ("/srv/a", "/srv/a/b", true),
            ("/srv/a/", "/srv/./a", true),
            ("/srv/a", "/srv/ab", false),
            ("/srv/a", "/srv/b", false),
            ("/", "/srv/a", false),
            ("/", "/", true),
        ] {
            assert_eq!(path(one).overlaps(&path(other)), expected, "{one} {other}");
            assert_eq!(path(other).overlaps(&path(one)), expected, "{other} {one}");
        }
    }

    #[test]
    fn template_gives_each_replica_its_own_data() {
        let mut db = deployment("db", 3);
        db.container.mounts =
            [volume("common"), volume("own"), volume("cache"), volume("nas")].into();
        db.container.mounts.extend([bind("/srv/{{.Task.Slot}}/"), bind("/srv/{{.Service.Name}}")]);
        let mut all = revision(1, &[("db", db.clone())]);
        let set = |all: &mut Revision, key: &str, spec: VolumeSpec| {
            all.volumes.insert(key.to_owned(), spec);
        };
        let own = |name: &str| VolumeSpec { name: name.to_owned(), ..VolumeSpec::default() };
        set(&mut all, "own", own("own-{{.Task.Slot}}"));
        set(&mut all, "cache", own("cache-{{.Node.Hostname}}"));
        let nas =
            spec(None, &[("type", "nfs"), ("o", "addr=10.0.0.5"), ("device", ":/{{.Task.Slot}}")]);
        set(&mut all, "nas", VolumeSpec { name: "nas-{{.Task.Slot}}".to_owned(), ..nas });
        let names = |data: BTreeSet<LocalData>| -> Vec<String> {
            data.into_iter().map(|data| data.name).collect()
        };
        // Without the setting, the same texts are literal.
        assert_eq!(all.replica_data(&db, 2), BTreeSet::new());
        assert!(names(all.local_data(&db)).contains(&"own-{{.Task.Slot}}".to_owned()));
        db.container.templates =
            Some(Templates { service: "db".into(), slot: None, labels: BTreeMap::new() });
        assert_eq!(names(all.local_data(&db)), ["/srv/shop_db", "shop_common"]);
        let expected = ["/srv/2", "own-2", "shop_db.2:cache-<host>"];
        assert_eq!(names(all.replica_data(&db, 2)), expected);
        // A run uses the data of the first replica.
        db.container.templates.as_mut().expect("it is set").slot = Some(1);
        assert_eq!(all.replica_data(&db, 2), BTreeSet::new());
        assert!(names(all.local_data(&db)).contains(&"own-1".to_owned()));
    }

    #[test]
    fn only_local_data_pins_a_service() {
        let mut web = deployment("a", 1);
        web.container.mounts = ["data", "nas", "scratch", "disk", "found"].map(volume).to_vec();
        web.container.mounts.extend([bind("/etc/timezone"), bind("/srv/site/")]);
        let mut all = revision(1, &[("web", web.clone())]);
        let set = |all: &mut Revision, key: &str, spec: VolumeSpec| {
            let spec = VolumeSpec { name: format!("shop_{key}"), ..spec };
            all.volumes.insert(key.to_owned(), spec);
        };
        set(&mut all, "nas", spec(None, &[("type", "nfs"), ("o", "addr=10.0.0.5")]));
        set(&mut all, "scratch", spec(None, &[("type", "tmpfs"), ("device", "tmpfs")]));
        set(&mut all, "disk", spec(None, &[("o", "bind"), ("device", "/mnt/disk/")]));
        set(&mut all, "found", VolumeSpec { external: true, ..spec(None, &[]) });
        let names = |all: &Revision| -> Vec<(String, DataOrigin)> {
            all.local_data(&web).into_iter().map(|data| (data.name, data.begins)).collect()
        };
        let expected = [
            ("/srv/site", DataOrigin::Before),
            ("shop_data", DataOrigin::Anywhere),
            ("shop_disk", DataOrigin::Before),
            ("shop_found", DataOrigin::Before),
        ];
        let mut expected = expected.map(|(name, begins)| (name.to_owned(), begins)).to_vec();
        assert_eq!(names(&all), expected);
        // Memory shared by two services has to be on the same host.
        let mut other = deployment("b", 1);
        other.container.mounts.push(volume("scratch"));
        all.deployments.insert("other".into(), other);
        expected.push(("shop_scratch".to_owned(), DataOrigin::InMemory));
        assert_eq!(names(&all), expected);
    }
}
