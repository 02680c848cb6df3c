//! Exports into the folder of an earlier one.

use super::*;

const FORMATS: [Format<'_>; 3] =
    [Format::Manifests, Format::Kustomize(&[]), Format::Helm { raw: None, active: &[] }];

fn export_after(earlier: &[File], format: Format<'_>, value: &Value) -> (Vec<File>, Migration) {
    let inputs = Inputs { earlier: Choices::read(earlier).unwrap(), ..Inputs::default() };
    let (export, migration) = convert(
        &loaded(&project(value.clone())),
        format,
        &FakeDisk::default(),
        &Options::default(),
        &inputs,
    );
    (export.files, migration)
}

fn text<'a>(files: &'a [File], suffix: &str) -> &'a str {
    &files
        .iter()
        .find(|file| file.path.ends_with(suffix))
        .unwrap_or_else(|| panic!("no {suffix}"))
        .text
}

fn claims(migration: &Migration) -> Vec<(&str, &str, &Value)> {
    migration
        .data
        .iter()
        .map(|copy| (&*copy.claim, &*copy.sub_path, &copy.manifest["spec"]))
        .collect()
}

fn database(replicas: u32) -> Value {
    let volumes = json!([
        {"type": "volume", "source": "pg_data", "target": "/data"},
        {"type": "volume", "source": "archive", "target": "/archive"},
        {"type": "bind", "source": "/src/dumps", "target": "/dumps"},
    ]);
    json!({
        "services": {"db": {"image": "postgres", "scale": replicas, "volumes": volumes}},
        "volumes": {"pg_data": {"name": "app_pg_data"}, "archive": {"name": "app_archive"}},
    })
}

fn with_backup(mut value: Value) -> Value {
    let db = value["services"]["db"].take();
    value["services"] = json!({"backup": {"image": "busybox", "volumes": db["volumes"]}, "db": db});
    value
}

#[test]
fn claims_do_not_depend_on_other_services() {
    for replicas in [1, 2] {
        let (_, before) = export_after(&[], Format::Manifests, &database(replicas));
        let (_, after) = export_after(&[], Format::Manifests, &with_backup(database(replicas)));
        assert_eq!(claims(&before).len(), 3);
        assert_eq!(claims(&before), claims(&after));
    }
}

#[test]
fn claim_templates_are_kept_with_and_without_the_record() {
    for (format, has_record) in
        FORMATS.into_iter().flat_map(|format| [(format, true), (format, false)])
    {
        let (mut first, before) = export_after(&[], format, &database(2));
        first.retain(|file| has_record || file.path != Choices::FILE);
        let (second, after) = export_after(&first, format, &with_backup(database(1)));
        assert_eq!(claims(&before), claims(&after));
        let templates = |files| {
            text(files, "db-statefulset.yaml").split_once("volumeClaimTemplates").unwrap().1
        };
        assert_eq!(templates(&first), templates(&second));
        let backup = text(&second, "backup-deployment.yaml");
        assert!(
            backup.contains("claimName: pg-data-db-0") && backup.contains("subPath: data"),
            "{backup}"
        );
    }
}

#[test]
fn folder_outside_the_project_keeps_its_claim_in_another_checkout() {
    let at = |source: &str| json!({"services": {"web": {"image": "a", "volumes": [{"type": "bind", "source": source, "target": "/data"}]}}});
    let (first, before) = export_after(&[], Format::Manifests, &at("/home/a/photos"));
    let (_, after) = export_after(&first, Format::Manifests, &at("/builds/photos"));
    assert_eq!(claims(&before), claims(&after));
}

#[test]
fn renamed_volume_is_reported() {
    let (first, _) = export_after(&[], Format::Manifests, &database(1));
    let renamed =
        serde_json::from_str(&database(1).to_string().replace("pg_data", "other")).unwrap();
    let (second, _) = export_after(&first, Format::Manifests, &renamed);
    assert!(text(&second, "MIGRATION.md").contains("the data of `pg_data` is no longer mounted"));
}

#[test]
fn damaged_record_is_refused() {
    for text in ["", "{}", "<<<<<<< HEAD"] {
        let error =
            Choices::read(&[File { path: Choices::FILE.to_owned(), text: text.to_owned() }])
                .unwrap_err();
        assert!(error.starts_with("`.muster-choices` is invalid"), "{error}");
    }
}

#[test]
fn pods_and_jobs_change_with_their_secret_but_reveal_nothing_about_it() {
    let with = |password: &str| {
        let environment = json!({"PASSWORD": password});
        json!({"services": {"web": {"image": "a", "environment": environment}, "seed": {"image": "a", "environment": environment}}})
    };
    for format in [Format::Manifests, Format::Kustomize(&[])] {
        let (first, _) = export_after(&[], format, &with("first"));
        assert_eq!(export_after(&first, format, &with("first")).0, first);
        let [mut second, mut other] =
            ["second", "other"].map(|password| export_after(&first, format, &with(password)).0);
        assert_ne!(text(&first, "web-deployment.yaml"), text(&second, "web-deployment.yaml"));
        let job = |files: &[File]| {
            files.iter().find(|file| file.path.ends_with("-job.yaml")).unwrap().path.clone()
        };
        assert_ne!(job(&first), job(&second));
        for files in [&mut second, &mut other] {
            files.retain(|file| !file.path.contains("secrets/"));
        }
        assert_eq!(second, other);
    }
}

#[test]
fn tag_of_the_file_is_kept_until_the_image_changes() {
    let services = json!({"web": {"image": "shop:1", "build": {"context": "/src"}}, "worker": {"image": "shop:1"}});
    let loaded = loaded(&project(json!({"services": services})));
    let mut files = Vec::new();
    for (digest, image) in [("aa", "shop:1"), ("aa", "shop:1"), ("bb", "shop:1-bb")] {
        let build_digests = [("web".to_owned(), digest.to_owned())].into();
        let inputs =
            Inputs { earlier: Choices::read(&files).unwrap(), build_digests, ..Inputs::default() };
        files =
            convert(&loaded, Format::Manifests, &FakeDisk::default(), &Options::default(), &inputs)
                .0
                .files;
        for workload in ["web-deployment.yaml", "worker-deployment.yaml"] {
            assert!(
                text(&files, workload).contains(&format!("image: {image}\n")),
                "{workload}: {image}"
            );
        }
    }
}

#[test]
fn anonymous_volume_keeps_one_claim_for_all_its_users() {
    let db = json!({"image": "a", "volumes": [{"type": "volume", "target": "/var/db"}]});
    for format in FORMATS {
        let (mut first, before) = export_after(&[], format, &json!({"services": {"db": db}}));
        first.retain(|file| file.path != Choices::FILE);
        let services = json!({"backup": {"image": "a", "volumes_from": ["db"]}, "db": db});
        let (_, after) = export_after(&first, format, &json!({"services": services}));
        assert_eq!(claims(&before), claims(&after));
        assert_eq!(
            after.data[0].source,
            DataSource::Anonymous { service: "db".into(), target: "/var/db".into() }
        );
        assert_eq!(after.data[0].services, ["backup", "db"]);
    }
}

#[test]
fn replicas_do_not_share_an_anonymous_volume() {
    let with = |scale: u32| json!({"services": {"db": {"image": "a", "scale": scale, "volumes": [{"type": "volume", "target": "/db"}]}}});
    let (first, _) = export_after(&[], Format::Manifests, &with(1));
    let (second, after) = export_after(&first, Format::Manifests, &with(2));
    assert_eq!(after.data, []);
    assert!(text(&second, "MIGRATION.md").contains("is only mounted with one replica"));
}

#[test]
fn image_volume_without_a_mount_is_reported() {
    let cases = [
        (json!({"image": "postgres:15"}), Some("/var/lib/postgresql/data")),
        (json!({"build": {"dockerfile_inline": "FROM a\nVOLUME [\"/srv\"]"}}), Some("/srv")),
        (
            json!({"image": "mysql", "volumes": [{"type": "volume", "target": "/var/lib/mysql"}]}),
            None,
        ),
    ];
    for (service, expected) in cases {
        let (files, _) =
            export_after(&[], Format::Manifests, &json!({"services": {"db": service}}));
        let note = text(&files, "MIGRATION.md").split_once("its image keeps data in `");
        assert_eq!(note.and_then(|(_, rest)| rest.split('`').next()), expected);
    }
}

#[test]
fn service_keeps_its_cluster_address_without_known_ports() {
    let with = |expose: &[&str]| json!({"services": {"api": {"image": "a", "expose": expose, "deploy": {"endpoint_mode": "vip"}}}});
    for format in FORMATS {
        for has_record in [true, false] {
            let (mut first, _) = export_after(&[], format, &with(&["9091", "53/udp"]));
            first.retain(|file| has_record || file.path != Choices::FILE);
            let (second, _) = export_after(&first, format, &with(&[]));
            assert_eq!(text(&first, "api-service.yaml"), text(&second, "api-service.yaml"));
        }
    }
}
