//! Settings, and folders on the local disk. `tests/cluster` has real S3 servers and hung mounts.

use std::fs;

use super::*;

fn open(location: &str) -> Result<Witness, WitnessError> {
    Witness::new(&Settings {
        id: "1".to_owned(),
        location: location.to_owned(),
        ..Settings::default()
    })
}

fn lease(peer: &str) -> Lease {
    Lease { peer: Some(HostId::new(peer)), takeovers: [(u64::MAX, 1)].into(), ..Lease::default() }
}

#[test]
fn invalid_settings_are_refused_without_quoting_them() {
    for (location, message) in [
        ("", "must begin with"),
        ("nas/secret", "must begin with"),
        ("/mnt/\n", "invalid characters"),
        ("s3:", "no HTTP or HTTPS server"),
        ("s3:ftp://host/bucket", "no HTTP or HTTPS server"),
        ("s3://bucket", "no bucket"),
        ("s3:https://me:secret@host/bucket", "credentials"),
        ("s3:host/a b", "may only contain"),
        ("s3:host/bucket/prefix", "`AWS_ACCESS_KEY_ID` is not set"),
    ] {
        let error = open(location).err().unwrap().to_string();
        assert!(error.contains(message) && !error.contains("secret"), "{location}: {error}");
    }
}

#[tokio::test]
async fn damaged_or_wiped_folder_yields_no_lease() {
    let share = tempfile::tempdir().unwrap();
    let folder = share.path().join("muster-witness-1");
    let mut witness = open(share.path().to_str().unwrap()).unwrap();
    let (a, b) = (HostId::new("a"), HostId::new("b"));
    witness.prepare(0).await.unwrap();
    assert_eq!(witness.renew(&a, &lease("b")).await.unwrap(), None);
    assert_eq!(witness.renew(&b, &lease("a")).await.unwrap(), Some(lease("b")));

    let file = folder.join("a.lease");
    fs::write(&file, fs::read_to_string(&file).unwrap().replace("false", "true")).unwrap();
    assert!(matches!(witness.renew(&b, &lease("a")).await, Err(WitnessError::Damaged)));

    fs::remove_dir_all(&folder).unwrap();
    assert!(matches!(witness.renew(&b, &lease("a")).await, Err(WitnessError::MissingFolder)));
    assert!(!folder.exists());
}
