//! SOPS 3.13 wrote the files in `fixtures/` from `plain.env`:
//!
//! | file | options of `sops encrypt` |
//! |---|---|
//! | `dotenv.env` | two recipients |
//! | `partial.env` | `--mac-only-encrypted --encrypted-regex 'PASSWORD\|DOLLAR'` |
//! | `binary.enc` | `--input-type binary --output-type binary`, the default for unknown extensions |
//! | `other.yaml` | `--output-type yaml` |
//! | `groups.env` | two `key_groups` |
//! | `ssh.env` | an SSH key as the only recipient |
//!
//! It wrote `files/NAME.sops` from `files/NAME`, with its defaults. `files/NAME.expected` is what muster makes of that,
//! which Python's parsers read like the output of `sops decrypt`.

use std::collections::BTreeMap;

use super::*;

const KEY: &str = include_str!("fixtures/key.txt");
const PLAIN: &str = include_str!("fixtures/plain.env");
const DOTENV: &str = include_str!("fixtures/dotenv.env");
const PARTIAL: &str = include_str!("fixtures/partial.env");
const BINARY: &str = include_str!("fixtures/binary.enc");

fn decrypt_with(text: &str, key: &str) -> Result<String, SopsError> {
    EncryptedFile::parse(text)?.expect("it is encrypted").decrypt(&Keys::from_text(key.to_owned()))
}

fn entries(text: &str) -> Vec<&str> {
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).collect()
}

fn line_of<'t>(text: &'t str, start: &str) -> &'t str {
    text.lines().find(|line| line.starts_with(start)).unwrap()
}

#[test]
fn files_of_the_real_sops_decrypt() {
    for text in [DOTENV, PARTIAL, BINARY] {
        for text in [text.to_owned(), text.replace('\n', "\r\n")] {
            assert_eq!(entries(&decrypt_with(&text, KEY).unwrap()), entries(PLAIN), "{text}");
        }
    }
}

#[test]
fn plain_file_is_not_encrypted() {
    for text in [PLAIN, "sops_version=3\n", "# ENC[AES256_GCM,…] is a value of SOPS\nA=1\n"] {
        assert!(EncryptedFile::parse(text).unwrap().is_none(), "{text}");
    }
}

#[test]
fn changes_without_sops_are_detected() {
    let (password, dollar) = (line_of(DOTENV, "DB_PASSWORD"), line_of(DOTENV, "DOLLAR"));
    for (text, part) in [
        (DOTENV.replace("=1.2", "=1.3"), "the MAC"),
        (DOTENV.replace(password, ""), "the MAC"),
        (DOTENV.replace(password, "DB_PASSWORD=guess"), "the MAC"),
        (format!("NEW=1\n{DOTENV}"), "the MAC"),
        (format!("{dollar}\n{}", DOTENV.replace(dollar, "")), "the MAC"),
        (format!("{DOTENV}sops_mac_only_encrypted=true\n"), "the MAC"),
        (DOTENV.replace("lastmodified=2", "lastmodified=1"), "the MAC"),
        (PARTIAL.replace(line_of(PARTIAL, "DOLLAR"), ""), "the MAC"),
        (DOTENV.replace("DB_PASSWORD=", "OTHER="), "the value of `OTHER`"),
        (DOTENV.replace(line_of(DOTENV, "sops_mac"), ""), "its metadata"),
        (password.to_owned(), "its metadata"),
        (DOTENV.replace('\n', "\r"), "its metadata"),
        (DOTENV.replace("=ENC", "=\"ENC").replace("]\n", "]\"\n"), "the value of `DB_PASSWORD`"),
        (BINARY[..BINARY.len() / 2].to_owned(), "its JSON"),
    ] {
        let error = decrypt_with(&text, KEY).unwrap_err();
        assert!(error.to_string().starts_with(part) && !error.lacks_key(), "{error}: {text}");
    }
    assert!(decrypt_with(&PARTIAL.replace("=1.2", "=1.3"), KEY).is_ok(), "its MAC leaves that out");
}

#[test]
fn unsupported_files_and_missing_keys_name_the_cause() {
    let other = decrypt_with(include_str!("fixtures/other.yaml"), KEY);
    assert_eq!(other, Err(SopsError::OtherFormat));
    assert_eq!(decrypt_with(include_str!("fixtures/groups.env"), KEY), Err(SopsError::OtherKeys));
    let error = decrypt_with(DOTENV, "").unwrap_err().to_string();
    assert!(error.starts_with("found no age key for `age1") && error.contains("` or `age1"));
    let error = decrypt_with(DOTENV, "AGE-SECRET-KEY-1TYPO").unwrap_err().to_string();
    assert!(error.contains("`SOPS_AGE_KEY`") && !error.contains("TYPO"), "{error}");
}

#[test]
fn file_for_an_ssh_key_needs_an_age_recipient() {
    assert_eq!(decrypt_with(include_str!("fixtures/ssh.env"), KEY), Err(SopsError::OtherKeys));
}

fn fixture(name: &str) -> Vec<u8> {
    std::fs::read(format!("{}/fixtures/files/{name}", env!("CARGO_MANIFEST_DIR"))).unwrap()
}

fn decrypt_named(name: &str, content: &[u8]) -> Result<Option<Vec<u8>>, SopsError> {
    decrypt_file(name.as_ref(), content, &Keys::from_text(KEY.to_owned()))
}

#[test]
fn files_decrypt_in_each_format() {
    let structured = ["app.yaml", "app.json", "data.json", "app.ini"];
    let structured = structured.map(|name| (name, format!("{name}.expected")));
    let whole = ["password.txt", "key.der"].map(|name| (name, name.to_owned()));
    for (name, expected) in structured.into_iter().chain(whole) {
        let encrypted = String::from_utf8(fixture(&format!("{name}.sops"))).unwrap();
        for text in [encrypted.clone(), encrypted.replace('\n', "\r\n")] {
            let plain = decrypt_named(name, text.as_bytes()).unwrap().unwrap();
            assert!(plain == fixture(&expected), "{name}: {}", String::from_utf8_lossy(&plain));
        }
        assert_eq!(decrypt_named(name, &fixture(name)), Ok(None), "{name}");
    }
    let plain = decrypt_named("a.env", DOTENV.as_bytes()).unwrap().unwrap();
    assert_eq!(entries(str::from_utf8(&plain).unwrap()), entries(PLAIN));
    assert_eq!(decrypt_named("notes.md", b"A value looks like ENC[AES256_GCM,data:...]"), Ok(None));
}

#[test]
fn changed_or_truncated_file_is_refused_in_each_format() {
    for name in ["app.yaml", "app.json", "app.ini"] {
        let text = String::from_utf8(fixture(&format!("{name}.sops"))).unwrap();
        let password = text.lines().find(|line| line.contains("password")).unwrap();
        for changed in [
            text.replace("visible", "changed"),
            text.replace(password, ""),
            text.replace("password", "other"),
            text.replace(password, &password.replace("type:str", "type:int")),
            text[..text.find("sops").unwrap()].to_owned(),
        ]
        .iter()
        // INI has no types.
        .filter(|changed| name != "app.ini" || !changed.contains("type:int"))
        {
            let error = decrypt_named(name, changed.as_bytes()).unwrap_err();
            assert!(!error.lacks_key(), "{error}: {changed}");
        }
    }
}

#[test]
fn keys_are_found_where_sops_keeps_them() {
    let environment = |pairs: &[(&str, &str)]| -> BTreeMap<String, String> {
        pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    };
    let plain = environment(&[("HOME", "/home"), ("AppData", "/roaming")]);
    let xdg =
        environment(&[("HOME", "/home"), ("APPDATA", "/roaming"), ("XDG_CONFIG_HOME", "/xdg")]);
    for (os, default, with_xdg) in [
        ("linux", "/home/.config", "/xdg"),
        ("macos", "/home/Library/Application Support", "/xdg"),
        ("windows", "/roaming", "/roaming"),
    ] {
        assert_eq!(keys::configuration_folder(os, &plain), Some(default.into()));
        assert_eq!(keys::configuration_folder(os, &xdg), Some(with_xdg.into()));
    }
    let with_command = |command: &str| {
        let keys = Keys::from_environment(&environment(&[("SOPS_AGE_KEY_CMD", command)]));
        decrypt_file("a.env".as_ref(), DOTENV.as_bytes(), &keys)
    };
    assert!(
        with_command(&format!("cat '{}/fixtures/key.txt'", env!("CARGO_MANIFEST_DIR"))).is_ok()
    );
    let error = with_command("false").unwrap_err().to_string();
    assert!(error.contains("`SOPS_AGE_KEY_CMD`: `false` failed"), "{error}");
}
