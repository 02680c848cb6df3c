//! Tests which hosts serve the labels of an app while proxies come and go.

use super::*;
use crate::network::endpoints::network_intent;
use crate::testing::{Cluster, app, deployment, host, revision};
use muster_model::PortMode;

/// Three hosts, with an app that has one site.
struct Case {
    cluster: Cluster,
    origin: RouteOrigin,
    sequence: u64,
}

impl Case {
    fn new(origin: RouteOrigin) -> Self {
        let mut case = Self { cluster: Cluster::new(3), origin, sequence: 0 };
        // `Cluster::planned_for` needs a plan to copy.
        case.sequence += 1;
        case.cluster.deploy(revision(case.sequence, &[("web", deployment("a", 1))]));
        case
    }

    fn submit(&mut self, command: &str, intent: Intent) -> &mut Self {
        let mut web = deployment("a", 1);
        let hosts = ["notes.example".to_owned()].into();
        web.routes = vec![Route { hosts, origin: self.origin, ..Route::default() }];
        self.sequence += 1;
        let mut next = revision(self.sequence, &[("web", web)]);
        (next.origin.command, next.intent) = (command.to_owned(), intent);
        if intent != Intent::Run {
            next.deployments.clear();
        }
        self.cluster.submit(next);
        self.plan()
    }

    fn up(&mut self) -> &mut Self {
        self.submit("up", Intent::Run)
    }

    fn serve(&mut self) -> &mut Self {
        self.submit(SERVE_COMMAND, Intent::Run)
    }

    fn plan(&mut self) -> &mut Self {
        self.cluster.settle();
        self
    }

    /// Lets another app publish these ports, and no others.
    fn publish(&mut self, ports: &[(u16, Protocol, PortMode)]) -> &mut Self {
        let ports = ports.iter().map(|&(published, protocol, mode)| PublishedPort {
            host_ip: None,
            published,
            target: 80,
            protocol,
            mode,
        });
        let proxy = Deployment { ports: ports.collect(), ..deployment("proxy", 0) };
        self.sequence += 1;
        let plan = Plan {
            number: self.sequence,
            assignments: Vec::new(),
            behind_proxy: BehindProxy::default(),
            ..self.cluster.current()
        };
        self.cluster.planned_for("proxy", plan, |revision| {
            revision.sequence = self.sequence;
            revision.deployments = [("proxy".into(), proxy)].into();
        });
        self.plan()
    }

    fn proxy_up(&mut self) -> &mut Self {
        self.publish(&[(80, Protocol::Tcp, PortMode::Ingress)])
    }

    fn proxy_down(&mut self) -> &mut Self {
        self.publish(&[])
    }

    /// Starts or stops a program on port 443 of a host.
    fn program(&mut self, index: usize, listens: bool) -> &mut Self {
        let ports = listens.then_some((443, Protocol::Tcp)).into_iter().collect();
        self.cluster.change(index, |facts| facts.inventory.taken_ports = ports);
        self.plan()
    }

    #[track_caller]
    fn check_served_by(&mut self, expected: &[usize]) -> &mut Self {
        let behind = self.cluster.current().behind_proxy;
        let serving: Vec<usize> = (1..=3).filter(|n| !behind.includes(&host(*n))).collect();
        assert_eq!(serving, expected);
        let intent =
            self.cluster.look(|view| network_intent(view, view.hosts[view.me].facts.subnet));
        assert_eq!(intent.served_sites().routes.len(), usize::from(expected.contains(&1)));
        let explained = self.cluster.look(|view| explanation(view, &app()));
        assert_eq!(explained.is_none(), expected == ALL, "{explained:?}");
        self
    }
}

const ALL: &[usize] = &[1, 2, 3];

fn labelled() -> Case {
    Case::new(RouteOrigin::Traefik)
}

#[test]
fn removing_a_proxy_exposes_nothing_in_any_deploy_order() {
    labelled().proxy_up().up().proxy_down().check_served_by(&[]);
    Case::new(RouteOrigin::Caddy)
        .up()
        .check_served_by(ALL)
        .proxy_up()
        .proxy_down()
        .check_served_by(&[]);
}

#[test]
fn only_tcp_ports_80_and_443_count_as_a_proxy() {
    let others =
        [(8080, Protocol::Tcp, PortMode::Ingress), (443, Protocol::Udp, PortMode::Ingress)];
    let mut case = labelled();
    case.up().publish(&others).check_served_by(ALL);
    case.publish(&[(443, Protocol::Tcp, PortMode::Host)]).check_served_by(&[]);
}

#[test]
fn x_ingress_is_served_again_without_the_proxy() {
    Case::new(RouteOrigin::Extension).up().proxy_up().proxy_down().check_served_by(ALL);
}

#[test]
fn app_never_behind_a_proxy_is_served() {
    labelled().proxy_up().proxy_down().up().check_served_by(ALL);
}

#[test]
fn redeploy_serves_the_sites_only_after_down_with_volumes() {
    let mut case = labelled();
    case.proxy_up().up().proxy_down().up().check_served_by(&[]);
    case.submit("down", Intent::Remove).up().check_served_by(&[]);
    case.submit("down", Intent::RemoveWithVolumes).up().check_served_by(ALL);
}

#[test]
fn serve_lasts_until_the_next_proxy() {
    let mut case = labelled();
    case.proxy_up().up().serve().check_served_by(&[]);
    case.proxy_down().check_served_by(&[]).serve().check_served_by(ALL);
    case.proxy_up().proxy_down().check_served_by(&[]);
}

#[test]
fn app_deployed_behind_an_external_proxy_is_served_nowhere() {
    let mut case = labelled();
    case.program(2, true).up().check_served_by(&[]);
    case.serve().check_served_by(&[1, 3]);
    case.program(2, false).check_served_by(&[1, 3]).serve().check_served_by(ALL);
}

#[test]
fn later_external_proxy_affects_only_its_host() {
    labelled().up().program(1, true).program(1, false).check_served_by(&[2, 3]);
}

#[test]
fn removing_proxy_host_and_coordinator_exposes_nothing() {
    let mut case = labelled();
    case.program(2, true).up();
    let plan = case.cluster.current();
    case.cluster.planned_by(2, Plan { number: plan.number + 1, ..plan });
    case.cluster.remove(2);
    case.plan().check_served_by(&[]);
}

#[test]
fn proxy_on_the_other_side_of_a_partition_counts() {
    let mut case = labelled();
    case.up();
    let behind_proxy = BehindProxy { everywhere: true, hosts: BTreeSet::new() };
    case.cluster.planned_by(2, Plan { number: 1, behind_proxy, ..case.cluster.current() });
    case.plan().check_served_by(&[]);
}
