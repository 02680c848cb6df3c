//! Runs the temporary pods that pull images and receive data. `objects` defines them.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::kubectl::{Kubectl, POLL_INTERVAL};
use super::objects::{HELPER_LABEL, groups, mounted_claims, name};
use crate::error::{Error, Problem, Result};
use crate::program::text;
use crate::shell::{INTERPRETER, Shell};

/// Time that a new namespace needs for its ServiceAccount, and a quota to notice that pods are gone.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(15);

/// A short `--timeout` is meant to limit the downtime, not the time to pull an image or create a disk.
const START_TIMEOUT_MIN: Duration = Duration::from_secs(120);

pub(crate) struct Helpers<'a> {
    pub(crate) kubectl: &'a Kubectl,
    pub(crate) instance: &'a str,
    /// Maximum time until a pod starts.
    pub(crate) timeout: Duration,
}

/// Retries a request that may be refused shortly after a change to the namespace.
pub(crate) async fn once_settled<T>(request: impl AsyncFn() -> Result<T>) -> Result<T> {
    let start = Instant::now();
    loop {
        match request().await {
            Err(_) if start.elapsed() < SETTLE_TIMEOUT => tokio::time::sleep(POLL_INTERVAL).await,
            result => return result,
        }
    }
}

impl Helpers<'_> {
    /// Removes all helpers of the project, with any copy that a killed command has left running in them.
    pub(crate) async fn remove(&self) -> Result<()> {
        self.kubectl.delete("pod", &format!("{HELPER_LABEL}={}", self.instance)).await
    }

    /// Lets a node pull the image of a pod.
    pub(crate) async fn pull(&self, image: &str, pod: Value) -> Result<()> {
        let is_pulled = |state: &Value| {
            state["terminated"].is_object() || text(&state["waiting"]["reason"]).ends_with("Error")
        };
        let pod = self.create(&[pod]).await?;
        self.wait(&pod, &format!("pulls `{image}`"), is_pulled).await?;
        self.remove().await
    }

    /// Mounts claims, and returns a shell for each.
    pub(crate) async fn mount(
        &self,
        objects: &[Value],
        claims: &BTreeSet<&str>,
    ) -> Result<BTreeMap<String, Rc<dyn Shell>>> {
        let (mut pods, mut shells) = (Vec::new(), BTreeMap::new());
        for group in groups(objects, claims) {
            pods.push(
                self.create(
                    &[false, true].map(|has_limits| group.receiver(self.instance, has_limits)),
                )
                .await?,
            );
        }
        for pod in &pods {
            let claims: Vec<&str> = mounted_claims(&pod["spec"]).collect();
            self.wait(pod, &format!("mounts `{}`", claims.join("`, `")), |state| {
                state["running"].is_object()
            })
            .await?;
            let exec =
                self.kubectl.program(&["exec", "--stdin", name(pod), "--container=helper", "--"]);
            let shell: Rc<dyn Shell> = Rc::new(exec.args(INTERPRETER));
            shells.extend(claims.into_iter().map(|claim| (claim.to_owned(), shell.clone())));
        }
        Ok(shells)
    }

    /// Creates the first variant of a pod that the cluster accepts.
    async fn create(&self, variants: &[Value]) -> Result<Value> {
        once_settled(async || {
            let mut refusal = Error::default();
            for pod in variants.chunks(1) {
                match self.kubectl.submit(&["create"], pod).await {
                    Ok(mut created) => return Ok(created.pop().unwrap_or_default()),
                    Err(error) => refusal = error,
                }
            }
            Err(refusal)
        })
        .await
    }

    /// Waits for a state of the pod's container.
    async fn wait(
        &self,
        pod: &Value,
        purpose: &str,
        is_reached: impl Fn(&Value) -> bool,
    ) -> Result<()> {
        let start = Instant::now();
        loop {
            tokio::time::sleep(POLL_INTERVAL).await;
            let found = self
                .kubectl
                .objects(&["get", "pod", name(pod)], "", "read a helper pod")
                .await?
                .pop()
                .unwrap_or_default();
            let state = &found["status"]["containerStatuses"][0]["state"];
            if text(&state["waiting"]["reason"]).contains("Image") {
                let image = text(&pod["spec"]["containers"][0]["image"]).to_owned();
                return Err(Problem::Pull {
                    image,
                    cause: text(&state["waiting"]["message"]).to_owned(),
                }
                .into());
            }
            if is_reached(state) {
                return Ok(());
            }
            if found["status"]["phase"] == "Failed"
                || start.elapsed() > self.timeout.max(START_TIMEOUT_MIN)
            {
                let is_relevant = |one: &str| {
                    one == name(pod) || mounted_claims(&pod["spec"]).any(|claim| claim == one)
                };
                let mut causes = vec![format!(
                    "it is `{}` after {} s",
                    text(&found["status"]["phase"]),
                    start.elapsed().as_secs()
                )];
                causes.extend(self.kubectl.warnings(is_relevant).await);
                return Err(Problem::PodPending {
                    purpose: purpose.to_owned(),
                    cause: causes.join("; "),
                }
                .into());
            }
        }
    }
}
