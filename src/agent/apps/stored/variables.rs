//! Stored secrets for interpolation: adds their values to submitted revisions, and finds the apps that use them.

use std::collections::{BTreeMap, BTreeSet};

use crate::cluster::Cluster;
use crate::errors::refusal;
use muster_api::{ApiError, Principal, Refusal, VariableView, forbidden};
use muster_compose::secrets::KEY_VARIABLE;
use muster_logic::core::Core;
use muster_logic::state::State;
use muster_logic::view::ClusterView;
use muster_model::limits::{BYTES_MAX, Limit};
use muster_model::{
    AppName, Deployment, Intent, Revision, RevisionId, SECRET_BYTES_MAX, SealedRevision,
    SecretVariables, StoredInfo, StoredKind, StoredName, is_stored_id, variable_name,
};
use muster_views::preview::unseal;

impl Cluster {
    /// Returns a revision that replaces `from` with the values of its stored variables, and why it cannot run.
    ///
    /// # Errors
    ///
    /// If it is too large, or a member has added a variable of the cluster.
    pub(crate) async fn with_variables(
        &self,
        principal: &Principal,
        revision: SealedRevision,
        from: Option<RevisionId>,
    ) -> Result<(SealedRevision, Vec<Refusal>), ApiError> {
        if secrets(&revision).next().is_none() {
            return Ok((revision, Vec::new()));
        }
        let (mut revision, is_member) = (unseal(&revision)?, principal.member().is_some());
        let work = move |core: &Core| {
            let granted = is_member.then(|| granted(core.state(), &revision.app, from.as_ref()));
            let mut refusals = fill(core.state(), &mut revision, granted.as_ref())?;
            refusals.extend(older_host(&core.view()));
            Ok((SealedRevision::new(revision), refusals))
        };
        self.core.on_snapshot(work).await?
    }
}

fn secrets(revision: &Revision) -> impl Iterator<Item = &SecretVariables> {
    let containers = revision.all_deployments().flat_map(|(_, deployment)| deployment.containers());
    containers.map(|container| &container.secret_variables).filter(|secrets| !secrets.is_empty())
}

/// Returns the variables of the cluster that an operator has deployed an app with.
fn granted(state: &State, app: &AppName, from: Option<&RevisionId>) -> BTreeSet<String> {
    let current = from.and_then(|id| state.revision(app, id)).filter(|it| it.intent == Intent::Run);
    let all = current.into_iter().flat_map(|current| secrets(current));
    all.flat_map(|secrets| secrets.of_cluster.clone()).collect()
}

/// Adds the missing values, and returns why some are still missing. A member only gets the `granted` variables of the
/// cluster, and cannot tell whether others exist.
fn fill(
    state: &State,
    revision: &mut Revision,
    granted: Option<&BTreeSet<String>>,
) -> Result<Vec<Refusal>, ApiError> {
    let may_use = |name: &String| granted.is_none_or(|granted| granted.contains(name));
    // The next revision would count it as granted, whatever its value is.
    if let Some(name) = secrets(revision).flat_map(|it| &it.of_cluster).find(|name| !may_use(name))
    {
        return Err(forbidden(format!("members may not use the variable `{name}` of the cluster"))
            .hint("ask an operator to deploy the app with it once"));
    }
    let app = revision.app.clone();
    let (mut missing, mut n_bytes, mut largest) = (BTreeSet::new(), 0, 0);
    for (_, deployment) in revision.all_deployments_mut() {
        deployment.for_each_container(|container| {
            let SecretVariables { values, of_cluster, files: _ } = &mut container.secret_variables;
            for (name, value) in
                values.iter_mut().filter(|(id, it)| is_stored_id(id) && it.is_empty())
            {
                let own = variable_name(Some(&app), name);
                let is_own = state.stored_info(&own).is_some();
                // The dot would select a project.
                let is_allowed =
                    !name.contains('.') && name != KEY_VARIABLE && (is_own || may_use(name));
                let source = if is_own { own } else { variable_name(None, name) };
                match read(state, &source).filter(|_| is_allowed) {
                    Some(_) if n_bytes as u64 > BYTES_MAX => {}
                    Some(found) => *value = found,
                    None => _ = missing.insert(name.clone()),
                }
                n_bytes += value.len().next_multiple_of(1024);
                _ = if is_own { of_cluster.remove(name) } else { of_cluster.insert(name.clone()) };
            }
            let own_bytes = container.secret_bytes();
            (n_bytes, largest) = (n_bytes + own_bytes, largest.max(own_bytes));
            if n_bytes as u64 <= BYTES_MAX {
                container.render_secret_files();
            }
        });
    }
    Limit::Bytes.check(n_bytes as u64, BYTES_MAX)?;
    if largest > SECRET_BYTES_MAX {
        let message = format!(
            "a container can use at most {} MiB of secret variables",
            SECRET_BYTES_MAX >> 20
        );
        return Err(ApiError::user(message).hint("mount large values as `secrets`"));
    }
    let refuse = |name: String| {
        let hint = format!(
            "an operator creates it with `muster secret create --variable -p {app} {name}`"
        );
        refusal(format!("app `{app}` has no stored variable `{name}` that it can use"), hint)
    };
    Ok(missing.into_iter().map(refuse).collect())
}

/// An older host would pass a reference on as the password. That includes hosts that are down now.
fn older_host(view: &ClusterView<'_>) -> Option<Refusal> {
    let host = &view.hosts.values().find(|host| !host.facts.secret_variables)?.facts.name;
    let message = format!("the app has secret variables, but host `{host}` runs an older version");
    Some(refusal(message, "upgrade muster on all hosts and try again"))
}

fn read(state: &State, name: &StoredName) -> Option<String> {
    String::from_utf8(state.stored_bytes(name)?).ok()
}

/// Returns the age keys for the checkout of a Git source. A confined one only gets those of its project.
pub(crate) fn age_keys(state: &State, confined: bool, app: Option<&AppName>) -> String {
    let is_allowed = |name: &&StoredName| {
        let (project, variable) = name.as_variable();
        let is_own = project.is_some() && project.as_ref() == app;
        name.kind == StoredKind::Variable && variable == KEY_VARIABLE && (is_own || !confined)
    };
    let names = state.stored().map(|(name, _)| name).filter(is_allowed);
    names.filter_map(|name| read(state, name)).collect::<Vec<_>>().join("\n")
}

/// Rejects a value that no container could get.
pub(super) fn check_value(name: &StoredName, value: &[u8]) -> Result<(), ApiError> {
    if value.contains(&0) || str::from_utf8(value).is_err() {
        return Err(ApiError::user(format!("the value of {name} is not UTF-8 text"))
            .hint("store binary data without `--variable`, and mount it under `secrets`"));
    }
    if ["COMPOSE_", "MUSTER_"].iter().any(|prefix| name.as_variable().1.starts_with(prefix)) {
        return Err(ApiError::user(format!("{name} is a setting, which cannot be secret"))
            .hint("set it in `.env`, or choose another name"));
    }
    Ok(())
}

/// Returns the stored variables that an app would get with its next `up`, and whether it runs with another value.
pub(super) fn used<'a>(
    state: &'a State,
    revision: &'a Revision,
) -> impl Iterator<Item = (StoredName, bool)> + 'a {
    let earlier = outgoing_deployments(state, &revision.app).flat_map(Deployment::containers);
    let all = secrets(revision).chain(earlier.map(|container| &container.secret_variables));
    all.flat_map(move |secrets| {
        // A member could list it, and would get it with the next rotation.
        secrets.stored().filter(|(name, _)| *name != KEY_VARIABLE).map(move |(name, value)| {
            let own = variable_name(Some(&revision.app), name);
            let has_own = state.stored_info(&own).is_some();
            let source = if has_own { own } else { secrets.source(&revision.app, name) };
            let is_outdated = read(state, &source).as_ref() != Some(value);
            (source, is_outdated)
        })
    })
}

/// Returns the earlier specs that services still run, because their update is incomplete or has failed.
fn outgoing_deployments<'a>(
    state: &'a State,
    app: &'a AppName,
) -> impl Iterator<Item = &'a Deployment> {
    let rollouts = state.plan(app).into_iter().flat_map(|plan| &plan.rollouts);
    rollouts.filter_map(move |(service, rollout)| {
        state.revision(app, &rollout.from.revision)?.deployment(service)
    })
}

pub(super) fn views(state: &State) -> Vec<VariableView> {
    let stored = state.stored().filter(|(name, _)| name.kind == StoredKind::Variable);
    let stored: Vec<(&StoredName, &StoredInfo)> = stored.collect();
    let mut users: BTreeMap<StoredName, BTreeMap<AppName, bool>> = BTreeMap::new();
    // Every `up` asks, and most clusters have no variables.
    let running = state.apps().filter(|_| !stored.is_empty()).filter_map(|app| state.winner(app));
    for revision in running.filter(|revision| revision.intent == Intent::Run) {
        for (name, is_outdated) in used(state, revision) {
            *users.entry(name).or_default().entry(revision.app.clone()).or_default() |= is_outdated;
        }
    }
    let view = |(stored, info): (&StoredName, &StoredInfo)| {
        let (apps, (project, name)) =
            (users.remove(stored).unwrap_or_default(), stored.as_variable());
        VariableView {
            name: name.to_owned(),
            project,
            updated: info.updated.0,
            outdated: apps
                .iter()
                .filter(|(_, is_outdated)| **is_outdated)
                .map(|(app, _)| app.clone())
                .collect(),
            apps: apps.into_keys().collect(),
            restricted: false,
        }
    };
    stored.into_iter().map(view).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use muster_logic::testing::{Cluster, deployment, host, revision};
    use muster_model::{Phase, StoredChange};

    /// Stores a variable whose value is its name.
    fn store_variable(state: &mut State, name: &str) {
        let info = StoredInfo { size: name.len() as u64, ..StoredInfo::default() };
        let file = Some((info, data_encoding::BASE64.encode(name.as_bytes())));
        state.store(&StoredChange { name: StoredName::new(StoredKind::Variable, name), file });
    }

    fn state() -> State {
        let mut state = State::new(host(1), 1, Vec::new(), Vec::new());
        for name in ["SMTP", "BOTH", "shop.BOTH", "blog.OTHER", "SOPS_AGE_KEY", "shop.SOPS_AGE_KEY"]
        {
            store_variable(&mut state, name);
        }
        state
    }

    fn asking_for(id: &str) -> Revision {
        let mut web = deployment("web", 1);
        web.container.secret_variables.values.insert(id.to_owned(), String::new());
        revision(1, &[("web", web)])
    }

    #[test]
    fn app_only_gets_its_own_and_granted_variables() {
        let (none, smtp) = (BTreeSet::new(), BTreeSet::from(["SMTP".to_owned()]));
        for (id, granted, expected) in [
            ("SMTP", None, "SMTP"),
            ("BOTH", None, "shop.BOTH"),
            ("BOTH", Some(&none), "shop.BOTH"),
            ("SMTP", Some(&smtp), "SMTP"),
            ("SMTP", Some(&none), ""),
            ("OTHER", None, ""),
            ("blog.OTHER", None, ""),
            ("SOPS_AGE_KEY", None, ""),
        ] {
            let mut revision = asking_for(id);
            let refusals = fill(&state(), &mut revision, granted).unwrap();
            assert_eq!(secrets(&revision).next().unwrap().values[id], expected, "{id}");
            assert_eq!(refusals.len(), usize::from(expected.is_empty()), "{id}");
        }
    }

    #[test]
    fn member_cannot_claim_a_variable_of_the_cluster() {
        let mut revision = asking_for("SMTP");
        fill(&state(), &mut revision, None).unwrap();
        assert!(fill(&state(), &mut revision, Some(&BTreeSet::new())).is_err());
    }

    #[test]
    fn confined_source_only_gets_the_key_of_its_project() {
        let keys = |confined, app: Option<&str>| {
            age_keys(&state(), confined, app.map(AppName::new).as_ref())
        };
        assert_eq!(keys(true, Some("shop")), "shop.SOPS_AGE_KEY");
        assert_eq!([keys(true, Some("blog")), keys(true, None)], ["", ""]);
        assert_eq!(keys(false, None).lines().count(), 2);
    }

    #[test]
    fn app_is_outdated_after_a_failed_rotation() {
        let with_value = |sequence, value: &str| {
            let mut web = deployment("web", 1);
            web.container.secret_variables.values.insert("SMTP".to_owned(), value.to_owned());
            revision(sequence, &[("web", web)])
        };
        let mut cluster = Cluster::running(1, with_value(1, "old"));
        store_variable(&mut cluster.state, "shop.SMTP");
        let old = cluster.current().assignments[0].spec_hash.clone();
        cluster.submit(with_value(2, "shop.SMTP"));
        assert_eq!(views(&cluster.state)[0].outdated, []);
        cluster.settle_with(|status| {
            if status.spec_hash != old {
                (status.phase, status.ready, status.failures) = (Phase::Backoff, false, 5);
                (status.restarts, status.exit_code) = (5, Some(1));
            }
        });
        assert_eq!(views(&cluster.state)[0].outdated, [AppName::new("shop")]);
    }

    #[test]
    fn older_host_is_refused_even_while_it_is_down() {
        let mut cluster = Cluster::new(3);
        assert!(cluster.look(older_host).is_none());
        cluster.change(2, |facts| facts.secret_variables = false);
        cluster.kill(2);
        assert!(cluster.look(older_host).unwrap().message.contains("host `name2`"));
    }
}
