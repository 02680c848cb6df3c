//! Lets all hosts check themselves for `muster doctor`, and repair what is safe to repair.

mod targets;
mod traffic;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use async_trait::async_trait;

use crate::access::audit::AuditChange;
use crate::access::dashboard::stored::Settings;
use crate::access::projects::egress::shared_projects;
use crate::cluster::Cluster;
use crate::handle::Agent;
use crate::hosts::boot;
use crate::monitoring::alerts::problems::describe;
use crate::rpc::calls;
use crate::rpc::peer_call::PeerCall;
use muster_api::{ApiError, Checks, Finding, Principal, SilentHost, Verdict};
use muster_doctor::{AgentState, Port, Subject};
use muster_git::webhooks::Webhook;
use muster_logic::core::Core;
use muster_logic::volumes::missing::is_expected;
use muster_logic::volumes::standby::health::{
    Overdue, overdue, with_too_few_hosts, without_failover,
};
use muster_logic::volumes::standby::{MEMBERS_MAX, MEMBERS_MIN};
use muster_model::{AppName, StoredName};
use muster_runtime::supervisor::TaskState;
use muster_storage::mounts;
use muster_views::ingress::tunnels;
use muster_views::{arrivals, egress, missing_data, protection, sync, whatif, witness};

/// Timeout per host. Detecting a hung Docker daemon takes 20 s.
const CHECK_TIMEOUT: Duration = Duration::from_secs(45);

#[async_trait]
impl Checks for Agent {
    async fn check_hosts(&self) -> Result<Vec<Finding>, ApiError> {
        let cluster = self.cluster()?;
        let mut all =
            self.check_all_hosts(&cluster, self.check_local(&cluster), &calls::Check).await?;
        let now = cluster.core.now().wall;
        let late = cluster.core.query(move |core| overdue(&core.view(), now)).await?;
        all.extend(late.iter().map(unprotected));
        for found in cluster.core.query(move |core| with_too_few_hosts(&core.view(), now)).await? {
            all.push(Finding::warning("standby", found.to_string(), found.remedy));
        }
        all.extend(cluster.core.query(|core| sync::findings(&core.view())).await?);
        all.extend(cluster.core.query(|core| missing_data::findings(&core.view())).await?);
        for floating in cluster.core.query(crate::floating::list).await? {
            let found = floating
                .problem
                .map(|it| format!("floating address {}: {it}", floating.settings.address));
            all.extend(found.map(|found| {
                Finding::problem("address", found, "check `muster network address ls`")
            }));
        }
        let open = |core: &Core| egress::findings(&core.view(), &shared_projects(core.state()));
        all.extend(cluster.core.on_snapshot(open).await?);
        all.extend(cluster.core.on_snapshot(|core| tunnels::findings(&core.view())).await?);
        all.extend(cluster.core.query(|core| witness::findings(&core.view())).await?);
        all.extend(cluster.core.on_snapshot(|core| protection::move_findings(&core.view())).await?);
        all.extend(cluster.core.query(|core| arrivals::takeover_findings(&core.view())).await?);
        for volume in cluster.core.query(|core| without_failover(&core.view())).await? {
            let found =
                format!("volume `{volume}` has `failover: auto`, but no host can take over");
            let remedy = format!(
                "run `muster volume protect --dry-run` to see if a path is in the way; failover also needs \
                 {MEMBERS_MIN} to {MEMBERS_MAX} hosts, or two with a witness, and a second undrained host \
                 that can run its services"
            );
            all.push(Finding::warning("standby", found, remedy));
        }
        all.extend(
            cluster.core.on_snapshot(move |core| whatif::findings(&core.view(), now)).await?,
        );
        Ok(all)
    }

    async fn fix_hosts(&self, principal: &Principal) -> Result<Vec<Finding>, ApiError> {
        let cluster = self.cluster()?;
        let result = self.check_all_hosts(&cluster, self.fix_local(&cluster), &calls::Fix).await;
        let fixed = result.iter().flatten().filter(|finding| finding.verdict == Verdict::Ok);
        let fixed = fixed.map(|finding| {
            format!("{}: {}", finding.host.as_deref().unwrap_or_default(), finding.found)
        });
        let (what, new) = ("doctor --fix".to_owned(), fixed.collect::<Vec<_>>().join("; "));
        self.audit_change(&principal.by(), AuditChange::to(what, new), &result).await;
        result
    }
}

impl Agent {
    /// Returns the findings of all hosts.
    async fn check_all_hosts(
        &self,
        cluster: &Cluster,
        local: impl Future<Output = Vec<Finding>>,
        request: &impl PeerCall<Response = Vec<Finding>>,
    ) -> Result<Vec<Finding>, ApiError> {
        let local = async { Ok(local.await) };
        let (hosts, silent) = cluster.call_all(local, request, CHECK_TIMEOUT).await?;
        let found = hosts.into_iter().flat_map(|(host, findings)| {
            findings.into_iter().map(move |finding| finding.on(&host))
        });
        let unchecked = silent.into_iter().map(|SilentHost { host, reason }| {
            let remedy =
                "start the host or its agent; if both are up, the agent may be too old for this check";
            Finding::warning("agent", format!("not checked: {reason}"), remedy).on(&host)
        });
        Ok(found.chain(unchecked).collect())
    }

    pub(crate) async fn check_local(&self, cluster: &Cluster) -> Vec<Finding> {
        let subject = Subject {
            data_dir: self.config.data_dir.clone(),
            docker: self.config.docker.clone(),
            listen: self.config.listen,
            pool: cluster.settings.pool,
            overlay: cluster.settings.overlay,
            agent: AgentState::Member,
        };
        let (mut findings, resolver, traffic) = tokio::join!(
            muster_doctor::examine(&subject),
            cluster.probe_resolver(),
            traffic::check_traffic(cluster)
        );
        findings.extend(muster_doctor::check_ports(web_ports(cluster).await).await);
        findings.extend(muster_doctor::judge_resolver(None, &resolver));
        findings.extend(traffic);
        findings.extend(check_data_disks(cluster).await);
        findings.extend(check_witness_mount(cluster).await);
        findings.extend(check_tasks(&cluster.supervisor.task_states()));
        if boot::is_reboot_required() {
            let remedy = format!("run `muster host reboot {}`", cluster.settings.name);
            findings.push(Finding::warning("reboot", "installed updates need a reboot", remedy));
        }
        findings.extend(cluster.failures.all().into_iter().map(undelivered));
        findings
    }

    /// Repairs what `doctor --fix` can repair on this host.
    pub(crate) async fn fix_local(&self, cluster: &Cluster) -> Vec<Finding> {
        let mut ports = Port::for_agent(self.config.listen.port()).to_vec();
        ports.extend(web_ports(cluster).await);
        [muster_doctor::fix(AgentState::Member).await, muster_doctor::open_ports(ports).await]
            .concat()
    }
}

/// Reports data disks that are full, nearly full or not mounted. A missing disk that services wait for is reported with
/// those services instead.
async fn check_data_disks(cluster: &Cluster) -> Vec<Finding> {
    let disks = cluster.storage.disks();
    let with_app = move |core: &Core| {
        let view = core.view();
        Vec::from_iter(disks.into_iter().map(|(disk, data)| {
            let mut expected =
                data.into_iter().filter(|(name, users)| is_expected(&view, name, users));
            (disk, expected.find_map(|(_, users)| users.into_keys().next()))
        }))
    };
    let disks = cluster.core.query(with_app).await.unwrap_or_default();
    let table = tokio::fs::read_to_string(mounts::MOUNT_TABLE).await.ok();
    let check = move |(disk, app): (String, Option<AppName>)| {
        if table.as_ref().is_some_and(|table| !mounts::is_mounted(&disk, table)) {
            let app = app?;
            return Some(Finding::warning(
                "data",
                format!("the disk `{disk}` is not mounted, and has data of app `{app}`"),
                format!(
                    "mount it before you start the app; if you no longer need the app, run `muster down -v -p {app}`"
                ),
            ));
        }
        let space = muster_storage::space_of(disk.as_ref())?;
        let found = format!("{} MiB free for data on `{disk}`", space.free >> 20);
        let remedy = "free some space; `muster volume ls` lists the local copies";
        match space.low_watermark() {
            low if space.free < low / 10 => Some(Finding::problem("data", found, remedy)),
            low if space.free < low => Some(Finding::warning("data", found, remedy)),
            _ => None,
        }
    };
    let check_all = move || disks.into_iter().filter_map(check).collect();
    tokio::task::spawn_blocking(check_all).await.unwrap_or_default()
}

/// Warns if the witness is on a share where a dead host can block the other host.
async fn check_witness_mount(cluster: &Cluster) -> Option<Finding> {
    let path = cluster.core.query(|core| witness::overview(&core.view()).location).await.ok()??;
    let mounts = tokio::fs::read_to_string(mounts::MOUNT_TABLE).await.ok()?;
    let option = mounts::option_against_leases(&path, &mounts)?;
    let found = format!(
        "if the other host dies, its files in `{path}` may stay locked, which delays a failover"
    );
    Some(Finding::warning("witness", found, format!("mount that share with the option `{option}`")))
}

/// Returns the ports of the ingress, the dashboard and webhooks, if they are in use.
async fn web_ports(cluster: &Cluster) -> Vec<Port> {
    let has_ingress = cluster.ingress.report().await.is_some_and(|report| report.is_listening);
    let dashboard = cluster.core.query(|core| Settings::of(core.state())).await.ok().flatten();
    let ingress = has_ingress.then(Port::for_ingress).into_iter().flatten();
    let hooks = cluster.core.query(|core| Webhook::active(core.state())).await.unwrap_or_default();
    let hooks: BTreeSet<u16> = hooks.iter().map(|hook| hook.port).collect();
    let dashboard = dashboard.map(|settings| Port::for_dashboard(settings.served.port));
    ingress.chain(dashboard).chain(hooks.into_iter().map(Port::for_webhook)).collect()
}

fn check_tasks(tasks: &BTreeMap<&str, TaskState>) -> Vec<Finding> {
    let failed = tasks.iter().filter(|(_, state)| state.failures > 0);
    let finding = |(name, TaskState { failures, is_running }): (&&str, &TaskState)| {
        let found = |state| format!("the background task `{name}` {state}; failures: {failures}");
        let remedy = "report a bug and attach the agent log from `journalctl -u muster`";
        match is_running {
            true => Finding::warning("tasks", found("was restarted"), remedy),
            false => Finding::problem("tasks", found("is waiting to restart"), remedy),
        }
    };
    let mut findings: Vec<Finding> = failed.map(finding).collect();
    if findings.is_empty() {
        findings.push(Finding::ok("tasks", "all supervised tasks are running"));
    }
    findings
}

fn unprotected(overdue: &Overdue) -> Finding {
    let remedy = match overdue.hosts.first() {
        Some(host) => format!("check the disks and the agent's log on `{host}`, and on the host with the original"),
        None => "run `muster volume protect --dry-run` to see why, or add a host that can run its services".to_owned(),
    };
    Finding::problem("standby", describe(overdue), remedy)
}

fn undelivered((name, reason): (StoredName, String)) -> Finding {
    let command = name.kind.command();
    let remedy =
        format!("check the receiver, or replace the settings with `{command} add {}`", name.name);
    Finding::problem("delivery", format!("cannot send to {name}: {reason}"), remedy)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_task_is_reported_until_it_restarts() {
        for (failures, is_running, expected) in
            [(0, true, Verdict::Ok), (1, false, Verdict::Problem), (1, true, Verdict::Warning)]
        {
            let findings = check_tasks(&[("git", TaskState { failures, is_running })].into());
            assert_eq!(Vec::from_iter(findings.iter().map(|finding| finding.verdict)), [expected]);
        }
    }
}
