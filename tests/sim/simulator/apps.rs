//! Images and apps used by the scenarios.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_docker::fake::{Answers, Behaviour, FakeExit, FakeHealth, FakeImage};
use muster_logic::testing;
use muster_model::{
    AppName, Check, Checks, Condition, ContainerSpec, Dependency, Deployment, Health, HostId,
    Intent, Mount, Origin, ProbeAction, RestartPolicy, Revision, ServiceName, Templates,
    UpdatePolicy, VolumeSpec,
};

/// An image that lacks the program of its health check. Unlike `stuck:1`, it cannot be mistaken for a slow start.
pub(crate) const WITHOUT_CHECK_TOOL: &str = "sick:1";

/// Images that every host has.
pub(crate) fn images() -> Vec<(&'static str, FakeImage)> {
    let run = Behaviour { start_delay: Duration::from_millis(50), ..Behaviour::default() };
    let health =
        |after: u64, verdict| Some(FakeHealth { after: Duration::from_millis(after), verdict });
    let exit = |after: u64, code| {
        let after = Duration::from_millis(after);
        Some(FakeExit { after, code, oom_killed: false })
    };
    let oom = Some(FakeExit { after: Duration::from_millis(700), code: 137, oom_killed: true });
    let image = |behaviour| FakeImage::new(behaviour);
    let late = Duration::from_secs(2);
    vec![
        ("app:1", image(Behaviour { stop_delay: Duration::from_millis(400), ..run.clone() })),
        ("db:1", image(Behaviour { health: health(300, Health::Healthy), ..run.clone() })),
        ("stubborn:1", image(Behaviour { stop_delay: Duration::from_secs(20), ..run.clone() })),
        ("lingering:1", image(Behaviour { stop_delay: Duration::from_secs(60), ..run.clone() })),
        ("sudden:1", image(run.clone())),
        ("hungry:1", image(Behaviour { exit: oom, ..run.clone() })),
        ("job:1", image(Behaviour { exit: exit(800, 0), ..run.clone() })),
        ("crash:1", image(Behaviour { exit: exit(1_500, 1), ..run.clone() })),
        ("latecrash:1", image(Behaviour { exit: exit(5_000, 1), ..run.clone() })),
        ("late:1", image(Behaviour { answers: Answers::After(late), ..run.clone() })),
        ("rude:1", image(Behaviour { answers: Answers::Badly, ..run.clone() })),
        ("mute:1", image(Behaviour { answers: Answers::Hangs, ..run.clone() })),
        ("stuck:1", image(Behaviour { health: health(300, Health::Unhealthy), ..run.clone() })),
        (WITHOUT_CHECK_TOOL, image(Behaviour { health: health(300, Health::Unhealthy), ..run })),
    ]
}

/// Images that have to be pulled.
pub(crate) fn registry() -> Vec<(&'static str, FakeImage)> {
    vec![("slow:1", FakeImage::new(Behaviour::default()))]
}

/// Name of the app that the scenarios deploy.
pub(crate) fn shop_name() -> AppName {
    AppName::from("shop")
}

/// A web service in front of a database with a volume that a one-shot prepares, as in the examples.
pub(crate) fn shop(replicas: u32, tag: &str) -> Revision {
    shop_of("app:1", replicas, tag)
}

/// Like [`shop`], with a different image.
pub(crate) fn shop_of(image: &str, replicas: u32, tag: &str) -> Revision {
    let environment = BTreeMap::from([("TAG".to_owned(), tag.to_owned())]);
    let web = ContainerSpec { image: image.to_owned(), environment, ..ContainerSpec::default() };
    let data = testing::volume("data");
    let db =
        ContainerSpec { image: "db:1".to_owned(), mounts: vec![data], ..ContainerSpec::default() };
    let need = |condition| Dependency { condition, required: true, restart: false };
    let mut migrate = testing::deployment("job:1", 1);
    migrate.restart = RestartPolicy::Never;
    migrate.depends_on.insert(ServiceName::from("db"), need(Condition::Healthy));
    let mut web = deployment(web, replicas);
    web.depends_on.insert(ServiceName::from("db"), need(Condition::Started));
    web.depends_on.insert(ServiceName::from("migrate"), need(Condition::CompletedSuccessfully));
    let services = [("web", web), ("migrate", migrate), ("db", deployment(db, 1))];
    Revision { origin: removed(Intent::Run).origin, ..testing::revision(0, &services) }
}

/// A check that runs every second and fails after two bad responses.
pub(crate) fn check() -> Check {
    Check {
        ask: ProbeAction::Tcp { port: 80 },
        interval_ms: 1_000,
        timeout_ms: 500,
        retries: 2,
        start_period_ms: 0,
        start_interval_ms: 200,
    }
}

pub(crate) fn service_mut<'a>(revision: &'a mut Revision, name: &str) -> &'a mut Deployment {
    revision.deployments.get_mut(&ServiceName::from(name)).expect("the app has this service")
}

/// Sets the probes of `web`.
pub(crate) fn with_probes(
    mut revision: Revision,
    ready: Option<Check>,
    live: Option<Check>,
) -> Revision {
    service_mut(&mut revision, "web").checks = Checks { ready, live };
    revision
}

/// Changes how `web` is updated.
pub(crate) fn with_update_policy(mut revision: Revision, update: UpdatePolicy) -> Revision {
    service_mut(&mut revision, "web").update = update;
    revision
}

/// The shop with a service that joins `web`'s network namespace.
pub(crate) fn shop_with_companion(replicas: u32, tag: &str) -> Revision {
    let mut shop = shop(replicas, "1");
    let environment = BTreeMap::from([("TAG".to_owned(), tag.to_owned())]);
    let image = "db:1".to_owned();
    let container = ContainerSpec { image, environment, ..ContainerSpec::default() };
    let joins = Some(ServiceName::from("web"));
    let sidecar =
        Deployment { joins, networks: BTreeMap::new(), ..deployment(container, replicas) };
    shop.deployments.insert(ServiceName::from("beside"), sidecar);
    shop
}

/// The shop with a clustered database: three replicas, each with a volume of its own.
pub(crate) fn shop_with_members(tag: &str) -> Revision {
    let mut shop = shop(3, "1");
    let data = Mount { target: "/data".to_owned(), ..testing::volume("member") };
    let container = ContainerSpec {
        image: "db:1".to_owned(),
        environment: BTreeMap::from([("TAG".to_owned(), tag.to_owned())]),
        mounts: vec![data],
        templates: Some(Templates {
            service: "member".into(),
            slot: None,
            labels: BTreeMap::new(),
        }),
        ..ContainerSpec::default()
    };
    shop.deployments.insert(ServiceName::from("member"), deployment(container, 3));
    let name = "member-{{.Task.Slot}}".to_owned();
    shop.volumes.insert("member".to_owned(), VolumeSpec { name, ..VolumeSpec::default() });
    shop
}

/// Returns the revision that takes the app down.
pub(crate) fn removed(intent: Intent) -> Revision {
    let empty = testing::revision(0, &[]);
    let origin = Origin { host: HostId::from(""), command: String::new(), ..empty.origin.clone() };
    Revision { intent, origin, ..empty }
}

pub(crate) fn deployment(container: ContainerSpec, replicas: u32) -> Deployment {
    Deployment { container, ..testing::deployment("", replicas) }
}
