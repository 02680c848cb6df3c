//! Calls the user's `kubectl`, so that every login method of a kubeconfig works. Objects go through standard input,
//! never through arguments.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::error::{Problem, Result};
use crate::program::{Program, parse_objects, text};

/// Pause between two queries while waiting for the cluster.
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// A namespace of a cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Kubectl {
    /// The context in the kubeconfig.
    pub context: String,
    /// The namespace, which may not exist yet.
    pub namespace: String,
    /// The URL of the API server.
    pub server: String,
}

impl Kubectl {
    /// Reads a context. Without a namespace, that of the context applies.
    ///
    /// # Errors
    ///
    /// If `kubectl` or the context is missing.
    pub async fn new(context: &str, namespace: Option<&str>) -> Result<Self> {
        let config = Self::query(context, &["config", "view", "--minify"]).await?;
        let namespace = namespace
            .or(config["contexts"][0]["context"]["namespace"].as_str())
            .unwrap_or("default");
        let server = text(&config["clusters"][0]["cluster"]["server"]).to_owned();
        Ok(Self { context: context.to_owned(), namespace: namespace.to_owned(), server })
    }

    async fn query(context: &str, args: &[&str]) -> Result<Value> {
        let program = Program::new("kubectl").args(args).args(["--context", context, "-o", "json"]);
        let (exit, output) = program.attempt("reach the cluster", "").await?;
        let value = serde_json::from_slice(&output).ok().filter(|_| exit.is_success);
        value.ok_or_else(|| {
            Problem::Unreachable { context: context.to_owned(), cause: exit.cause() }.into()
        })
    }

    pub(crate) async fn version(&self) -> Result<String> {
        Ok(text(&Self::query(&self.context, &["version"]).await?["serverVersion"]["gitVersion"])
            .to_owned())
    }

    pub(crate) fn options(&self) -> [&str; 4] {
        ["--context", &self.context, "--namespace", &self.namespace]
    }

    /// Returns the start of a command for the user.
    pub fn command_line(&self) -> String {
        format!("kubectl --context {} -n {}", self.context, self.namespace)
    }

    pub(crate) fn program(&self, args: &[&str]) -> Program {
        Program::new("kubectl").args(self.options()).args(args)
    }

    /// Runs a command that prints objects.
    pub(crate) async fn objects(
        &self,
        args: &[&str],
        input: &str,
        action: &str,
    ) -> Result<Vec<Value>> {
        parse_objects(
            self.program(args).args(["-o", "json"]).feed(action, input).await?.as_bytes(),
            action,
        )
    }

    /// Returns the objects of some kinds that match a selector.
    pub(crate) async fn get(&self, kinds: &str, selector: &str) -> Result<Vec<Value>> {
        self.objects(
            &["get", kinds, "--selector", selector],
            "",
            &format!("list `{kinds}` in the cluster"),
        )
        .await
    }

    /// Returns the objects for `KIND` or `KIND/NAME`, or `None` if the user may not read them.
    pub(crate) async fn get_if_allowed(&self, what: &str) -> Result<Option<Vec<Value>>> {
        let action = format!("read `{what}` in the cluster");
        let (exit, output) = self
            .program(&["get", what, "--ignore-not-found", "-o", "json"])
            .attempt(&action, "")
            .await?;
        if exit.cause().contains("(Forbidden)") {
            return Ok(None);
        }
        exit.check(&action)?;
        parse_objects(&output, &action).map(Some)
    }

    /// Runs `create` or `apply`, and returns the objects as the server has completed them.
    pub(crate) async fn submit(&self, args: &[&str], objects: &[Value]) -> Result<Vec<Value>> {
        if objects.is_empty() {
            return Ok(Vec::new());
        }
        let action = "send objects to the cluster";
        let program = self.program(args).args(["--validate=false", "-f", "-", "-o", "json"]);
        let (exit, output) = program.attempt(action, &list(objects)).await?;
        if !exit.is_success {
            return Err(Problem::Rejected {
                cause: exit.lines().join("; ").replace("error when creating \"STDIN\": ", ""),
            }
            .into());
        }
        parse_objects(&output, action)
    }

    /// Deletes objects, and waits until they are gone.
    pub(crate) async fn delete(&self, kinds: &str, selector: &str) -> Result<()> {
        let delete = self.program(&["delete", kinds, "--selector", selector, "--ignore-not-found"]);
        delete.call(&format!("delete `{kinds}` in the cluster")).await.map(drop)
    }

    /// Sets `KEY=VALUE` on claims, or removes `KEY-`.
    pub(crate) async fn annotate(&self, claims: &[&str], changes: &[&str]) -> Result<()> {
        if claims.is_empty() {
            return Ok(());
        }
        self.program(&["annotate", "--overwrite", "pvc"])
            .args(claims)
            .args(changes)
            .call("mark the claims")
            .await
            .map(drop)
    }

    /// Returns the latest warning about each object that `is_relevant` accepts by name. Only explains other errors.
    pub(crate) async fn warnings(&self, is_relevant: impl Fn(&str) -> bool) -> Vec<String> {
        let args = [
            "get",
            "events",
            "--field-selector=type=Warning",
            "--sort-by=.metadata.creationTimestamp",
        ];
        let events = self.objects(&args, "", "list events").await.unwrap_or_default();
        let all = events
            .iter()
            .map(|event| (text(&event["involvedObject"]["name"]), text(&event["message"])));
        let latest: std::collections::BTreeMap<_, _> =
            all.filter(|(name, _)| is_relevant(name)).collect();
        latest.iter().map(|(name, message)| format!("{name}: {}", message.trim())).collect()
    }
}

pub(crate) fn list(objects: &[Value]) -> String {
    json!({"apiVersion": "v1", "kind": "List", "items": objects}).to_string()
}
