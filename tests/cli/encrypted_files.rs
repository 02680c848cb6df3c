//! Configs, secrets and mounted files that SOPS has encrypted, with a real agent and a fake engine.

use std::collections::BTreeMap;

use data_encoding::BASE64;

use crate::access::operators::{Host, assert_ok};
use crate::git_deploys::{Repository, web};
use crate::harness::isolated;
use crate::secret_variables::{KEY, created};

pub(crate) const PASSWORD: &str = include_str!("../../src/sops/fixtures/files/password.txt.sops");
const SETTINGS: &str = include_str!("../../src/sops/fixtures/files/app.yaml.sops");
const FILES: [(&str, &str); 4] = [
    ("pw.txt", PASSWORD),
    ("app.yaml", SETTINGS),
    ("conf/app.yaml", SETTINGS),
    ("own.txt", PASSWORD),
];
const KEYS: &str =
    "secrets: [pw]\n    configs: [app]\n    volumes: ['./conf:/conf:ro', './own.txt:/own.txt']";
const OBJECTS: &str = "secrets: {pw: {file: pw.txt}}\nconfigs: {app: {file: app.yaml}}\n";

/// Returns the secret files of the container by path.
fn secret_files(host: &Host) -> BTreeMap<String, String> {
    let files = created(host, "shop").unwrap().files.into_iter().filter(|file| file.secret);
    let text =
        |content: &str| String::from_utf8(BASE64.decode(content.as_bytes()).unwrap()).unwrap();
    files.map(|file| (file.target, text(&file.content))).collect()
}

#[track_caller]
fn assert_decrypted(host: &Host) {
    let password = include_str!("../../src/sops/fixtures/files/password.txt");
    let settings = include_str!("../../src/sops/fixtures/files/app.yaml.expected");
    let expected = [
        ("/app", settings),
        ("/conf/app.yaml", settings),
        ("/own.txt", password),
        ("/run/secrets/pw", password),
    ];
    assert_eq!(
        secret_files(host),
        expected.map(|(path, text)| (path.to_owned(), text.to_owned())).into()
    );
}

#[test]
fn container_gets_the_plaintext_or_nothing() {
    isolated(|| {
        let host = Host::initialized();
        FILES.iter().for_each(|(path, content)| host.write(path, content));
        host.write("compose.yaml", &(web("nginx:1.27", KEYS) + OBJECTS));
        for command in ["check", "plan", "up"] {
            let ended = host.run(command);
            let text = format!("{}{}", ended.stdout, ended.stderr);
            assert!(ended.code != 0 && text.contains("cannot decrypt `./pw.txt`"), "{ended:?}");
        }
        host.write("../.config/sops/age/keys.txt", KEY);
        host.succeeds("up");
        assert_decrypted(&host);
        assert!(!format!("{:?}", host.succeeds("config --source")).contains("correct horse"));
        host.refuses("export --to kubernetes --stdout", "cannot export the encrypted file");

        host.write("pw.txt", &PASSWORD[..PASSWORD.len() / 2]);
        host.refuses("up", "its JSON is damaged");
        assert_decrypted(&host);
    });
}

#[test]
fn ciphertext_is_only_mounted_on_request_or_with_a_warning() {
    isolated(|| {
        let host = Host::initialized();
        FILES.iter().for_each(|(path, content)| host.write(path, content));
        host.write("compose.yaml", &web("nginx:1.27", "volumes: ['./conf:/conf']"));
        host.run("plan").assert_exit(2, "`conf/app.yaml` is mounted as ciphertext");
        host.write(
            "compose.yaml",
            &(web("nginx:1.27", "secrets: [pw]\n    x-sops: false") + OBJECTS),
        );
        host.succeeds("up");
        assert_eq!(secret_files(&host)["/run/secrets/pw"], PASSWORD);
    });
}

#[test]
fn git_app_decrypts_its_files_with_the_stored_key() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        for (path, content) in FILES {
            repository.commit(path, content);
        }
        repository.commit("compose.yaml", &(web("nginx:1.27", KEYS) + OBJECTS));
        let follow = format!("git add {}", repository.path());
        host.refuses(&follow, "muster secret create --variable SOPS_AGE_KEY");
        assert_ok(&host.run_with_input("secret create SOPS_AGE_KEY --variable", KEY));
        host.succeeds(&follow);
        assert_decrypted(&host);
    });
}
