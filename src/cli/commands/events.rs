//! `muster events`.

use crate::errors::{CliResult, Outcome};
use crate::ui::printer::{self, Paint};
use crate::ui::reconnect::{next, report_host, resume};
use crate::{Context, args};
use muster_api::{ClusterEvent, ClusterEventKind, EventsQuery, EventsReader, FollowItem};
use muster_model::AppName;

/// Print events of hosts, apps and replicas
///
/// Every agent keeps the last 1000 events since its start. `--verbose` adds plans, ids and the steps of starting and
/// stopping a replica.
#[derive(Debug, clap::Args)]
pub(crate) struct EventsArgs {
    /// Continue with new events
    #[arg(short = 'f', long)]
    follow: bool,
    /// Only events since a time: `10m` ago, or `2026-12-22T19:48:30Z`
    #[arg(long, value_name = "TIME", value_parser = args::parse_time)]
    since: Option<u64>,
    /// Only events before a time, in the same form
    #[arg(long, value_name = "TIME", value_parser = args::parse_time, conflicts_with = "follow")]
    until: Option<u64>,
    /// Only events of this app
    #[arg(short = 'p', long, visible_alias = "project-name", value_name = "NAME")]
    app: Option<String>,
    /// Only events of the replicas of these services
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
}

/// An event in the JSON output. Events of containers also have the fields of Docker Compose.
#[derive(Debug, serde::Serialize)]
struct EventOutput<'e> {
    #[serde(flatten)]
    event: &'e ClusterEvent,
    #[serde(flatten)]
    container: Option<ContainerEvent<'e>>,
}

/// The fields of `docker compose events --json`.
#[derive(Debug, PartialEq, Eq, serde::Serialize)]
struct ContainerEvent<'e> {
    time: String,
    r#type: &'static str,
    service: &'e str,
    /// Name of the replica, such as `shop/web/1`.
    id: &'e str,
    action: &'static str,
}

impl<'e> ContainerEvent<'e> {
    /// Returns `None` for events without an equivalent in Docker.
    fn from_event(event: &'e ClusterEvent) -> Option<Self> {
        let action = action(event.kind)?;
        let service = service(event)?;
        let time = time(event).to_string();
        Some(Self { time, r#type: "container", service, id: &event.subject, action })
    }
}

/// Returns the service of an event about a replica.
fn service(event: &ClusterEvent) -> Option<&str> {
    let mut parts = event.subject.split('/').skip(1);
    let (service, _index) = (parts.next()?, parts.next()?);
    Some(service)
}

/// Returns Docker's name for an event of a container.
fn action(kind: ClusterEventKind) -> Option<&'static str> {
    match kind {
        ClusterEventKind::ReplicaStarting => Some("create"),
        ClusterEventKind::ReplicaRunning => Some("start"),
        ClusterEventKind::ReplicaReady => Some("health_status: healthy"),
        ClusterEventKind::ReplicaUnready => Some("health_status: unhealthy"),
        ClusterEventKind::ReplicaRestarting
        | ClusterEventKind::ReplicaCompleted
        | ClusterEventKind::ReplicaFailed => Some("die"),
        ClusterEventKind::ReplicaStopping => Some("kill"),
        ClusterEventKind::ReplicaGone => Some("destroy"),
        ClusterEventKind::AgentStarted
        | ClusterEventKind::HostAlive
        | ClusterEventKind::HostSuspect
        | ClusterEventKind::HostDead
        | ClusterEventKind::HostGone
        | ClusterEventKind::HostChanged
        | ClusterEventKind::FleetDecided
        | ClusterEventKind::AuthorityChanged
        | ClusterEventKind::RevisionTaken
        | ClusterEventKind::PlanMade
        | ClusterEventKind::RolloutBegan
        | ClusterEventKind::RolloutWaits
        | ClusterEventKind::RolloutPaused
        | ClusterEventKind::RolloutDone
        | ClusterEventKind::RollbackBegan
        | ClusterEventKind::RolledBack
        | ClusterEventKind::Scaled
        | ClusterEventKind::ScalingHeld
        | ClusterEventKind::Resized
        | ClusterEventKind::NotResized
        | ClusterEventKind::BackedUp
        | ClusterEventKind::BackupFailed
        | ClusterEventKind::TookOver
        | ClusterEventKind::CertificateObtained
        | ClusterEventKind::CertificateRenewed
        | ClusterEventKind::CertificateFailed
        | ClusterEventKind::ReplicaPulling => None,
    }
}

fn time(event: &ClusterEvent) -> jiff::Timestamp {
    let seconds = i64::try_from(event.at).unwrap_or(i64::MAX);
    jiff::Timestamp::from_second(seconds).unwrap_or_default()
}

pub(crate) async fn run(args: EventsArgs, context: &Context) -> CliResult {
    let app = args.app.map(AppName::new);
    let query = EventsQuery {
        app: app.clone(),
        since: args.since,
        follow: args.follow,
        ..EventsQuery::default()
    };
    let client = context.client();
    // Only a warning: a removed app still has events, and a new one may be about to be deployed.
    if let Some(app) = app
        && client.revision(&app).await.is_err_and(|error| error.is_not_found())
    {
        context
            .printer
            .warn(&format!("no app `{app}` in this cluster; `muster ls` lists the apps"));
    }
    let mut reader = EventsReader::new(query);
    let mut events = client.events(&reader.ask()).await?;
    while let Some(item) = next(&mut events, args.follow).await {
        let event = match item {
            Ok(FollowItem::Line(event)) => event,
            Ok(FollowItem::Host(note)) => {
                report_host(&context.printer, &note);
                continue;
            }
            Err(error) => {
                let open = async || client.events(&reader.ask()).await;
                events = resume(&context.printer, args.follow, error, open).await?;
                continue;
            }
        };
        if !reader.take(&event) || args.until.is_some_and(|until| event.at >= until) {
            continue;
        }
        let is_wanted = |name: &str| args.services.iter().any(|wanted| wanted == name);
        if !args.services.is_empty() && !service(&event).is_some_and(is_wanted) {
            continue;
        }
        match context.json {
            true => {
                let container = ContainerEvent::from_event(&event);
                context.printer.json_line(&EventOutput { event: &event, container })?;
            }
            false if context.verbose() => context.printer.prose(&format_event(&event))?,
            false => {
                if let Some(event) = without_details(event) {
                    context.printer.prose(&format_event(&event))?;
                }
            }
        }
    }
    Ok(Outcome::Done)
}

/// Removes the id of a revision. Returns `None` for plans, and for steps that another event concludes.
fn without_details(mut event: ClusterEvent) -> Option<ClusterEvent> {
    use ClusterEventKind::{PlanMade, ReplicaStarting, ReplicaStopping, RevisionTaken};
    if event.kind == RevisionTaken
        && let Some((start, rest)) = event.message.split_once(" (")
        && let Some((_, command)) = rest.split_once("): ")
    {
        event.message = format!("{start}: {command}");
    }
    (![PlanMade, ReplicaStarting, ReplicaStopping].contains(&event.kind)).then_some(event)
}

/// Formats an event: ``2026-11-28T18:55:02Z beta: `shop/web/1` is ready``.
fn format_event(event: &ClusterEvent) -> String {
    let time = time(event);
    let text = printer::line(&event.message);
    let text = paint(event.kind).map_or(text.clone(), |paint| paint.on(text));
    format!("{time} {}: {text}", printer::line(&event.host))
}

fn paint(kind: ClusterEventKind) -> Option<Paint> {
    match kind {
        ClusterEventKind::HostDead
        | ClusterEventKind::HostGone
        | ClusterEventKind::ReplicaFailed
        | ClusterEventKind::BackupFailed
        | ClusterEventKind::CertificateFailed
        | ClusterEventKind::RollbackBegan
        | ClusterEventKind::RolledBack => Some(Paint::Red),
        ClusterEventKind::HostSuspect
        | ClusterEventKind::ReplicaUnready
        | ClusterEventKind::TookOver
        | ClusterEventKind::ReplicaRestarting
        | ClusterEventKind::RolloutWaits
        | ClusterEventKind::ScalingHeld
        | ClusterEventKind::NotResized
        | ClusterEventKind::RolloutPaused => Some(Paint::Yellow),
        ClusterEventKind::HostAlive
        | ClusterEventKind::ReplicaReady
        | ClusterEventKind::RolloutDone => Some(Paint::Green),
        ClusterEventKind::AgentStarted
        | ClusterEventKind::HostChanged
        | ClusterEventKind::FleetDecided
        | ClusterEventKind::AuthorityChanged
        | ClusterEventKind::RevisionTaken
        | ClusterEventKind::PlanMade
        | ClusterEventKind::RolloutBegan
        | ClusterEventKind::Scaled
        | ClusterEventKind::Resized
        | ClusterEventKind::BackedUp
        | ClusterEventKind::CertificateObtained
        | ClusterEventKind::CertificateRenewed
        | ClusterEventKind::ReplicaPulling
        | ClusterEventKind::ReplicaStarting
        | ClusterEventKind::ReplicaRunning
        | ClusterEventKind::ReplicaCompleted
        | ClusterEventKind::ReplicaStopping
        | ClusterEventKind::ReplicaGone => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replica_events_include_docker_compose_fields() {
        let event = |kind, subject: &str| ClusterEvent {
            at: 0,
            host: "beta".to_owned(),
            kind,
            subject: subject.to_owned(),
            app: None,
            message: String::new(),
        };
        let running = event(ClusterEventKind::ReplicaRunning, "shop/web/1");
        let found = ContainerEvent::from_event(&running).unwrap();
        assert_eq!((found.service, found.id, found.action), ("web", "shop/web/1", "start"));
        assert_eq!(found.time, "1970-01-01T00:00:00Z");
        for other in [
            event(ClusterEventKind::HostDead, "beta"),
            event(ClusterEventKind::RolloutBegan, "shop/web"),
            event(ClusterEventKind::PlanMade, "shop"),
        ] {
            assert_eq!(ContainerEvent::from_event(&other), None);
            assert_eq!(service(&other), None);
        }
    }
}
