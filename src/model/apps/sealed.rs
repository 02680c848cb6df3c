//! A revision as it is stored and sent: with its id, and including fields of newer versions.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

use miniz_oxide::deflate::compress_to_vec;
use miniz_oxide::inflate::decompress_to_vec;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use serde_json::Value;
use serde_json::value::RawValue;

use super::deployment::container_hash;
use super::pod::{Companions, companions, container_hashes, merge_pod};
use crate::{Deployment, Egress, NetworkName, Revision, RevisionId, ServiceName, sha256_hex};

/// An immutable revision with its id: the SHA-256 of the JSON with which it was created.
///
/// Different versions of muster write different JSON for the same revision, because newer ones know more fields. The
/// original JSON is preserved, so that all agree on its id and on the hashes of its containers. Clones share the JSON.
#[derive(Debug, Clone, JsonSchema)]
#[schemars(rename = "Revision", with = "serde_json::Map<String, serde_json::Value>")]
#[schemars(description = "A revision of an app. Its content is internal: pass it on unchanged.")]
pub struct SealedRevision(pub(crate) Arc<Sealed>);

/// The content of a [`SealedRevision`].
#[derive(Debug)]
pub(crate) struct Sealed {
    id: RevisionId,
    sequence: u64,
    /// Container hashes by deployment. Cached because they are expensive to compute.
    pub(crate) container_hashes: BTreeMap<ServiceName, String>,
    /// Connection draining time in milliseconds, for deployments that have one.
    drains: Vec<(ServiceName, u64)>,
    /// Whether each network is internal, and its egress.
    networks: Vec<(NetworkName, bool, Egress)>,
    manages_data: bool,
    orders_move: bool,
    /// Whether this version would write the same JSON.
    round_trips: bool,
    /// The JSON, if this version would write something different, or if `content` is omitted.
    text: Option<Text>,
    /// Size of the JSON in bytes.
    size: usize,
    /// Parsed from `text` on demand.
    content: OnceLock<Content>,
}

/// The JSON of a revision.
#[derive(Debug, Clone)]
enum Text {
    Plain(Box<RawValue>),
    /// Compressed with DEFLATE.
    Compressed(Arc<[u8]>),
}

impl Text {
    fn packed(json: &[u8]) -> Self {
        Self::Compressed(compress_to_vec(json, COMPRESSION_LEVEL).into())
    }

    fn get(&self) -> Cow<'_, RawValue> {
        match self {
            Self::Plain(text) => Cow::Borrowed(text),
            Self::Compressed(bytes) => {
                let json = decompress_to_vec(bytes).expect("`packed` wrote it");
                let json = String::from_utf8(json).expect("JSON is UTF-8");
                Cow::Owned(RawValue::from_string(json).expect("it was valid JSON before"))
            }
        }
    }
}

/// The parsed content, which takes several times as much memory as the JSON.
#[derive(Debug)]
struct Content {
    revision: Revision,
    /// Companions of each main service.
    companions: Companions,
}

/// Larger revisions mostly consist of configs, which take as much memory in JSON, and time to compress.
const PACKED_MAX: usize = 64 * 1024;

/// Level of compression, as in zlib. Higher levels save next to nothing.
const COMPRESSION_LEVEL: u8 = 6;

/// The revision has fields that this version does not know and that would be lost in a changed copy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("it was created by a newer version of muster: this one does not support `{field}`")]
pub struct NewerRevision {
    /// The first such field, such as `deployments.web.container.image_volumes`.
    pub field: String,
}

impl SealedRevision {
    /// Seals a revision created here.
    pub fn new(revision: Revision) -> Self {
        let text = json(&revision);
        Self::ours(id_of(&text), revision, text.len())
    }

    /// Creates a sealed revision whose JSON this version would write unchanged.
    fn ours(id: RevisionId, revision: Revision, size: usize) -> Self {
        let companions = companions(&revision);
        let container_hashes = container_hashes(&revision, &companions, |_, d| d.container_hash());
        Self::of(id, Content { revision, companions }, container_hashes, None, size)
    }

    fn of(
        id: RevisionId,
        content: Content,
        container_hashes: BTreeMap<ServiceName, String>,
        text: Option<Box<RawValue>>,
        size: usize,
    ) -> Self {
        let Revision { sequence, deployments, networks, .. } = &content.revision;
        let orders_move = content.revision.all_deployments().any(|(_, deployment)| {
            let placement = &deployment.placement;
            placement.data_from.is_some()
                || placement.replica_data.values().any(|it| it.from.is_some())
        });
        let drains = deployments.iter();
        let drains = drains.filter_map(|(name, d)| Some((name.clone(), d.update.drain_ms?)));
        let networks = networks.iter().map(|(name, it)| (name.clone(), it.internal, it.egress));
        Self(Arc::new(Sealed {
            id,
            sequence: *sequence,
            container_hashes,
            drains: drains.collect(),
            networks: networks.collect(),
            manages_data: !content.revision.data.managed.is_empty(),
            orders_move,
            round_trips: text.is_none(),
            text: text.map(Text::Plain),
            size,
            content: OnceLock::from(content),
        }))
    }

    fn content(&self) -> &Content {
        self.0.content.get_or_init(|| {
            let text = self.0.text.as_ref().expect("without its content, it contains the JSON");
            let revision: Revision =
                serde_json::from_str(text.get().get()).expect("it was parsed before");
            Content { companions: companions(&revision), revision }
        })
    }

    /// Returns true if [`SealedRevision::packed`] takes less memory.
    pub fn can_be_packed(&self) -> bool {
        self.0.content.get().is_some() && self.0.size <= PACKED_MAX
    }

    /// Returns a copy without the parsed content, which takes little memory until a caller needs it.
    #[must_use]
    pub fn packed(&self) -> Self {
        let text = match &self.0.text {
            Some(text @ Text::Compressed(_)) => text.clone(),
            _ => Text::packed(&json(self)),
        };
        Self(Arc::new(Sealed {
            id: self.0.id.clone(),
            sequence: self.0.sequence,
            container_hashes: self.0.container_hashes.clone(),
            drains: self.0.drains.clone(),
            networks: self.0.networks.clone(),
            manages_data: self.0.manages_data,
            orders_move: self.0.orders_move,
            round_trips: self.0.round_trips,
            text: Some(text),
            size: self.0.size,
            content: OnceLock::new(),
        }))
    }

    /// Returns [`Revision::sequence`].
    pub fn sequence(&self) -> u64 {
        self.0.sequence
    }

    /// Returns true if [`Revision::data`] lists managed data. Does not unpack the revision.
    pub fn manages_data(&self) -> bool {
        self.0.manages_data
    }

    /// Returns true if the revision orders a move of data. Does not unpack the revision.
    pub fn orders_move(&self) -> bool {
        self.0.orders_move
    }

    /// Returns the deployments with connection draining, and the draining time in milliseconds.
    pub fn drains(&self) -> impl Iterator<Item = (&ServiceName, u64)> {
        self.0.drains.iter().map(|(service, millis)| (service, *millis))
    }

    /// Whether a network is internal. `None` if the revision does not have it.
    pub fn is_internal(&self, network: &NetworkName) -> Option<bool> {
        self.0.networks.iter().find(|(name, ..)| name == network).map(|(_, internal, _)| *internal)
    }

    /// Returns the egress of each network. Does not unpack the revision.
    pub fn egress(&self) -> impl Iterator<Item = (&NetworkName, Egress)> {
        self.0.networks.iter().map(|(name, _, egress)| (name, *egress))
    }

    /// Parses a list of revisions, and omits those that this version cannot read.
    ///
    /// # Errors
    ///
    /// If it is not a JSON list.
    pub fn readable<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<Self>, D::Error> {
        let all = Vec::<Box<RawValue>>::deserialize(deserializer)?;
        Ok(all.iter().filter_map(|one| serde_json::from_str(one.get()).ok()).collect())
    }

    /// Returns the id.
    pub fn id(&self) -> &RevisionId {
        &self.0.id
    }

    /// Returns false if a newer version may have written fields that this one does not know.
    pub fn is_known(&self) -> bool {
        self.0.round_trips
    }

    /// Returns the number of bytes of [`SealedRevision::text`].
    pub fn size(&self) -> usize {
        self.0.size
    }

    /// Returns the JSON from which the id was computed.
    pub fn text(&self) -> String {
        String::from_utf8(json(self)).expect("JSON is UTF-8")
    }

    /// Parses [`SealedRevision::text`]. Returns `None` if this version cannot read it.
    pub fn read(text: &str) -> Option<Self> {
        serde_json::from_str(text).ok()
    }

    /// Returns a copy for creating another revision.
    ///
    /// # Errors
    ///
    /// If fields would be lost.
    pub fn open(&self) -> Result<Revision, NewerRevision> {
        let revision: &Revision = self;
        let Some(text) = &self.0.text else { return Ok(revision.clone()) };
        let theirs: Value = parsed(text.get().get());
        let ours: Value = parsed(&String::from_utf8_lossy(&json(revision)));
        match first_unknown_field(&theirs, &ours) {
            Some(field) => Err(NewerRevision { field }),
            None => Ok(revision.clone()),
        }
    }

    /// Returns the [`Deployment::container_hash`] of a deployment, as computed by the version that created the
    /// revision. All services of a pod have the same hash, which covers all of them.
    pub fn container_hash(&self, service: &ServiceName) -> Option<&String> {
        self.0.container_hashes.get(service)
    }

    /// Returns the services that share the network of this service, sorted by name.
    pub fn companions(&self, service: &ServiceName) -> &[ServiceName] {
        self.content().companions.get(service).map(Vec::as_slice).unwrap_or_default()
    }

    /// Returns the service whose network a service's containers share, or the service itself.
    pub fn main_of<'a>(&'a self, service: &'a ServiceName) -> &'a ServiceName {
        let joined = self.deployments.get(service).and_then(|own| own.joins.as_ref());
        joined.filter(|main| self.content().companions.contains_key(*main)).unwrap_or(service)
    }

    /// Returns a deployment combined with its companions for placement: all their mounts, reservations and
    /// requirements.
    pub fn pod(&self, service: &ServiceName) -> Option<Cow<'_, Deployment>> {
        let main = self.deployments.get(service)?;
        Some(merge_pod(self, main, self.companions(service)))
    }
}

impl Deref for SealedRevision {
    type Target = Revision;

    fn deref(&self) -> &Revision {
        &self.content().revision
    }
}

impl From<Revision> for SealedRevision {
    fn from(revision: Revision) -> Self {
        Self::new(revision)
    }
}

impl PartialEq for SealedRevision {
    fn eq(&self, other: &Self) -> bool {
        self.0.id == other.0.id
    }
}

impl Serialize for SealedRevision {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        match &self.0.text {
            Some(text) => text.get().serialize(serializer),
            None => self.content().revision.serialize(serializer),
        }
    }
}

impl<'de> Deserialize<'de> for SealedRevision {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Box::<RawValue>::deserialize(deserializer)?;
        let revision: Revision = serde_json::from_str(text.get()).map_err(de::Error::custom)?;
        let id = id_of(text.get().as_bytes());
        if json(&revision) == text.get().as_bytes() {
            return Ok(Self::ours(id, revision, text.get().len()));
        }
        let theirs: Value = parsed(text.get());
        let hash = |name: &ServiceName, _: &Deployment| {
            let deployment = match revision.deployments.contains_key(name) {
                true => &theirs["deployments"][name.as_str()],
                false => &theirs["jobs"][name.as_str()]["deployment"],
            };
            container_hash(&deployment["container"], &deployment["networks"])
        };
        let companions = companions(&revision);
        let container_hashes = container_hashes(&revision, &companions, hash);
        let size = text.get().len();
        Ok(Self::of(id, Content { revision, companions }, container_hashes, Some(text), size))
    }
}

fn id_of(json: &[u8]) -> RevisionId {
    RevisionId::new(sha256_hex(json))
}

fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).expect("a revision contains only strings, numbers and maps")
}

fn parsed(text: &str) -> Value {
    serde_json::from_str(text).expect("it was parsed before, or written by this version")
}

/// Returns the first field that exists in `theirs` but is missing or different in `ours`.
fn first_unknown_field(theirs: &Value, ours: &Value) -> Option<String> {
    let below = |name: &str, theirs: &Value, ours: Option<&Value>| match ours {
        None => Some(name.to_owned()),
        Some(ours) => first_unknown_field(theirs, ours).map(|rest| match rest.as_str() {
            "" => name.to_owned(),
            _ => format!("{name}.{rest}"),
        }),
    };
    match (theirs, ours) {
        (Value::Object(theirs), Value::Object(ours)) => {
            theirs.iter().find_map(|(name, theirs)| below(name, theirs, ours.get(name)))
        }
        (Value::Array(theirs), Value::Array(ours)) if theirs.len() == ours.len() => {
            let pairs = theirs.iter().zip(ours).enumerate();
            pairs
                .into_iter()
                .find_map(|(n, (theirs, ours))| below(&n.to_string(), theirs, Some(ours)))
        }
        _ => (theirs != ours).then(String::new),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NetworkSpec;
    use crate::testing::{deployment, revision};

    fn ours() -> Revision {
        revision(1, &[("web", deployment("web", 2))])
    }

    /// Returns a revision as a newer version would write it.
    fn newer() -> Value {
        let mut value = serde_json::to_value(ours()).unwrap();
        value["deployments"]["web"]["container"]["image_volumes"] = "tmpfs".into();
        value
    }

    /// Serializes and parses a revision, as when it is sent to another host.
    fn round_trip(sealed: &SealedRevision) -> SealedRevision {
        serde_json::from_slice(&json(sealed)).unwrap()
    }

    #[test]
    fn locally_created_revision_stores_no_second_copy() {
        let sealed = SealedRevision::new(ours());
        let back = round_trip(&sealed);
        assert_eq!(back, sealed);
        assert!(back.0.text.is_none());
        assert_eq!(back.open().unwrap(), ours());
        assert_eq!(back.0.container_hashes, sealed.0.container_hashes);
    }

    #[test]
    fn packing_preserves_the_revision() {
        let mut ours = ours();
        let web = ours.deployments.get_mut(&ServiceName::new("web")).unwrap();
        web.update.drain_ms = Some(500);
        let internal = NetworkSpec { internal: true, ..NetworkSpec::default() };
        ours.networks.insert("back".into(), internal);
        let newer: SealedRevision = serde_json::from_value(newer()).unwrap();
        for sealed in [SealedRevision::new(ours.clone()), newer] {
            assert!(sealed.can_be_packed());
            let packed = sealed.packed();
            assert_eq!(packed.sequence(), sealed.sequence);
            assert!(packed.drains().eq(sealed.drains()));
            for network in ["default", "back", "front"] {
                let network = NetworkName::from(network);
                let internal = sealed.networks.get(&network).map(|spec| spec.internal);
                assert_eq!(packed.is_internal(&network), internal, "{network}");
            }
            let service = ServiceName::new("web");
            assert_eq!(packed.container_hash(&service), sealed.container_hash(&service));
            assert_eq!((packed.text(), packed.size()), (sealed.text(), sealed.size()));
            assert!(!packed.can_be_packed(), "none of this reads the JSON");
            assert_eq!(packed.deployments, sealed.deployments);
            assert_eq!(packed.open(), sealed.open());
        }
        ours.origin.command = "x".repeat(PACKED_MAX);
        assert!(!SealedRevision::new(ours).can_be_packed(), "it would be as large");
    }

    #[test]
    fn row_44_unknown_fields_are_preserved_and_keep_the_id() {
        let text = json(&newer());
        let sealed: SealedRevision = serde_json::from_slice(&text).unwrap();
        assert_eq!(sealed.id(), &id_of(&text));
        assert_eq!(json(&sealed), text, "as it came");
        assert_eq!(round_trip(&sealed), sealed);
        assert_eq!(sealed.deployments, ours().deployments, "what is known can be run");
        // Both the newer version and this one detect the change of the new field.
        assert_ne!(sealed.0.container_hashes, SealedRevision::new(ours()).0.container_hashes);
        let error = sealed.open().unwrap_err();
        assert_eq!(error.field, "deployments.web.container.image_volumes");
    }

    #[test]
    fn row_44_older_revision_keeps_its_id_and_container_hashes() {
        let mut older = serde_json::to_value(ours()).unwrap();
        let container = older["deployments"]["web"]["container"].as_object_mut().unwrap();
        // Simulates a version that does not know the field `pid` yet.
        container.remove("pid").unwrap();
        let text = json(&older);
        let sealed: SealedRevision = serde_json::from_slice(&text).unwrap();
        assert_eq!(sealed.id(), &id_of(&text));
        assert_eq!(sealed.open().unwrap(), ours(), "nothing of it is lost");
        let networks = &older["deployments"]["web"]["networks"];
        let hash = sha256_hex(&json(&(&older["deployments"]["web"]["container"], networks)));
        assert_eq!(sealed.0.container_hashes[&ServiceName::new("web")], hash);
    }

    /// An additional field in every container would change all hashes, and replace all containers at the first change
    /// after an update of muster. So omit new fields while they are unset.
    #[test]
    fn row_44_plain_container_serializes_unchanged() {
        let plain = serde_json::to_string(&deployment("web", 2).container).unwrap();
        assert_eq!(sha256_hex(plain.as_bytes())[..16], *"d3dcc9cae5c0d1e0", "{plain}");
        let network = serde_json::to_string(&crate::Attachment::default()).unwrap();
        assert_eq!(network, r#"{"aliases":[]}"#);
    }

    #[test]
    fn row_44_unknown_protocol_rejects_only_its_revision() {
        let with = |protocol: &str| {
            let mut json = serde_json::to_value(ours()).unwrap();
            let port = serde_json::json!([{
                "published": 3868, "target": 3868, "protocol": protocol, "mode": "ingress",
            }]);
            json["deployments"]["web"]["ports"] = port;
            json
        };
        let read = |json: Value| serde_json::from_value::<SealedRevision>(json);
        let port = read(with("sctp")).unwrap().deployments[&"web".into()].ports[0].clone();
        assert_eq!(port.protocol, crate::Protocol::Sctp);
        // Simulates a revision with SCTP on an agent without support for it.
        assert!(read(with("dccp")).is_err());
        let both = Value::Array(vec![with("dccp"), with("tcp")]);
        assert_eq!(SealedRevision::readable(both).unwrap().len(), 1);
    }
}
