//! Generates docs/reference/openapi.json and the tables of docs/reference/api.md from the declarations of the calls.
//! Only tests compile it: the agent serves the generated file.

mod openapi;
pub(crate) mod operation;

use std::path::Path;

use regex_lite::{NoExpand, Regex};
use schemars::SchemaGenerator;
use serde_json::Value;

use self::operation::{ACCESS, Operation, Request, Response, SchemaFn};
use crate::{SignIn, SignedIn};

/// The headings of api.md, which are also the tags, with their modules or paths. The longest match wins.
const SECTIONS: &[(&str, &str)] = &[
    ("Cluster and hosts", "hosts::membership access::tokens hosts diagnostics networks adoption"),
    ("Cluster and hosts", "openapi monitoring::metrics"),
    ("Access control", "access hosts::authority"),
    ("Projects", "access::projects"),
    ("Apps", "apps monitoring::stats autoscale /v1/apps/{app}/jobs"),
    ("Git", "git"),
    ("Images", "images"),
    ("Volumes", "volumes /v1/volumes/fill"),
    ("Logs, events and trends", "monitoring"),
    ("Containers and jobs", "apps::jobs exec"),
    ("Web addresses", "ingress"),
    ("Alerts and forwarded logs", "monitoring::alerts monitoring::log_sinks"),
    ("Configs and secrets", "apps::stored"),
    ("Dashboard", "access::dashboard access::oidc"),
];

/// Returns all operations with their sections, in the order of [`SECTIONS`].
fn operations() -> Vec<(&'static str, Operation)> {
    let section = |Operation { module, path, .. }: &Operation| {
        let keys = SECTIONS.iter().flat_map(|(name, keys)| keys.split(' ').map(|key| (*name, key)));
        let found = keys.enumerate().filter(|(_, (_, key))| module.starts_with(key) || path == key);
        let best = found.max_by_key(|(_, (_, key))| key.len()).map(|(n, (name, _))| (n, name));
        best.unwrap_or_else(|| panic!("add `{module}` to `SECTIONS`"))
    };
    let mut all = crate::operations();
    all.extend(dashboard_operations());
    all.sort_by_key(section);
    all.into_iter().map(|operation| (section(&operation).1, operation)).collect()
}

/// Returns the routes that only the dashboard's server has.
fn dashboard_operations() -> [Operation; 6] {
    let sign_out = Operation {
        module: "access::dashboard",
        method: "DELETE",
        path: "/v1/session",
        access: "session",
        doc: "Signs out.",
        request: &[],
        response: Response::Json(SchemaGenerator::subschema_for::<()>),
    };
    let sign_in = Operation {
        method: "POST",
        access: "link",
        doc: "Exchanges the code of a link for a token.",
        request: &[Request::Json(SchemaGenerator::subschema_for::<SignIn>)],
        response: Response::Json(SchemaGenerator::subschema_for::<SignedIn>),
        ..sign_out
    };
    let shell = Operation {
        method: "GET",
        path: "/v1/shell",
        doc: "Runs a command in a container, with the access of `exec`.",
        response: Response::WebSocket,
        ..sign_out
    };
    let provider = Operation {
        method: "GET",
        path: "/v1/session/oidc",
        access: "link",
        doc: "Returns the provider for single sign-on.",
        response: Response::Json(SchemaGenerator::subschema_for::<Option<crate::LoginProvider>>),
        ..sign_out
    };
    let start = Operation {
        method: "POST",
        path: "/v1/session/oidc/start",
        doc: "Begins a login at the provider, which returns to `/`.",
        response: Response::Json(SchemaGenerator::subschema_for::<crate::LoginStarted>),
        ..provider
    };
    let finish = Operation {
        path: provider.path,
        doc: "Exchanges the code from the provider for a token.",
        request: &[Request::Json(SchemaGenerator::subschema_for::<crate::FinishLogin>)],
        response: Response::Json(SchemaGenerator::subschema_for::<SignedIn>),
        ..sign_in
    };
    [sign_in, provider, start, finish, sign_out, shell]
}

/// Returns a type as api.md writes it: `Node`, `[Node]`, `Node?` or `string`.
fn notation(schema: &Value) -> String {
    match (schema["$ref"].as_str(), schema["type"].as_str().or(schema["type"][0].as_str())) {
        (Some(link), _) => link.rsplit('/').next().unwrap().to_owned(),
        (None, Some("array")) => format!("[{}]", notation(&schema["items"])),
        (None, Some(kind)) => kind.to_owned(),
        (None, None) => notation(&schema.get("anyOf").expect("the type is an `Option`")[0]) + "?",
    }
}

fn row(Operation { method, path, access, doc, request, response, .. }: &Operation) -> String {
    let name = |schema: &SchemaFn| notation(schema(&mut SchemaGenerator::default()).as_value());
    let query = |value: &Value| {
        let optional = if value["required"] == true { "" } else { "?" };
        format!(
            "query `{}: {}{optional}`",
            value["name"].as_str().unwrap(),
            notation(&value["schema"])
        )
    };
    let request = request.iter().flat_map(|part| match part {
        Request::Json(schema) => vec![format!("`{}`", name(schema))],
        Request::Query(schema) => openapi::query(*schema).iter().map(query).collect(),
        Request::Console(schema) => vec![format!("console `{}`", name(schema))],
        Request::Build(schema) => vec![format!("build `{}`", name(schema))],
        Request::Tar => vec!["tar".to_owned()],
        Request::Frames => vec!["frames".to_owned()],
    });
    let response: &str = match response {
        Response::Json(schema) => &format!("`{}`", name(schema)),
        Response::Stream(schema) => &format!("stream of `{}`", name(schema)),
        Response::Text => "text",
        Response::Bytes => "bytes",
        Response::Frames => "frames",
        Response::WebSocket => "WebSocket",
    };
    let (request, doc) = (request.collect::<Vec<_>>().join(", "), openapi::plain_text(doc));
    format!("| `{method} {path}` | {access} | {request} | {response} | {doc} |\n")
        .replace("  ", " ")
}

/// Replaces the rows of the first table after a heading.
fn replace_rows(page: &str, heading: &str, rows: impl Iterator<Item = String>) -> String {
    let start = page.find(&format!("\n## {heading}\n")).expect("api.md has every section");
    let (before, section) = page.split_at(start);
    let rows = format!("---|\n{}", rows.collect::<String>());
    let table = Regex::new(r"---\|\n(\|.*\n)*").unwrap();
    format!("{before}{}", table.replace(section, NoExpand(&rows)))
}

/// Checks that `update` does not change a page. `MUSTER_BLESS=1` writes the result instead.
fn check(name: &str, update: impl FnOnce(&str) -> String) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/reference").join(name);
    let old = std::fs::read_to_string(&path).unwrap();
    let new = update(&old);
    if new != old {
        let bless = std::env::var_os("MUSTER_BLESS").is_some();
        assert!(bless, "docs/reference/{name} is out of date: run `make docs`");
        std::fs::write(&path, new).unwrap();
    }
}

#[test]
fn reference_page_openapi_json_matches_the_declarations() {
    check("openapi.json", |_| openapi::document(&operations()));
}

#[test]
fn reference_page_api_md_matches_the_declarations() {
    check("api.md", |page| {
        let access = ACCESS.iter().map(|(name, who)| format!("| {name} | {who} |\n"));
        let mut page = replace_rows(page, "Access", access);
        for section in operations().chunk_by(|a, b| a.0 == b.0) {
            page = replace_rows(
                &page,
                section[0].0,
                section.iter().map(|(_, operation)| row(operation)),
            );
        }
        page
    });
}
