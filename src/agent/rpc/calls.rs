//! All requests between hosts, each with its response. To add one, declare it here and handle it in `server.rs`.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use serde::de::Error;
use serde::{Deserialize, Serialize};
use tracing::Level;

use super::peer_call::{PeerCall, peer_calls, split_tag};
use muster_api::{
    ApiError, Finding, HostBackedUp, HostStats, ImageView, PathResults, RemovedImage,
    RemovedVolume, Series, SubmitRequest, Submitted, TokenView, VolumeCopied, VolumeView,
};
use muster_logic::Delta;
use muster_logic::volumes::backups::together::Step;
use muster_model::{
    AppName, DataCopies, HostId, PublishedPort, Receiver, ServiceName, Snapshot, StoredName,
    WallSeconds,
};
use muster_monitoring::trends::history::Window;
use muster_swarm::{Actor, IssuedToken, Succession};

// Log level, JSON tag and type of the request => JSON tag and type of the response.
// Released versions depend on the tags and field names.
peer_calls! {
    /// Makes this the app's revision. Sent to the app's coordinator.
    INFO "submit" Submit(Box<SubmitRequest>) => "submitted" Submitted;
    /// Like `Submit`, on behalf of a remote operator of the requesting host.
    INFO "submit_for" SubmitFor(Actor, Box<SubmitRequest>) => "submitted" Submitted;
    /// Stores these records and revisions on disk before responding.
    INFO "store" Store(Box<Delta>) => "stored" ();
    /// Returns which of these ports are unavailable, each with a description of the program that uses it.
    DEBUG "check_ports" CheckPorts(Vec<PublishedPort>) => "ports_taken" Vec<(PublishedPort, String)>;
    /// Returns whether a program outside of muster listens on port 80 or 443, after updating the host's facts.
    DEBUG "check_proxy" CheckProxy => "has_proxy" bool;
    /// Returns which of these addresses the host has.
    DEBUG "check_addresses" CheckAddresses(BTreeSet<IpAddr>) => "addresses_held" BTreeSet<IpAddr>;
    /// Returns how the host is connected to the subnet of a floating address. With `probe`, checks that it is free.
    DEBUG "check_floating" CheckFloating { address: IpAddr, probe: bool } => "floating_link" muster_model::FloatingLink;
    /// Returns whether the host has this image. Checks the engine, as the image may be new.
    DEBUG "check_image" CheckImage(String) => "image_here" bool;
    /// Copies an image that only the requester has.
    INFO "keep_image" KeepImage(String) => "image_here" bool;
    /// Returns the host's clock in milliseconds since 1970.
    DEBUG "clock" Clock => "clock" u64;
    /// Sends a new CA, which the host adopts unless its own takes precedence.
    INFO "authority" Authority(Box<Succession>) => "stored" ();
    /// Returns the resource usage of an app on the host.
    DEBUG "stats" Stats(AppName) => "stats" HostStats;
    /// Returns the resource usage history of the services of `app`, or of the whole host.
    DEBUG "trends" Trends { app: Option<AppName>, window: Window } => "trends" Vec<Series>;
    /// Tests the host's network paths to the other hosts.
    DEBUG "paths" Paths => "paths" PathResults;
    /// Returns which of these volumes and paths the host has.
    DEBUG "find_data" FindData(BTreeSet<String>) => "data" DataCopies;
    /// Measures volumes and paths, each with the hosts that use it.
    DEBUG "measure_data" MeasureData { names: BTreeMap<String, BTreeSet<HostId>>, sizes: bool }
        => "measured_data" BTreeMap<String, muster_views::protection::Measurement>;
    /// Returns the host's images.
    DEBUG "images" Images => "images" Vec<ImageView>;
    /// Removes images from the host.
    INFO "remove_images" RemoveImages(muster_api::RemoveImages) => "images_removed" Vec<RemovedImage>;
    /// Returns the host's volumes.
    DEBUG "volumes" Volumes => "volumes" Vec<VolumeView>;
    /// Lists a folder or previews a file in a volume. The requesting host has authorized and audited it.
    DEBUG "browse_volume" BrowseVolume(muster_api::BrowseVolume) => "volume_content" muster_api::VolumeContent;
    /// Like `BrowseVolume`, for a part of a download.
    DEBUG "read_chunk" ReadChunk { at: muster_api::VolumePath, offset: u64 } => "chunk" muster_storage::files::Chunk;
    /// Removes volumes from the host.
    INFO "remove_volumes" RemoveVolumes(muster_api::RemoveVolumes) => "volumes_removed" Vec<RemovedVolume>;
    /// Gives up data that the host cannot find.
    INFO "forget_data" ForgetData(muster_api::ForgetData) => "data_forgotten" Vec<muster_api::MissingData>;
    /// Copies a volume to the host while containers use it.
    INFO "copy_volume" CopyVolume(Box<muster_api::CopyVolume>) => "volume_copied" VolumeCopied;
    /// Copies most of these volumes and folders for a snapshot, while containers use them.
    INFO "prepare_snapshot" PrepareSnapshot(BTreeSet<String>) => "stored" ();
    /// Clones volumes and folders into the named volumes of a rehearsal. Returns where each folder or file is.
    INFO "clone_data" CloneData { app: AppName, names: BTreeMap<String, String> } => "cloned" BTreeMap<String, String>;
    /// Backs up the host's volumes.
    INFO "back_up" BackUp(HostBackup) => "backed_up" HostBackedUp;
    /// Tests the host's last backups of some apps.
    INFO "test_backups" TestBackups(muster_api::BackUp) => "backups_tested" Vec<muster_api::TestedBackup>;
    /// Checks that the host can use the repository for backups.
    DEBUG "try_repository" TryRepository => "go_on" bool;
    /// Checks that the host sees the last step of a probe on a witness, and writes the next one.
    DEBUG "probe_witness" ProbeWitness { settings: muster_witness::Settings, probe: u64, step: u32 } => "go_on" bool;
    /// Reports a step in the backup of a service (`None` after a failure), and returns whether all `hosts` with its
    /// replicas have completed it. Sent to the app's coordinator.
    DEBUG "backing_up" BackingUp { app: AppName, service: ServiceName, step: Option<Step>, hosts: BTreeSet<HostId> }
        => "go_on" bool;
    /// Replaces the content of volumes on the host.
    INFO "restore_volumes" RestoreVolumes(Box<HostRestore>) => "restored" ();
    /// Restores one path in a volume on the host. Returns the volume that holds the previous version.
    INFO "restore_files" RestoreFiles { order: Box<HostRestore>, path: String } => "files_restored" Option<String>;
    /// Reports a step of a restore, and asks whether all hosts have completed it. Sent to the host that started the
    /// restore.
    DEBUG "restoring" Restoring { restore: u64, step: Step } => "go_on" bool;
    /// Promotes the standby copy on `host` of the Docker volume `volume`. Sent to the app's coordinator.
    INFO "promote" Promote { app: AppName, volume: String, host: HostId } => "promoted" ();
    /// Restores a volume on the receiver from the data that host `from` set aside as the Docker volume `name`.
    INFO "recover_volume" RecoverVolume { name: String, from: HostId } => "promoted" ();
    /// Starts serving an ACME challenge, or stops if it `is_over`. Responds once the ingress has applied this.
    INFO "challenge" Challenge { challenge: muster_model::Challenge, is_over: bool } => "challenged" ();
    /// Exchanges the code of a link for a session, for a browser at the requesting host. Sent to the link's host.
    INFO "use_link" UseLink { code: String, browser: SocketAddr } => "signed_in" muster_api::SignedIn;
    /// Sends a test message for alerts.
    INFO "test_channel" TestChannel(Box<Receiver>) => "sent" ();
    /// Returns why the host cannot deliver alerts or logs.
    DEBUG "failures" Failures => "failures" Vec<(StoredName, String)>;
    /// Returns when the host last checked the Git repository of each app.
    DEBUG "git_checks" GitChecks => "git_checks" BTreeMap<AppName, WallSeconds>;
    /// Lets the host check itself.
    DEBUG "check" Check => "findings" Vec<Finding>;
    /// Lets the host repair what is safe to repair.
    INFO "fix" Fix => "findings" Vec<Finding>;
    /// Reboots the host, if this is the id of its current boot.
    INFO "reboot" Reboot(String) => "rebooting" ();
    /// Returns the host's tokens that can still be used.
    DEBUG "tokens" Tokens => "tokens" Vec<TokenView>;
    /// Revokes the token with this id, if the host has issued it.
    INFO "revoke_token" RevokeToken(String) => "tokens" Vec<TokenView>;
    /// Returns the reason if a token of the requesting host was invalidated by a removal.
    DEBUG "check_token" CheckToken(Box<IssuedToken>) => "token_ended" Option<ApiError>;
}

/// A host's part of a backup.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct HostBackup {
    #[serde(flatten)]
    pub(crate) request: muster_api::BackUp,
    /// See [`Snapshot::run`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) run: Option<WallSeconds>,
}

/// Volumes of an app to restore on a host.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct HostRestore {
    pub(crate) app: AppName,
    /// Name of the host.
    pub(crate) host: String,
    /// The snapshots by the volume's name in Docker, each with its key in the Compose file.
    pub(crate) volumes: BTreeMap<String, (String, Snapshot)>,
    /// If other hosts also restore volumes of the app: the host that has started the restore, and its number.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) together: Option<(HostId, u64)>,
    /// The revision that waits for this data, if the app is being restored as a whole.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(crate) awaited_by: Option<muster_model::RevisionId>,
}

impl HostRestore {
    /// Returns an order without volumes.
    pub(crate) fn new(app: &AppName, host: String) -> Self {
        Self { app: app.clone(), host, volumes: BTreeMap::new(), together: None, awaited_by: None }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check<C: PeerCall>(call: &C, request: &str, response: &str) {
        assert_eq!(call.encode(), request);
        assert_eq!(Request::decode(request.as_bytes()).unwrap().1, C::TAG);
        assert_eq!(C::encode_response(C::decode_response(response.as_bytes()).unwrap()), response);
    }

    #[test]
    fn calls_use_the_released_wire_format() {
        check(&Clock, r#""clock""#, r#"{"clock":7}"#);
        check(&Reboot("b".into()), r#"{"reboot":"b"}"#, r#""rebooting""#);
        let recover = RecoverVolume { name: "v".into(), from: "h1".into() };
        check(&recover, r#"{"recover_volume":{"name":"v","from":"h1"}}"#, r#""promoted""#);
        assert_eq!(CheckToken::encode_response(Ok(None)), r#"{"token_ended":null}"#);
        let refused = Clock::encode_response(Err(ApiError::user("no")));
        assert!(refused.starts_with(br#"{"refused":{"#));
        assert_eq!(Clock::decode_response(&refused).unwrap(), Err(ApiError::user("no")));
    }

    #[test]
    fn unknown_or_malformed_messages_are_rejected() {
        for text in ["", "{}", r#""new""#, r#""reboot""#, r#"{"clock":null,"fix":null}"#] {
            assert!(Request::decode(text.as_bytes()).is_err(), "{text}");
        }
        assert!(CheckProxy::decode_response(br#"{"image_here":true}"#).is_err());
    }
}
