//! Stores the roles and limits of projects. `limits` checks changes against the limits, `volumes` measures volumes,
//! `egress` stores what containers may reach, and `confine` keeps members inside their project.

pub(crate) mod confine;
pub(crate) mod egress;
pub(crate) mod limits;
pub(crate) mod volumes;

use std::collections::BTreeMap;

use async_trait::async_trait;

use super::audit::AuditChange;
use super::dashboard::accounts::has_account;
use super::operators::check_name;
use crate::cluster::Cluster;
use crate::handle::Agent;
use muster_api::{
    Advice, ApiError, ErrorKind, Principal, ProjectChanged, ProjectView, Projects, SetEgress,
    SetLimits, StoredChanged, did_you_mean,
};
use muster_logic::core::Core;
use muster_logic::network::egress::project_egress;
use muster_logic::placement::quota::Quota;
use muster_logic::state::State;
use muster_model::{
    AppName, Egress, ProjectAmounts, ProjectEntry, ProjectResource, ProjectRole, Role,
};
use muster_projects::exposure;
pub(crate) use muster_projects::roles::source_name;
use muster_projects::roles::{entries, roles_of};

/// Maximum number of people in a project. Every host stores each role, and admins are not trusted with its memory.
const MEMBERS_MAX: usize = 200;

#[async_trait]
impl Projects for Agent {
    async fn roles_of(&self, name: &str) -> Result<BTreeMap<AppName, ProjectRole>, ApiError> {
        let name = name.to_owned();
        self.cluster()?.core.query(move |core| roles_of(core.state(), &name)).await
    }

    async fn projects(&self) -> Result<Vec<ProjectView>, ApiError> {
        self.cluster()?
            .core
            .query(|core| select(core.state(), |_| true).into_values().collect())
            .await
    }

    async fn project(&self, app: &AppName) -> Result<ProjectView, ApiError> {
        let cluster = self.cluster()?;
        let name = app.clone();
        let found = cluster.core.query(move |core| find(core.state(), &name)).await?;
        let mut project = found.ok_or_else(|| ApiError {
            kind: ErrorKind::NotFound,
            message: format!("no app `{app}` in this cluster"),
            hint: Some("run `muster access apps` to see all apps".to_owned()),
        })?;
        let sizes = self.measure_volumes(&cluster).await?;
        project.usage.volume_size = Some(sizes.get(app).copied().unwrap_or(0));
        Ok(project)
    }

    async fn set_role(
        &self,
        principal: &Principal,
        app: &AppName,
        name: &str,
        role: Option<ProjectRole>,
    ) -> Result<ProjectChanged, ApiError> {
        let cluster = self.cluster()?;
        let what = match role {
            Some(role) => format!("project grant {app} {name} {role}"),
            None => format!("project revoke {app} {name}"),
        };
        let result = noting_new(&cluster, app, self.change_role(&cluster, app, name, role)).await;
        self.audited(principal, what, result).await
    }

    async fn set_limits(
        &self,
        principal: &Principal,
        app: &AppName,
        request: SetLimits,
    ) -> Result<ProjectChanged, ApiError> {
        let cluster = self.cluster()?;
        let result = noting_new(&cluster, app, self.change_limits(&cluster, app, request)).await;
        let new = result.as_ref().map(|changed| format_limits(changed.project.limits));
        let (what, new) = (format!("project limit {app}"), new.unwrap_or_default());
        self.audit_change(&principal.by(), AuditChange::to(what, new), &result).await;
        result
    }

    async fn set_egress(
        &self,
        principal: &Principal,
        app: &AppName,
        SetEgress { egress }: SetEgress,
    ) -> Result<ProjectChanged, ApiError> {
        let cluster = self.cluster()?;
        let result = noting_new(&cluster, app, self.change_egress(&cluster, app, egress)).await;
        let what = format!("project limit {app} --egress {}", egress.as_str());
        self.audited(principal, what, result).await
    }
}

impl Agent {
    async fn change_egress(
        &self,
        cluster: &Cluster,
        app: &AppName,
        egress: Egress,
    ) -> Result<ProjectChanged, ApiError> {
        check_app(app)?;
        let name = app.clone();
        let differs = move |state: &State| project_egress(state, &name) != Some(egress);
        let stored = cluster.write_egress(app, egress, differs).await?;
        let app = app.clone();
        let query = move |core: &Core| {
            let notes = match egress {
                Egress::Any => Vec::new(),
                Egress::Internet => muster_views::egress::notes(&core.view(), &app),
            };
            ProjectChanged { project: find_or_default(core.state(), &app), stored, notes }
        };
        cluster.core.query(query).await
    }

    async fn change_role(
        &self,
        cluster: &Cluster,
        app: &AppName,
        name: &str,
        role: Option<ProjectRole>,
    ) -> Result<ProjectChanged, ApiError> {
        check_app(app)?;
        check_name(name)?;
        let (of, member) = (app.clone(), name.to_owned());
        let check = move |core: &Core| check_role(core.state(), &of, &member, role);
        let mut notes = cluster.core.query(check).await??;
        // Before the role exists. Viewers run no code, so their role must not cut off a running app.
        if role >= Some(ProjectRole::Deployer) {
            notes.extend(cluster.restrict_egress(app).await?);
            let app = app.clone();
            let hidden =
                move |core: &Core| exposure::advice(core.state(), core.state().winner(&app)?);
            notes.extend(cluster.core.on_snapshot(hidden).await?);
        }
        let stored = self.write_role(cluster, app, name, role).await?;
        let app = app.clone();
        let project = cluster.core.query(move |core| find_or_default(core.state(), &app)).await?;
        Ok(ProjectChanged { project, stored, notes })
    }

    async fn write_role(
        &self,
        cluster: &Cluster,
        app: &AppName,
        name: &str,
        role: Option<ProjectRole>,
    ) -> Result<StoredChanged, ApiError> {
        let key = ProjectEntry::role_name(app, name);
        let (app, name) = (app.clone(), name.to_owned());
        let entry =
            role.map(|role| ProjectEntry::Role { app: app.clone(), name: name.clone(), role });
        let differs = move |state: &State| roles_of(state, &name).get(&app).copied() != role;
        cluster.write_stored(key, entry.as_ref(), differs).await
    }

    /// Revokes all roles of a name, so that nobody inherits them with the name.
    pub(crate) async fn revoke_roles(&self, cluster: &Cluster, name: &str) -> Result<(), ApiError> {
        for app in self.roles_of(name).await?.keys() {
            self.write_role(cluster, app, name, None).await?;
        }
        Ok(())
    }

    async fn change_limits(
        &self,
        cluster: &Cluster,
        app: &AppName,
        request: SetLimits,
    ) -> Result<ProjectChanged, ApiError> {
        check_app(app)?;
        let name = app.clone();
        let before =
            cluster.core.query(move |core| find_or_default(core.state(), &name).limits).await?;
        let mut limits = before;
        for resource in ProjectResource::ALL {
            let kept = before.get(resource).filter(|_| !request.remove.contains(&resource));
            *limits.get_mut(resource) = request.set.get(resource).or(kept);
        }
        let entry = (!limits.is_empty()).then(|| ProjectEntry::Limits { app: app.clone(), limits });
        let key = ProjectEntry::limits_name(app);
        let stored = cluster.write_stored(key, entry.as_ref(), move |_| limits != before).await?;
        if request.set.volume_size.is_some() {
            self.measure_volumes_or_warn(cluster).await;
        }
        let app = app.clone();
        let query = move |core: &Core| {
            let project = find_or_default(core.state(), &app);
            let notes = limits::notes(core, &project);
            ProjectChanged { project, stored, notes }
        };
        cluster.core.query(query).await
    }
}

/// Makes a change to a project, and adds a note if the change created the project, whose name may be misspelt.
async fn noting_new(
    cluster: &Cluster,
    app: &AppName,
    change: impl Future<Output = Result<ProjectChanged, ApiError>>,
) -> Result<ProjectChanged, ApiError> {
    let app = app.clone();
    let note = move |core: &Core| {
        find(core.state(), &app).is_none().then(|| {
            let all = select(core.state(), |_| true);
            let otherwise = "run `muster access apps` to see all apps";
            let hint = did_you_mean(app.as_str(), all.keys().map(AppName::as_str), otherwise);
            Advice { message: format!("app `{app}` is not deployed yet"), hint: Some(hint) }
        })
    };
    let note = cluster.core.query(note).await?;
    let mut changed = change.await?;
    changed.notes.extend(note);
    Ok(changed)
}

/// Returns a project without its members.
fn view(state: &State, app: &AppName) -> ProjectView {
    let quota = Quota::of(state, app).unwrap_or_default();
    let volume_size = quota.volume_size.filter(|_| quota.limits.volume_size.is_some());
    ProjectView {
        app: app.clone(),
        deployed: limits::current(state, app).is_some(),
        members: BTreeMap::new(),
        limits: quota.limits,
        usage: ProjectAmounts { volume_size, ..limits::usage(state, app) },
        egress: Some(project_egress(state, app).unwrap_or_default()),
    }
}

/// Returns the wanted projects that have an app, a member or a limit.
fn select(state: &State, is_wanted: impl Fn(&AppName) -> bool) -> BTreeMap<AppName, ProjectView> {
    let deployed =
        state.apps().filter(|app| is_wanted(app) && limits::current(state, app).is_some());
    let mut all: BTreeMap<_, _> = deployed.map(|app| (app.clone(), view(state, app))).collect();
    for entry in entries(state) {
        let (app, member) = match entry {
            ProjectEntry::Role { app, name, role } => (app, Some((name, role))),
            // The setting for egress, which outlives the members that caused it.
            ProjectEntry::Limits { app: _, limits } if limits.is_empty() => continue,
            ProjectEntry::Limits { app, limits: _ } => (app, None),
            ProjectEntry::Volumes { .. } => continue,
        };
        if is_wanted(&app) {
            all.entry(app).or_insert_with_key(|app| view(state, app)).members.extend(member);
        }
    }
    all
}

fn find(state: &State, app: &AppName) -> Option<ProjectView> {
    let listed = select(state, |other| other == app).remove(app);
    listed.or_else(|| project_egress(state, app).map(|_| view(state, app)))
}

fn find_or_default(state: &State, app: &AppName) -> ProjectView {
    find(state, app).unwrap_or_else(|| view(state, app))
}

fn format_limits(limits: ProjectAmounts) -> String {
    let all = ProjectResource::ALL.into_iter();
    all.filter_map(|resource| Some(resource.amount(limits.get(resource)?)))
        .collect::<Vec<_>>()
        .join(", ")
}

/// Rejects a name that Compose does not accept for a project.
fn check_app(app: &AppName) -> Result<(), ApiError> {
    if app.is_valid() {
        return Ok(());
    }
    Err(ApiError::user(format!("invalid app name `{app}`"))
        .hint("use lowercase letters, digits, `-` and `_`, starting with a letter or digit"))
}

/// Checks that a role can be granted or revoked. Returns what the user should know about it.
fn check_role(
    state: &State,
    app: &AppName,
    name: &str,
    role: Option<ProjectRole>,
) -> Result<Vec<Advice>, ApiError> {
    let members = find_or_default(state, app).members;
    let is_new = !members.contains_key(name);
    if role.is_none() && is_new {
        let otherwise = format!("run `muster access show {app}` to see its members");
        return Err(ApiError {
            kind: ErrorKind::NotFound,
            message: format!("`{name}` has no role in app `{app}`"),
            hint: Some(did_you_mean(name, members.keys().map(String::as_str), &otherwise)),
        });
    }
    if role.is_none() {
        return Ok(Vec::new());
    }
    if is_new && members.len() >= MEMBERS_MAX {
        return Err(ApiError::user(format!("app `{app}` already has {MEMBERS_MAX} members"))
            .hint("revoke a role with `muster access revoke`"));
    }
    let invite = format!("invite the person with `muster access invite {name} --role member`");
    match state
        .operators()
        .values()
        .find(|(_, operator)| operator.name == name)
        .map(|(_, operator)| operator.role)
    {
        Some(Role::Member) => Ok(Vec::new()),
        Some(role @ (Role::Viewer | Role::Operator)) => Err(ApiError::user(format!(
            "`{name}` has the role `{role}` in the whole cluster; only members have roles in \
             apps"
        ))
        .hint(format!("run `muster access rm {name}`, then {invite}"))),
        None if has_account(state, name) => Ok(Vec::new()),
        None => {
            let message = format!("no member `{name}` has accepted an invitation yet");
            Ok(vec![Advice { message, hint: Some(invite) }])
        }
    }
}
