//! `muster export`: the folder it writes, its report, and what it refuses.

use std::fs;

use crate::harness::{Sandbox, check};

const SHOP: &str = "\
services:
  web:
    image: nginx:${TAG:-1.27}
    ports: [\"8080:80\"]
    environment: {DB_PASSWORD: hunter2, LEVEL: \"${LEVEL:-info}\"}
    logging: {driver: syslog}
  debug:
    image: busybox
    profiles: [debug]
volumes: {data: }
";

fn files(sandbox: &Sandbox, folder: &str) -> Vec<String> {
    fn walk(at: &std::path::Path, below: &str, found: &mut Vec<String>) {
        for entry in fs::read_dir(at).unwrap() {
            let entry = entry.unwrap();
            let name = format!("{below}{}", entry.file_name().to_string_lossy());
            if entry.path().is_dir() {
                walk(&entry.path(), &format!("{name}/"), found);
            } else {
                found.push(name);
            }
        }
    }
    let mut found = Vec::new();
    walk(&sandbox.project().join(folder), "", &mut found);
    found.sort();
    found
}

#[test]
fn each_format_writes_a_folder_with_a_report() {
    let sandbox = Sandbox::with_file(SHOP);
    let plain = sandbox.succeeds("export --to kubernetes -o plain");
    assert!(plain.stderr.contains("`services.web.logging.driver` at compose.yaml:6 is ignored"));
    let ours = [
        ".gitignore",
        ".muster-choices",
        ".muster-export",
        "MIGRATION.md",
        "apply.sh",
        "secrets/.muster-digests",
        "secrets/web-secret.yaml",
        "web-deployment.yaml",
        "web-lb-service.yaml",
        "web-service.yaml",
    ];
    assert_eq!(files(&sandbox, "plain"), ours);
    let text = fs::read_to_string(sandbox.project().join("plain/web-deployment.yaml")).unwrap();
    assert!(text.starts_with("# From `services.web` (compose.yaml:2).\n"), "{text}");
    assert!(!text.contains("hunter2"), "{text}");
    check(&sandbox.run("export --validate plain"), 0, "", "checked 4 files; found no problems\n");

    sandbox.succeeds("export --to kustomize -o tree");
    let tree = files(&sandbox, "tree");
    for path in ["base/kustomization.yaml", "overlays/debug/kustomization.yaml"] {
        assert!(tree.iter().any(|file| file == path), "{tree:?}");
    }

    sandbox.succeeds("export --to helm -o chart");
    let values = fs::read_to_string(sandbox.project().join("chart/values.yaml")).unwrap();
    assert!(values.contains("LEVEL: info") && values.contains("TAG: "), "{values}");
    assert!(!values.contains("hunter2"), "{values}");
}

#[test]
fn export_stops_on_strict_mode_or_modified_files() {
    let sandbox = Sandbox::with_file(SHOP);
    sandbox.exits("export --to kubernetes -o out --strict", 1);
    assert!(!sandbox.project().join("out").exists(), "nothing is written");
    sandbox.succeeds("export --to kubernetes -o out");
    sandbox.write("out/web-service.yaml", "changed");
    sandbox.run("export --to kubernetes -o out").assert_exit(1, "web-service.yaml");
    sandbox.write("own/file", "theirs");
    assert_eq!(sandbox.run("export --to kubernetes -o own").code, 1);
}

#[test]
fn damaged_choices_fail_even_with_force() {
    let sandbox = Sandbox::with_file(SHOP);
    sandbox.succeeds("export --to kubernetes -o out");
    sandbox.write("out/.muster-choices", "<<<<<<< HEAD");
    sandbox.run("export --to kubernetes -o out --force").assert_exit(1, ".muster-choices");
}

#[test]
fn image_tag_follows_the_context_but_not_the_export_in_it() {
    let sandbox = Sandbox::with_file("services: {web: {build: .}}");
    sandbox.write("Dockerfile", "FROM scratch\nCOPY . .");
    let export = || {
        sandbox.succeeds("export --to kubernetes -o deploy/out");
        fs::read_to_string(sandbox.project().join("deploy/out/web-deployment.yaml")).unwrap()
    };
    let first = export();
    assert_eq!(export(), first);
    sandbox.write("app.py", "");
    assert_ne!(export(), first);
}

#[test]
fn export_prints_objects_and_a_machine_readable_report() {
    let sandbox = Sandbox::with_file(SHOP);
    let printed = sandbox.run("export --to kubernetes --stdout -q");
    assert_eq!((printed.code, printed.stderr.as_str()), (0, ""));
    assert_eq!(printed.stdout.matches("\nkind: ").count(), 4, "{}", printed.stdout);
    let json = sandbox.run("export --to kubernetes -o out --json").json();
    let keys = json["keys"].as_array().unwrap();
    assert!(keys.iter().any(|key| key["path"] == "services.web.ports.published"));
    let check = sandbox.run("check --target kubernetes --json").json();
    assert_eq!(check["summary"], json["summary"]);
}
