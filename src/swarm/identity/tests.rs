//! An identity can be stored and loaded, stays private, and is rejected if it is inconsistent.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use super::file::FILE;
use super::*;
use crate::store::encryption::Encryption;

/// An arbitrary day in 2026.
const NOW: WallSeconds = WallSeconds(1_790_000_000);

impl Identity {
    /// A valid certificate with another role.
    pub(crate) fn with_role(&self, role: &str, now: WallSeconds) -> Self {
        let key = HostKey::generate().unwrap();
        let subject = Subject { role, ..Subject::member(&self.inner.cluster) };
        let leaf = self.inner.authority.sign(&key.0, &subject, now).unwrap();
        let (cluster, authority) = self.succession().read().unwrap();
        Self::assemble(key, leaf, cluster, authority)
    }

    /// A certificate for this host with the correct cluster id, but signed by another CA.
    pub(crate) fn forged(&self, now: WallSeconds) -> Self {
        let key = HostKey::generate().unwrap();
        let other = Authority::generate(now).unwrap();
        let certificate = self.inner.authority.certificate.clone();
        let forger = Authority { certificate, ..other };
        let leaf = forger.sign(&key.0, &Subject::member(&self.inner.cluster), now).unwrap();
        Self::assemble(key, leaf, self.inner.cluster.clone(), forger)
    }
}

fn load(dir: &Path) -> Result<Option<Identity>, IdentityError> {
    Identity::load(dir, &Encryption::default())
}

fn create_identity(dir: &Path) -> Result<Identity, IdentityError> {
    let identity = Identity::make(NOW)?;
    identity.save(dir, &Encryption::default())?;
    Ok(identity)
}

#[test]
fn identity_round_trips_through_disk() {
    let dir = tempfile::tempdir().unwrap();
    assert!(load(dir.path()).unwrap().is_none());
    let created = create_identity(dir.path()).unwrap();
    let kept = load(dir.path()).unwrap().unwrap();
    assert_eq!(created.host(), kept.host());
    assert_eq!(created.cluster(), kept.cluster());
    assert_eq!(created.chain(), kept.chain());
    assert_eq!(created.host().as_str().len(), 16);
    assert_eq!(created.cluster().len(), 16);
    assert_eq!(created.derived_secret("x"), kept.derived_secret("x"));
    assert_ne!(created.derived_secret("x"), created.derived_secret("y"));
}

#[test]
fn save_writes_a_private_file_and_leaves_no_temp_file() {
    let dir = tempfile::tempdir().unwrap();
    // A crash left this file, which everybody can read.
    std::fs::write(dir.path().join("identity.new"), "x").unwrap();
    create_identity(dir.path()).unwrap();
    let mode = std::fs::metadata(dir.path().join(FILE)).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let names: Vec<_> = std::fs::read_dir(dir.path()).unwrap().collect();
    assert_eq!(names.len(), 1, "{names:?}");
}

#[test]
fn identity_is_never_overwritten() {
    let dir = tempfile::tempdir().unwrap();
    let first = create_identity(dir.path()).unwrap();
    let error = create_identity(dir.path()).unwrap_err();
    assert!(matches!(error, IdentityError::Exists { .. }), "{error:?}");
    assert_eq!(load(dir.path()).unwrap().unwrap().host(), first.host());
}

#[test]
fn corrupt_file_is_reported() {
    let dir = tempfile::tempdir().unwrap();
    create_identity(dir.path()).unwrap();
    let path = dir.path().join(FILE);
    let whole = std::fs::read(&path).unwrap();
    for length in 0..whole.len() - 1 {
        std::fs::write(&path, &whole[..length]).unwrap();
        let error = load(dir.path()).unwrap_err();
        assert!(matches!(error, IdentityError::Broken { .. }), "{length}: {error:?}");
    }
    std::fs::write(&path, "{\"format\": 4}").unwrap();
    let error = load(dir.path()).unwrap_err();
    assert!(matches!(error, IdentityError::Newer { format: 4, .. }), "{error:?}");
}

#[test]
fn mismatched_identity_parts_are_rejected() {
    let (one, two) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    create_identity(one.path()).unwrap();
    create_identity(two.path()).unwrap();
    let read = |dir: &tempfile::TempDir| -> serde_json::Value {
        serde_json::from_slice(&std::fs::read(dir.path().join(FILE)).unwrap()).unwrap()
    };
    let (first, second) = (read(&one), read(&two));
    for part in ["key", "certificate", "authority_key", "authority_certificate"] {
        let mut mixed = first.clone();
        mixed[part] = second[part].clone();
        std::fs::write(one.path().join(FILE), mixed.to_string()).unwrap();
        let error = load(one.path()).unwrap_err();
        assert!(matches!(error, IdentityError::Broken { .. }), "{part}: {error:?}");
    }
}

#[test]
fn debug_output_contains_no_key() {
    let dir = tempfile::tempdir().unwrap();
    let identity = create_identity(dir.path()).unwrap();
    let message = format!("{identity:?}");
    assert!(!message.contains(&BASE64.encode(identity.inner.key.serialized_der())), "{message}");
    assert!(message.contains(identity.host().as_str()), "{message}");
}

#[test]
fn row_35_certificate_renews_at_half_lifetime_or_on_invalid_dates() {
    const DAY: u64 = 24 * 3600;
    let identity = Identity::make(NOW).unwrap();
    let at = |identity: &Identity, days: i64| {
        let now = NOW.0.checked_add_signed(days * DAY as i64).unwrap();
        identity.renewed(WallSeconds(now)).unwrap()
    };
    for days in [0, 1, 14] {
        assert!(at(&identity, days).is_none(), "{days}");
    }
    // Half of its lifetime, its end, years without power, and a clock that was wrong when it was created.
    for days in [15, 31, 5 * 365, -2] {
        let renewed = at(&identity, days).unwrap_or_else(|| panic!("{days}"));
        assert_eq!(renewed.host(), identity.host());
        assert_eq!(renewed.cluster(), identity.cluster());
        assert!(at(&renewed, days).is_none(), "{days}");
        let (begins, not_after) = crate::tls::validity(&renewed.inner.certificate).unwrap();
        let now = NOW.0.checked_add_signed(days * DAY as i64).unwrap();
        assert_eq!((now - begins, not_after - now), (DAY, 30 * DAY));
    }
    assert!(identity.renewed(WallSeconds(3600)).unwrap().is_none(), "1970: no time to go by");
    let dir = tempfile::tempdir().unwrap();
    identity.save(dir.path(), &Encryption::default()).unwrap();
    let renewed = at(&identity, 20).unwrap();
    renewed.replace(dir.path(), &Encryption::default()).unwrap();
    assert_eq!(load(dir.path()).unwrap().unwrap().chain(), renewed.chain());
}
