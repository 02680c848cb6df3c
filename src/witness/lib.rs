//! Stores the leases of two hosts in a shared folder or an S3 bucket. `logic::volumes::witness` decides what they mean.
//!
//! Each lease has one writer. Both backends make sure that a read sees every completed write, and that a write which
//! has timed out cannot replace a later one.

mod bucket;
mod error;
mod folder;
mod signature;

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use self::bucket::Bucket;
pub use self::error::WitnessError;
use self::folder::Folder;
use muster_model::{HostId, Lease, stable_hash};

/// Attempts to read a file that its host may be overwriting.
const READ_ATTEMPTS: usize = 3;

/// The stored settings of a witness. Without `Debug`, because they contain credentials.
#[derive(Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Settings {
    /// A random id, so that several clusters can use one location.
    pub id: String,
    /// An absolute path, or an address such as `s3:https://host/bucket`.
    pub location: String,
    /// The `AWS_` variables for S3.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// The certificate of a private CA, in PEM.
    #[serde(default)]
    pub ca_certificate: Option<String>,
}

/// One host's connection to a witness.
pub struct Witness(Backend);

enum Backend {
    Folder(Folder),
    Bucket(Box<Bucket>),
}

impl Witness {
    /// Validates the settings. Does not access the witness.
    pub fn new(settings: &Settings) -> Result<Self, WitnessError> {
        if !settings.id.bytes().all(|byte| byte.is_ascii_alphanumeric())
            || settings.location.contains(char::is_control)
        {
            return Err(WitnessError::Location("it contains invalid characters"));
        }
        let name = format!("muster-witness-{}", settings.id);
        Ok(Self(match settings.location.strip_prefix("s3:") {
            Some(address) => Backend::Bucket(Box::new(Bucket::new(address, &name, settings)?)),
            None => Backend::Folder(Folder::new(&name, settings)?),
        }))
    }

    /// Writes this host's lease, and then returns that of its peer.
    pub async fn renew(
        &mut self,
        me: &HostId,
        lease: &Lease,
    ) -> Result<Option<Lease>, WitnessError> {
        self.write(&format!("{me}.lease"), lease).await?;
        let Some(peer) = &lease.peer else { return Ok(None) };
        self.read(&format!("{peer}.lease")).await
    }

    /// Creates the cluster's folder, or checks that the server supports conditional writes.
    pub async fn prepare(&mut self, probe: u64) -> Result<(), WitnessError> {
        match &mut self.0 {
            Backend::Folder(folder) => folder.create().await,
            Backend::Bucket(bucket) => bucket.check_conditions(&probe_name(probe)).await,
        }
    }

    /// Checks that the previous step of a probe is visible, and writes this one. Hosts take turns, starting with 0,
    /// which reveals separate folders and stale caches.
    pub async fn probe(&mut self, probe: u64, step: u32) -> Result<(), WitnessError> {
        let name = probe_name(probe);
        if let Some(previous) = step.checked_sub(1)
            && self.read::<u32>(&name).await? != Some(previous)
        {
            return Err(WitnessError::NotShared);
        }
        self.write(&name, &step).await
    }

    /// Removes the file of a probe. After a failed one, also removes the cluster's folder if it is empty.
    pub async fn clean_up(&mut self, probe: u64, has_failed: bool) -> Result<(), WitnessError> {
        match &mut self.0 {
            Backend::Folder(folder) => folder.remove(&probe_name(probe), has_failed).await,
            Backend::Bucket(bucket) => bucket.remove(&probe_name(probe)).await,
        }
    }

    async fn write(&mut self, name: &str, value: &impl Serialize) -> Result<(), WitnessError> {
        let json = serde_json::to_string(value).expect("leases and numbers are valid JSON");
        let line = format!("{:016x} {json}\n", stable_hash(&[&json])).into_bytes();
        match &mut self.0 {
            Backend::Folder(folder) => folder.write(name, line).await,
            Backend::Bucket(bucket) => bucket.write(name, line).await,
        }
    }

    async fn read<T: DeserializeOwned>(&mut self, name: &str) -> Result<Option<T>, WitnessError> {
        for _ in 0..READ_ATTEMPTS {
            let content = match &mut self.0 {
                Backend::Folder(folder) => folder.read(name).await?,
                Backend::Bucket(bucket) => bucket.read(name).await?,
            };
            let Some(content) = content else { return Ok(None) };
            if let Some(value) = decode(&content) {
                return Ok(Some(value));
            }
        }
        Err(WitnessError::Damaged)
    }
}

fn probe_name(probe: u64) -> String {
    format!("{probe:016x}.probe")
}

/// Parses the first line, which has a checksum and JSON.
fn decode<T: DeserializeOwned>(content: &[u8]) -> Option<T> {
    let (checksum, json) = std::str::from_utf8(content).ok()?.lines().next()?.split_once(' ')?;
    serde_json::from_str(json)
        .ok()
        .filter(|_| u64::from_str_radix(checksum, 16) == Ok(stable_hash(&[json])))
}

#[cfg(test)]
mod tests;
