//! A client of the dashboard that an agent serves on loopback.

use std::process::Command;

use serde_json::{Value, json};

use crate::harness::{Sandbox, wait_until};

/// Sends a request with these options of curl, and returns what it prints.
pub(crate) fn curl(token: &str, path: &str, options: &[&str]) -> String {
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--insecure", "--noproxy", "*", "--oauth2-bearer", token]).args(options);
    let output = curl.arg(format!("https://127.0.0.1:7443/v1/{path}")).output().unwrap();
    String::from_utf8(output.stdout).unwrap()
}

/// Sends a request, and returns the JSON of the response, or `null`.
pub(crate) fn request_json(token: &str, path: &str, body: Option<Value>) -> Value {
    let text = match body {
        Some(body) => {
            curl(token, path, &["-H", "content-type: application/json", "-d", &body.to_string()])
        }
        None => curl(token, path, &[]),
    };
    serde_json::from_str(&text).unwrap_or_default()
}

/// Returns the token of a new session.
pub(crate) fn sign_in(link: &str) -> String {
    wait_until("the dashboard", || !request_json("none", "me", None).is_null());
    let code = json!({"code": link.split_once("#code=").unwrap().1});
    request_json("none", "session", Some(code))["token"].as_str().unwrap().to_owned()
}

/// Returns a link, which the harness would mask.
pub(crate) fn link(sandbox: &Sandbox, args: &str) -> String {
    let output = sandbox.command(&format!("dashboard link {args}")).output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().to_owned()
}
