//! Sealing, opening and key rotation.

use std::{fs, os::unix::fs::PermissionsExt as _};

use outbound::{CURRENT_KEY_FILE, Keyring, KeyringError};
use types::{Sealed, Tenant};

fn open(keyring: &Keyring, sealed: &Sealed) -> Result<String, KeyringError> {
    keyring.open(&Tenant::default(), sealed)
}

#[test]
fn sealed_value_opens_only_unchanged_and_for_its_tenant() {
    let dir = tempfile::tempdir().unwrap();
    let keyring = Keyring::create(dir.path()).unwrap();
    let sealed = keyring.seal(&Tenant::default(), &"hunter2").unwrap();

    assert_eq!(open(&keyring, &sealed).unwrap(), "hunter2");
    assert!(!sealed.0.windows(7).any(|bytes| bytes == b"hunter2"));
    assert_ne!(keyring.seal(&Tenant::default(), &"hunter2").unwrap(), sealed, "nonces must differ");
    assert!(matches!(keyring.open::<String>(&"other".parse().unwrap(), &sealed), Err(KeyringError::Corrupt)));
    for position in 0..sealed.0.len() {
        let mut changed = sealed.clone();
        changed.0[position] ^= 1;
        assert!(open(&keyring, &changed).is_err(), "byte {position}");
        assert!(open(&keyring, &Sealed(sealed.0[..position].to_vec())).is_err(), "{position} bytes");
    }
}

#[test]
fn old_key_opens_until_it_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let keyring = Keyring::create(dir.path()).unwrap();
    let old = keyring.seal(&Tenant::default(), &"old").unwrap();

    fs::rename(dir.path().join(CURRENT_KEY_FILE), dir.path().join("old.key")).unwrap();
    fs::write(dir.path().join(CURRENT_KEY_FILE), outbound::generate_key()).unwrap();
    let new = keyring.seal(&Tenant::default(), &"new").unwrap();
    assert_eq!(open(&keyring, &old).unwrap(), "old");
    assert_eq!((keyring.is_current(&old), keyring.is_current(&new)), (false, true));

    fs::remove_file(dir.path().join("old.key")).unwrap();
    assert!(matches!(open(&keyring, &old), Err(KeyringError::UnknownKey)));
    fs::write(dir.path().join("broken.key"), "short").unwrap();
    assert_eq!(open(&keyring, &new).unwrap(), "new");
}

#[test]
fn create_keeps_an_existing_key_and_makes_new_ones_private() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("keyring");
    let sealed = Keyring::create(&dir).unwrap().seal(&Tenant::default(), &"kept").unwrap();

    assert_eq!(open(&Keyring::create(&dir).unwrap(), &sealed).unwrap(), "kept");
    let mode = |path| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode(dir.clone()), mode(dir.join(CURRENT_KEY_FILE))), (0o700, 0o600));
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
}

/// Kubernetes mounts the keys of a Secret as symbolic links.
#[test]
fn linked_keys_are_read_and_a_final_newline_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let (keyring, target) = (Keyring::new(Some(dir.path().to_owned())), dir.path().join("..data"));
    std::os::unix::fs::symlink(&target, dir.path().join(CURRENT_KEY_FILE)).unwrap();
    fs::write(&target, "ab".repeat(32)).unwrap();
    let sealed = keyring.seal(&Tenant::default(), &"linked").unwrap();

    fs::write(&target, "ab".repeat(32) + "\n").unwrap();
    assert_eq!(open(&keyring, &sealed).unwrap(), "linked");
}

#[test]
fn unusable_keyrings_say_what_to_do() {
    let dir = tempfile::tempdir().unwrap();
    let error = |keyring: Keyring| keyring.seal(&Tenant::default(), &"").unwrap_err().to_string();
    assert!(error(Keyring::new(None)).ends_with("start it with --keyring DIR"));
    assert!(error(Keyring::new(Some(dir.path().to_owned()))).contains("current.key: No such file"));
    fs::write(dir.path().join(CURRENT_KEY_FILE), "password").unwrap();
    assert!(error(Keyring::new(Some(dir.path().to_owned()))).ends_with("`openssl rand -base64 32`"));
}
