//! Hides the values of secret variables in the output of containers, probes and hooks, before it is searched, shown or
//! forwarded.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::event_loop::core_handle::CoreHandle;
use muster_api::LogLine;
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::{AppName, Intent, SealedRevision};

const MASK: &str = "(secret)";
/// Minimum length of a hidden text in bytes. Shorter ones, such as `true` or `5432`, also occur by chance.
const LENGTH_MIN: usize = 6;

/// The texts to hide for each app, longest first.
#[derive(Default)]
pub(crate) struct Masks(BTreeMap<AppName, Vec<String>>);

impl Masks {
    /// Returns the values that the containers of these apps have or had.
    pub(crate) fn of(state: &State, apps: BTreeSet<AppName>) -> Self {
        let of_app = |app: AppName| {
            let planned = state.plan(&app).into_iter().flat_map(|plan| plan.revisions());
            let planned: BTreeSet<_> = planned.collect();
            let planned = planned.into_iter().filter_map(|id| state.revision(&app, id));
            // Reading older revisions unpacks them, which most apps need not pay for.
            if state.winner(&app)?.intent == Intent::Run {
                planned.chain(state.winner(&app)).flat_map(texts).next()?;
            }
            let all: BTreeSet<&str> = state.revisions(&app).flat_map(|(_, it)| texts(it)).collect();
            let mut all: Vec<String> = all.into_iter().map(str::to_owned).collect();
            all.sort_by_key(|text| Reverse(text.len()));
            Some((app, all))
        };
        Self(apps.into_iter().filter_map(of_app).collect())
    }

    /// Adds apps, or replaces their texts.
    pub(super) fn update(&mut self, newer: Self) {
        self.0.extend(newer.0);
    }

    pub(crate) fn apply(&self, line: &mut LogLine) {
        self.hide(&line.replica.app, &mut line.line);
    }

    fn hide(&self, app: &AppName, output: &mut String) {
        for text in self.0.get(app).into_iter().flatten() {
            if output.contains(text) {
                *output = output.replace(text, MASK);
            }
        }
    }
}

/// Masks a message about an app. Docker's errors can quote the command of a container.
pub(crate) async fn mask_message(core: &CoreHandle, app: AppName, mut message: String) -> String {
    let query = move |core: &Core| {
        Masks::of(core.state(), [app.clone()].into()).hide(&app, &mut message);
        message
    };
    core.query(query).await.unwrap_or_else(|error| error.message)
}

/// Masks a message about a container. Replaces it if the container, and so its app, is unknown.
pub(crate) async fn mask_output(core: &CoreHandle, container: &str, output: String) -> String {
    let id = container.to_owned();
    let find = move |core: &Core| Some(core.machine().seen().container(&id)?.replica.app.clone());
    match core.query(find).await.ok().flatten() {
        Some(app) => mask_message(core, app, output).await,
        None => "its container no longer exists".to_owned(),
    }
}

fn texts(revision: &SealedRevision) -> impl Iterator<Item = &str> {
    let containers = revision.all_deployments().flat_map(|(_, deployment)| deployment.containers());
    let values = containers.flat_map(|container| container.secret_variables.values.values());
    values.flat_map(|value| value.lines()).map(str::trim).filter(|text| text.len() >= LENGTH_MIN)
}
