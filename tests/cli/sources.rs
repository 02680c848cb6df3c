//! The files that the cluster keeps for an app: `config --source`, and edits through the dashboard's API.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use data_encoding::BASE64;
use serde_json::{Value, json};

use crate::access::operators::{Host, assert_ok};
use crate::browser::{link, request_json, sign_in};
use crate::git_deploys::{Repository, version, web};
use crate::harness::{Sandbox, isolated, wait_until};
use crate::secret_variables::{ENCRYPTED, KEY, await_password, invite};

/// Uses every kind of file.
const PROJECT: [(&str, &str); 10] = [
    (
        "compose.yaml",
        "\u{feff}# The shop\r
include: [parts/api.yaml]\r
services:\r
  web:\r
    extends: {file: ../common.yaml, service: base}\r
    env_file: [web.env, {path: absent.env, required: false}]\r
    environment: [INHERITED, 'A=${FROM_SHELL}', 'B=${FROM_FILE}']\r
    volumes: ['./html:/html:ro', './start.sh:/start.sh', './data:/data']\r
    secrets: [key]\r
secrets: {key: {file: key}}\r
",
    ),
    ("compose.override.yaml", "services: {web: {user: '7'}}"),
    ("parts/api.yaml", "services: {api: {build: {context: ../api, args: {T: '${BUILD_TOKEN}'}}}}"),
    ("../common.yaml", "services: {base: {image: 'nginx:1.27'}}"),
    (".env", "FROM_FILE=1 # one\nMUSTER_HOST=one\n"),
    ("web.env", "C=3"),
    ("key", "s3cret\0"),
    ("start.sh", "#!/bin/sh\n"),
    ("html/index.html", "hello"),
    ("html/a/empty", ""),
];

/// A person in the dashboard's editor for `shop`.
struct Editor(String);

impl Editor {
    fn new(host: &Host, name_and_role: &str) -> Self {
        host.succeeds("dashboard enable");
        Self(sign_in(&link(host, name_and_role)))
    }

    fn open(&self) -> Value {
        request_json(&self.0, "apps/shop/sources/current", None)
    }

    /// Returns the request that replaces a text in a file.
    fn change(&self, name: &str, from: &str, to: &str) -> Value {
        let view = self.open();
        let path = format!("{}/{name}", view["source"]["directory"].as_str().unwrap());
        let content = view["source"]["files"][&path]["content"].as_str().unwrap();
        let text = String::from_utf8(BASE64.decode(content.as_bytes()).unwrap()).unwrap();
        assert!(text.contains(from), "{text}");
        let files = json!({path: text.replace(from, to)});
        json!({"action": "edit", "base": view["hash"], "expected": view["revision"], "files": files})
    }

    fn apply(&self, request: Value) -> Value {
        request_json(&self.0, "apps/shop/apply", Some(request))
    }

    /// Returns true if the edit has made a new revision.
    #[track_caller]
    fn edit(&self, name: &str, from: &str, to: &str) -> bool {
        let response = self.apply(self.change(name, from, to));
        assert!(response["changed"].is_boolean(), "{response}");
        response["changed"] == true
    }
}

#[track_caller]
fn assert_refused(response: &Value, reason: &str) {
    assert!(response["message"].as_str().is_some_and(|it| it.contains(reason)), "{response}");
}

fn write_project(machine: &mut Sandbox) {
    PROJECT.iter().for_each(|(name, text)| machine.write(name, text));
    machine.write("api/Dockerfile", "FROM nginx:1.27");
    for name in ["INHERITED", "FROM_SHELL", "BUILD_TOKEN", "UNRELATED"] {
        machine.set(name, &format!("{name} $value"));
    }
}

fn read(machine: &Sandbox, path: &str) -> String {
    fs::read_to_string(machine.project().join(path)).unwrap()
}

#[test]
fn files_come_back_unchanged_and_an_edit_means_the_same_as_up() {
    isolated(|| {
        let mut host = Host::initialized();
        let mut laptop = invite(&host, "olga --role operator", "");
        write_project(&mut laptop);
        write_project(&mut host.sandbox);
        let editor = Editor::new(&host, "otto --role operator");
        for machine in [&laptop, &host.sandbox] {
            // The cluster still has the laptop's `./data` when the host deploys its own.
            machine.succeeds("up -d --yes");
            machine.succeeds("config --source -o back");
            for (name, text) in PROJECT {
                assert_eq!(read(machine, &format!("back/shop/{name}")), text);
            }
            let shell = "FROM_SHELL=\"FROM_SHELL \\$value\"\nINHERITED=\"INHERITED \\$value\"\n";
            assert_eq!(read(machine, "back/shop/muster-shell.env"), shell);
            let env = fs::metadata(machine.project().join("back/shop/.env")).unwrap();
            assert_eq!(env.permissions().mode() & 0o777, 0o600);
            machine.refuses("config --source -o back", "name a new folder");

            assert!(!editor.edit("compose.yaml", "# The shop", "# Our shop"));
            assert!(machine.succeeds("config --source").stdout.contains("# Our shop"));
            assert_refused(
                &editor.apply(editor.change("parts/api.yaml", "T:", "U:")),
                "no image can be built",
            );
            assert!(
                editor.edit("html/index.html", "hello", "bye") && editor.edit(".env", "=1", "=2")
            );
            machine.run("plan").assert_exit(2, "which were edited in the dashboard");
            machine.write("html/index.html", "bye");
            machine.write(".env", "FROM_FILE=2\nMUSTER_HOST=one\n");
            assert_eq!(machine.json("up -d --json")["submitted"]["changed"], false);
            machine.succeeds("down -v");
        }
    });
}

#[test]
fn files_follow_the_history_and_end_with_it() {
    isolated(|| {
        let host = Host::initialized();
        let stored = |args: &str| host.succeeds(&format!("config --source {args}")).stdout;
        for number in 1..=15 {
            assert_ok(&host.run_with_input("up -d -p shop -f -", &version(number)));
        }
        assert_eq!((stored(""), stored("5")), (version(15), version(5)));
        host.succeeds("rollback -d 5");
        for count in 0..12 {
            host.succeeds(&format!("scale -d web={}", count % 2));
        }
        host.succeeds("down");
        host.stop();
        host.start();
        assert_eq!(stored(""), version(5));
        let n_sources = || {
            let client = muster::api::client::Client::new(host.socket());
            let backup = json!(host.runtime.block_on(client.backup()).unwrap()).to_string();
            // The start of the JSON of a source.
            backup.matches(&BASE64.encode(b"{\"directory\"")).count()
        };
        assert_eq!(n_sources(), 1);
        host.succeeds("down -v");
        wait_until("the files are deleted", || n_sources() == 0);
        host.refuses("config --source", "no app `shop`");
    });
}

#[test]
fn outdated_files_are_never_edited() {
    isolated(|| {
        let (host, repository) = (Host::initialized(), Repository::new());
        host.write("compose.yaml", &version(1));
        host.succeeds("up");
        let editor = Editor::new(&host, "otto --role operator");
        let late = editor.change("compose.yaml", "'1'", "'3'");
        editor.edit("compose.yaml", "services:", "services: # mine");
        assert_refused(&editor.apply(late), "have changed since they were opened");

        let late = editor.change("compose.yaml", "'1'", "'3'");
        repository.commit("compose.yaml", &version(2));
        host.succeeds(&format!("git add --yes -p shop {}", repository.path()));
        assert_refused(&editor.apply(late), "is deployed from");
        host.succeeds("git rm shop");
        host.refuses("config --source", "no files for revision 2");
    });
}

#[test]
fn encrypted_file_stays_encrypted_and_its_values_survive_an_edit() {
    isolated(|| {
        let host = Host::initialized();
        host.write(
            "compose.yaml",
            &(web("nginx:1.27", "environment: {PASSWORD: 'a/${DB_PASSWORD}'}\n    secrets: [pw]")
                + "secrets: {pw: {file: pw.txt}}"),
        );
        host.write(".env", ENCRYPTED);
        host.write("pw.txt", crate::encrypted_files::PASSWORD);
        host.write("../.config/sops/age/keys.txt", KEY);
        host.succeeds("up");
        host.succeeds("access grant shop anna deployer");
        for (person, from, to) in [("anna", "a/", "b/"), ("otto --role operator", "b/", "c/")] {
            let editor = Editor::new(&host, person);
            assert!(!editor.open().to_string().contains("horse"));
            editor.edit("compose.yaml", from, to);
            await_password(&host, "shop", &format!("{to}correct-horse"));
            let files = crate::secret_variables::created(&host, "shop").unwrap().files;
            assert_eq!(files[0].content, data_encoding::BASE64.encode(b"correct horse"));
        }
        host.succeeds("config --source -o back");
        assert_eq!(read(&host, "back/.env"), ENCRYPTED);
    });
}

#[test]
fn members_get_neither_unused_variables_nor_the_rights_of_an_operator() {
    isolated(|| {
        let host = Host::initialized();
        let env = "OWN=own\nOTHER=of-blog\nOTHER_URL=db/${OTHER}\n";
        host.write(
            "compose.yaml",
            &web("nginx:1.27", "environment: {PASSWORD: '${OWN}'} # $OTHER"),
        );
        host.write(".env", env);
        host.succeeds("up");
        invite(&host, "ben --role viewer", "")
            .refuses("config -p shop --source", "permission denied");
        let viewer = Editor::new(&host, "vera --role viewer");
        let settings = request_json(&viewer.0, "apps/shop/settings", None);
        assert_eq!(settings[0]["environment"], json!({"PASSWORD": "(secret)"}));
        let laptop = invite(&host, "anna --role member", "");
        host.succeeds("access grant shop anna deployer");
        laptop.succeeds("config -p shop --source -o back");
        assert_eq!(read(&laptop, "back/.env"), "OWN=own\n");

        let (anna, otto) = (Editor::new(&host, "anna"), Editor::new(&host, "otto --role operator"));
        assert_refused(&anna.apply(anna.change(".env", "own", "new")), "cannot be edited");
        anna.edit("compose.yaml", "${OWN}", "${OWN}/${OTHER}");
        await_password(&host, "shop", "own/");
        host.succeeds("config --source -o back");
        assert_eq!(read(&host, "back/.env"), env);
        let comment = || otto.apply(otto.change("compose.yaml", "services:", "services: #"));
        assert_refused(&comment(), "variables that members cannot read");

        let mut source = anna.open()["source"].clone();
        let path = format!("{}/compose.yaml", source["directory"].as_str().unwrap());
        source["files"][path]["content"] =
            BASE64.encode(web("nginx:1.27", "privileged: true").as_bytes()).into();
        source["member"] = Value::Null;
        let revision = request_json(&anna.0, "apps/shop/revision", None);
        let mut submit = json!({"revision": revision, "command": "up", "source": source});
        assert_eq!(request_json(&anna.0, "submit", Some(submit.clone()))["changed"], false);
        assert_refused(&comment(), "privileged");

        let outside = format!("{}/../outside", source["directory"].as_str().unwrap());
        submit["source"]["files"][outside] = json!({});
        request_json(&anna.0, "submit", Some(submit));
        host.run("config --source -o again").assert_exit(3, "is invalid");
        assert!(!host.project().join("outside").exists());
        assert_refused(&anna.apply(json!({"action": "remove", "volumes": true})), "needs `admin`");
    });
}
