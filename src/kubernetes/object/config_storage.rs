//! ConfigMaps, Secrets, PersistentVolumes and their claims.

use super::{Map, Metadata, Resources};

object! {
    ConfigMap {
        immutable: Option<bool>,
        data: Map,
        binary_data: Map,
    }

    /// Secrets. `data` is in base64.
    Secret {
        #[serde(rename = "type")]
        kind: Option<String>,
        string_data: Map,
        data: Map,
    }

    /// A claim for a volume.
    ClaimSpec {
        access_modes: Vec<String>,
        storage_class_name: Option<String>,
        volume_name: Option<String>,
        resources: Resources,
    }

    /// A claim template of a StatefulSet.
    PersistentClaim {
        metadata: Metadata,
        spec: ClaimSpec,
    }

    /// An existing volume.
    VolumeSpec {
        capacity: Map,
        access_modes: Vec<String>,
        persistent_volume_reclaim_policy: Option<String>,
        mount_options: Vec<String>,
        nfs: Option<Nfs>,
    }

    /// A folder of a file server.
    Nfs {
        server: String,
        path: String,
    }
}
