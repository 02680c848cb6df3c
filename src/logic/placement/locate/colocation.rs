//! Finds everything that has to be on the same host as a volume.

use std::collections::BTreeSet;

use super::all_units;
use crate::placement::groups::groups;
use muster_model::{LocalData, SealedRevision, ServiceName};

/// Services that need the same host because they share data, and all their data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sharing {
    /// The services and jobs.
    pub services: BTreeSet<ServiceName>,
    /// Their volumes and paths.
    pub data: BTreeSet<LocalData>,
}

/// Returns the services that share data with a volume, directly or through others. Returns `None` if no service mounts
/// it, or if it is on a file server.
pub fn sharing(revision: &SealedRevision, volume: &str) -> Option<Sharing> {
    let units = all_units(revision);
    let mounted = units.iter().map(|unit| (unit.name, unit.data.clone())).collect();
    let mut groups = groups(&mounted).into_iter();
    let group = groups.find(|group| group.data.iter().any(|data| data.name == volume))?;
    let services = group.services.into_iter();
    let services = services.flat_map(|name| revision.companions(name).iter().chain([name]));
    Some(Sharing { services: services.cloned().collect(), data: group.data })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{deployment, revision, volume};

    #[test]
    fn services_move_with_all_shared_volumes() {
        let with = |volumes: &[&str]| {
            let mut one = deployment("a", 1);
            one.container.mounts = volumes.iter().map(|name| volume(name)).collect();
            one
        };
        let mut sidecar = with(&["logs"]);
        sidecar.joins = Some("db".into());
        let revision = revision(
            1,
            &[
                ("backup", with(&["data", "archive"])),
                ("db", with(&["data"])),
                ("other", with(&["more"])),
                ("sidecar", sidecar),
            ],
        );
        let revision = SealedRevision::from(revision);
        for volume in ["shop_archive", "shop_logs"] {
            let Sharing { services, data } = sharing(&revision, volume).unwrap();
            assert!(services.iter().eq(&["backup", "db", "sidecar"].map(ServiceName::from)));
            let names: Vec<&str> = data.iter().map(|data| data.name.as_str()).collect();
            assert_eq!(names, ["shop_archive", "shop_data", "shop_logs"]);
        }
        assert_eq!(sharing(&revision, "unknown"), None);
    }
}
