//! Which key file is used, and what happens when it is missing.

use std::os::unix::fs::PermissionsExt;

use super::*;
use crate::identity::Identity;
use muster_model::WallSeconds;

/// Creates a state folder below a temporary one.
fn state_folder() -> (tempfile::TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let folder = dir.path().canonicalize().unwrap().join("data");
    std::fs::create_dir(&folder).unwrap();
    (dir, folder)
}

/// Finds the encryption, and makes this host a member with it.
fn member(folder: &Path, choice: &StateKeyChoice) -> Identity {
    let encryption = find(folder, choice, None).unwrap();
    let identity = Identity::make(WallSeconds(1_790_000_000)).unwrap();
    identity.save(folder, &encryption).unwrap();
    identity
}

#[track_caller]
fn key_file_of(encryption: &Encryption) -> &Path {
    assert!(encryption.is_on());
    encryption.key().unwrap().file()
}

#[test]
fn default_key_is_outside_the_state_folder() {
    let (default, other) = (Path::new("/var/lib/muster"), Path::new("/srv/muster"));
    assert_eq!(default_file(default), Path::new("/etc/muster/state.key"));
    assert_eq!(default_file(other), Path::new("/srv/muster.key"));
    assert_eq!(default_file(Path::new("/srv/muster/")), Path::new("/srv/muster.key"));
}

#[test]
fn key_is_created_once_with_owner_only_permissions() {
    let (_dir, folder) = state_folder();
    let encryption = find(&folder, &StateKeyChoice::Default, None).unwrap();
    let file = folder.with_extension("key");
    assert_eq!(key_file_of(&encryption), file);
    assert_eq!(std::fs::metadata(&file).unwrap().permissions().mode() & 0o777, 0o600);
    let text = std::fs::read(&file).unwrap();
    find(&folder, &StateKeyChoice::Default, None).unwrap();
    assert_eq!(std::fs::read(&file).unwrap(), text);
}

#[test]
fn custom_key_file_is_remembered() {
    let (dir, folder) = state_folder();
    let file = dir.path().join("other disk/key");
    let identity = member(&folder, &StateKeyChoice::File(file.clone()));
    let encryption = find(&folder, &StateKeyChoice::Default, None).unwrap();
    assert_eq!(key_file_of(&encryption), file);
    let encryption = find(&folder, &StateKeyChoice::None, None).unwrap();
    let loaded = Identity::load(&folder, &encryption).unwrap().unwrap();
    assert_eq!(loaded.host(), identity.host());
    loaded.convert(&folder, &encryption).unwrap();
    let loaded = Identity::load(&folder, &Encryption::default()).unwrap().unwrap();
    assert_eq!(loaded.host(), identity.host());
}

#[test]
fn systemd_credential_takes_precedence() {
    let (dir, folder) = state_folder();
    let identity = member(&folder, &StateKeyChoice::Default);
    let credentials = dir.path().join("credentials");
    std::fs::create_dir(&credentials).unwrap();
    // A service may have other credentials.
    let encryption = find(&folder, &StateKeyChoice::Default, Some(&credentials)).unwrap();
    assert_eq!(key_file_of(&encryption), folder.with_extension("key"));
    let credential = credentials.join(CREDENTIAL_NAME);
    std::fs::rename(folder.with_extension("key"), &credential).unwrap();
    let encryption = find(&folder, &StateKeyChoice::Default, Some(&credentials)).unwrap();
    assert_eq!(key_file_of(&encryption), credential);
    let loaded = Identity::load(&folder, &encryption).unwrap().unwrap();
    assert_eq!(loaded.host(), identity.host());
}

#[test]
fn missing_or_wrong_key_fails_without_changes() {
    let (_dir, folder) = state_folder();
    member(&folder, &StateKeyChoice::Default);
    let file = folder.with_extension("key");
    let other = format!("{}\n", "0".repeat(64));
    std::fs::write(&file, &other).unwrap();
    let encryption = find(&folder, &StateKeyChoice::Default, None).unwrap();
    let error = Identity::load(&folder, &encryption).unwrap_err();
    let names = |text: &str| text.contains(file.to_str().unwrap());
    assert!(matches!(error, IdentityError::Locked { .. }) && names(&error.to_string()), "{error}");
    assert!(error.hint().unwrap().contains("--state-key"));
    std::fs::write(&file, "no key").unwrap();
    let error = find(&folder, &StateKeyChoice::Default, None).unwrap_err();
    assert!(matches!(error, StateKeyError::Invalid { .. }) && names(&error.to_string()), "{error}");
    std::fs::remove_file(&file).unwrap();
    for choice in
        [StateKeyChoice::Default, StateKeyChoice::None, StateKeyChoice::File(file.clone())]
    {
        let error = find(&folder, &choice, None).unwrap_err();
        assert!(matches!(error, StateKeyError::Missing { .. }), "{error:?}");
        assert!(names(&error.to_string()) && error.hint().unwrap().contains("restore"), "{error}");
    }
    assert!(!file.exists(), "a new key would hide that the old one is missing");
}

#[test]
fn creation_failure_is_tolerated_only_for_the_default_file() {
    let (dir, folder) = state_folder();
    // A folder exists where the new file would be written first.
    let file = dir.path().join("chosen");
    std::fs::create_dir(dir.path().join("chosen.new")).unwrap();
    std::fs::create_dir(folder.with_extension("key.new")).unwrap();
    let error = find(&folder, &StateKeyChoice::File(file), None).unwrap_err();
    assert!(matches!(error, StateKeyError::File { doing: "create", .. }), "{error:?}");
    let encryption = find(&folder, &StateKeyChoice::Default, None).unwrap();
    assert!(!encryption.is_on());
}
