//! Hides secret variables and secret files in the output of containers, probes and hooks, before it is searched, shown
//! or forwarded. Pure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use data_encoding::BASE64;

use muster_api::{LogLine, ValueGrant, hidden_options};
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_model::{AppName, Container, ContainerSpec, Intent, Revision, SealedRevision};

const MASK: &str = "(secret)";
/// Minimum length of a hidden text in bytes. Shorter texts, such as `true` or `5432`, also occur by chance.
const LENGTH_MIN: usize = 6;
/// Maximum size of a secret file that is hidden, in bytes. Each of its lines is searched in each line of output.
const FILE_MAX: usize = 8 * 1024;

/// The texts to hide for each app, longest first.
#[derive(Default)]
pub struct Masks(BTreeMap<AppName, Vec<String>>);

impl Masks {
    /// Returns the values that the containers of these apps have or had.
    pub fn of(core: &Core, apps: BTreeSet<AppName>) -> Self {
        let seen = core.machine().seen();
        let mut masks = Self::default();
        for app in apps {
            let here = seen.containers.iter().chain(&seen.steps).filter(|it| it.replica.app == app);
            let texts = secrets(core.state(), &app, &Vec::from_iter(here));
            masks.add(app, texts);
        }
        masks
    }

    /// Adds the texts of newer masks. The old texts stay, for lines that are still on their way.
    pub fn update(&mut self, newer: Self) {
        newer.0.into_iter().for_each(|(app, texts)| self.add(app, texts));
    }

    fn add(&mut self, app: AppName, texts: Vec<String>) {
        let all = self.0.entry(app).or_default();
        all.extend(texts.into_iter().filter(|text| text.len() >= LENGTH_MIN));
        all.sort_by(|a, b| (Reverse(a.len()), a).cmp(&(Reverse(b.len()), b)));
        all.dedup();
    }

    /// Masks a line of output.
    pub fn apply(&self, line: &mut LogLine) {
        self.hide(&line.replica.app, &mut line.line);
    }

    /// Masks a message about an app. Docker's errors can quote the command of a container, and the options of drivers.
    pub fn message(core: &Core, app: &AppName, mut message: String) -> String {
        let mut masks = Self::of(core, [app.clone()].into());
        let options = planned(core.state(), app).flat_map(|revision| hidden_options(revision));
        masks.add(app.clone(), options.map(str::to_owned).collect());
        masks.hide(app, &mut message);
        message
    }

    fn hide(&self, app: &AppName, output: &mut String) {
        for text in self.0.get(app).into_iter().flatten() {
            if output.contains(text) {
                *output = output.replace(text, MASK);
            }
        }
    }
}

/// Returns the current revision, and the revisions that the plan still uses.
fn planned<'s>(state: &'s State, app: &'s AppName) -> impl Iterator<Item = &'s SealedRevision> {
    let ids = state.plan(app).into_iter().flat_map(|plan| plan.revisions());
    let ids: BTreeSet<_> = ids.chain(state.winner(app).map(SealedRevision::id)).collect();
    ids.into_iter().filter_map(|id| state.revision(app, id))
}

/// Returns the secrets of all revisions, except for cluster secrets that neither the app nor its containers have any
/// more: a member could print guesses, and see which guess is masked.
fn secrets(state: &State, app: &AppName, here: &[&Container]) -> Vec<String> {
    let Some(current) = state.winner(app) else { return Vec::new() };
    let all = || state.revisions(app).map(|(_, revision)| revision);
    let has_container = |revision: &&SealedRevision| {
        here.iter().any(|it| revision.container_hash(&it.replica.service) == Some(&it.spec_hash))
    };
    let assigned =
        state.plan(app).into_iter().flat_map(|plan| plan.assignments.iter().chain(&plan.away));
    let mut hashes: BTreeSet<&String> = assigned.map(|it| &it.spec_hash).collect();
    let is_outgoing = here.iter().any(|it| !hashes.contains(&it.spec_hash));
    hashes.extend(here.iter().map(|it| &it.spec_hash));
    let outgoing = all().filter(|_| is_outgoing).filter(has_container);
    let mut grant = ValueGrant::of(current);
    let mut has_secrets = current.intent != Intent::Run;
    for revision in planned(state, app).chain(outgoing) {
        for (name, deployment) in revision.all_deployments() {
            let is_live = revision.container_hash(name).is_some_and(|hash| hashes.contains(hash));
            if is_live {
                grant.add(deployment);
            }
        }
        has_secrets |= !texts(revision, &grant).is_empty();
    }
    // Reading older revisions unpacks them, which most apps need not pay for.
    all().filter(|_| has_secrets).flat_map(|revision| texts(revision, &grant)).collect()
}

fn texts(revision: &Revision, grant: &ValueGrant) -> Vec<String> {
    let mut texts = Vec::new();
    let containers = revision.all_deployments().flat_map(|(_, deployment)| deployment.containers());
    for ContainerSpec { secret_variables: secrets, files, .. } in containers {
        let mut add = |text: &str| texts.extend(text.lines().map(|line| line.trim().to_owned()));
        let variables = secrets.values.iter().filter(|(id, _)| grant.covers_variable(secrets, id));
        variables.for_each(|(_, value)| add(value));
        for file in files.iter().filter(|file| file.secret && grant.covers_file(file)) {
            // Project files, and configs with secret variables, are mostly ordinary text.
            let is_secret = file.mount.is_none() && !secrets.files.contains_key(&file.target);
            if is_secret && file.content.len() <= BASE64.encode_len(FILE_MAX) {
                let content = BASE64.decode(file.content.as_bytes()).unwrap_or_default();
                add(str::from_utf8(&content).unwrap_or_default());
            }
        }
    }
    texts
}
