//! Loads projects with stored variables and encrypted env files.

use super::*;
use crate::project::Project;
use crate::{Failed, LoadOptions, Loaded, load_with_secrets, render_all};

const KEY: &str = include_str!("../../sops/fixtures/key.txt");
const DOTENV: &str = include_str!("../../sops/fixtures/dotenv.env");
const PARTIAL: &str = include_str!("../../sops/fixtures/partial.env");
const BINARY: &str = include_str!("../../sops/fixtures/binary.enc");

/// Loads the project `shop` with one service. The cluster stores `SMTP`, `shop` has `OWN`, and `blog` has `OTHER`.
fn load(service: &str, files: &[(&str, &str)], key: &str) -> Result<Loaded, Failed> {
    let folder = tempfile::tempdir().unwrap();
    let compose = format!("name: shop\nservices:\n  web:\n    image: web\n    {service}\n");
    for (name, text) in files.iter().chain(&[("compose.yaml", compose.as_str())]) {
        std::fs::write(folder.path().join(name), text).unwrap();
    }
    let names = |name: &str| BTreeSet::from([name.to_owned(), KEY_VARIABLE.to_owned()]);
    let sources = SecretSources {
        of_cluster: names("SMTP"),
        of_projects: [("shop".to_owned(), names("OWN")), ("blog".to_owned(), names("OTHER"))]
            .into(),
        keys: Keys::from_text(key.to_owned()),
    };
    let options = LoadOptions { working_directory: folder.path().into(), ..LoadOptions::default() };
    load_with_secrets(&options, &sources)
}

/// Returns a variable of the service, with decrypted values in angle brackets.
fn variable(project: &Project, name: &str) -> String {
    let text = project.services["web"].environment[name].clone().unwrap();
    let values = project.secret_values.0.iter();
    values.fold(text, |text, (id, value)| {
        text.replace(&reference(id), &format!("<{}>", value.as_deref().unwrap_or("locked")))
    })
}

#[test]
fn stored_variables_are_the_last_source() {
    for (template, dotenv, expected) in [
        ("${SMTP:?}", "", "${muster-secret:SMTP}"),
        ("a${OWN:-b}c", "", "a${muster-secret:OWN}c"),
        ("${OTHER:-unset}", "", "unset"),
        ("${SOPS_AGE_KEY:-unset}", "", "unset"),
        ("${SMTP}", "SMTP=own", "own"),
        ("${URL}", "SMTP=own\nURL=a:${SMTP}", "a:own"),
        ("${URL}", "URL=a:${OWN}", "a:${muster-secret:OWN}"),
        ("${URL}", "URL=a:${OTHER:-unset}", "a:unset"),
    ] {
        let loaded =
            load(&format!("environment: ['A={template}']"), &[(".env", dotenv)], "").unwrap();
        assert_eq!(variable(&loaded.project, "A"), expected, "{template} {dotenv}");
        assert_eq!(loaded.warnings, [], "{template} {dotenv}");
    }
    let loaded = load("environment: [OWN, SMTP]", &[(".env", "OWN=")], "").unwrap();
    assert_eq!(variable(&loaded.project, "SMTP"), "${muster-secret:SMTP}");
    assert_eq!(loaded.warnings[0].message, "variable `OWN` is set, so the stored one is not used");
}

#[test]
fn encrypted_file_has_the_variables_of_the_plain_one() {
    for (text, url, quoted) in [
        (DOTENV, "<postgres://app:correct-horse@db/app>", "<two words\nand a line>"),
        (BINARY, "<postgres://app:correct-horse@db/app>", "<two words\nand a line>"),
        (PARTIAL, "postgres://app:<correct-horse>@db/app", "two words\nand a line"),
    ] {
        let inherited = "environment: [URL, QUOTED, DOLLAR, EMPTY]";
        for (service, name) in [("env_file: [my db.env]", "my db.env"), (inherited, ".env")] {
            let loaded = load(service, &[(name, text)], KEY).unwrap();
            let found =
                ["URL", "QUOTED", "DOLLAR", "EMPTY"].map(|it| variable(&loaded.project, it));
            assert_eq!(found, [url, quoted, "<pa$sword>", ""]);
            assert!(!format!("{loaded:?}").contains("horse") && loaded.warnings.is_empty());
        }
    }
}

#[test]
fn project_loads_without_a_key_if_the_names_are_readable() {
    let loaded = load("env_file: [db.env]", &[("db.env", DOTENV)], "").unwrap();
    let found = ["URL", "TAG_unencrypted"].map(|name| variable(&loaded.project, name));
    assert_eq!(found, ["<locked>", "1.2"]);
    let failed = load("env_file: [db.env]", &[("db.env", BINARY)], "").unwrap_err();
    assert!(failed.to_string().contains("cannot decrypt `db.env`: found no age key"), "{failed}");
}

#[test]
fn misplaced_secret_is_refused_without_its_value() {
    for (service, path) in [
        ("ports: ['${DB_PASSWORD}:80']", "ports"),
        ("labels: {a: '${SMTP}'}", "labels.a"),
        ("build: {args: [DB_PASSWORD]}", "build.args.DB_PASSWORD"),
        ("pre_stop: [{command: 'stop ${DB_PASSWORD}'}]", "pre_stop.command"),
    ] {
        let failed = load(service, &[(".env", DOTENV)], KEY).unwrap_err();
        let text = render_all(&failed.diagnostics, false);
        assert_eq!(failed.diagnostics.len(), 1, "{text}");
        assert!(text.contains(&format!("`services.web.{path}` cannot use")), "{text}");
        assert!(!text.contains("horse"), "{text}");
    }
}
