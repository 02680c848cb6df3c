//! Who runs a service on the fake engine: one of the two containers, also after a crash.

use tempfile::TempDir;

use super::*;
use muster_docker::ComposeEngine;
use muster_docker::fake::{Behaviour, FakeEngine, FakeImage, web};
use muster_logic::host::adoption::begin;
use muster_model::{ComposeContainer, ContainerState, WallSeconds};

struct Fixture {
    engine: Arc<FakeEngine>,
    folder: TempDir,
    adoptions: Arc<Adoptions>,
}

impl Fixture {
    /// Returns a host where Docker Compose runs service `web` of project `a`, which muster is about to take over.
    async fn new() -> Self {
        let (engine, folder) = (Arc::new(FakeEngine::default()), tempfile::tempdir().unwrap());
        let old = ComposeContainer {
            id: "old".to_owned(),
            name: "a-web-1".to_owned(),
            project: "a".to_owned(),
            service: "web".to_owned(),
            number: 1,
            running: true,
            restart: always(),
            ports: [(80, Protocol::Tcp)].into(),
            ..ComposeContainer::default()
        };
        engine.with(|host| {
            host.add_image("web:1", FakeImage::new(Behaviour::default()));
            host.add_compose(old.clone());
        });
        let adoptions = Adoptions::load(engine.clone(), folder.path());
        let adoption = begin(&"a".into(), vec![old], WallSeconds(100));
        adoptions.update(|all| all.insert("a".into(), adoption)).await.unwrap();
        Self { engine, folder, adoptions }
    }

    /// Starts another agent with the same folder.
    fn restart(&mut self) {
        self.adoptions = Adoptions::load(self.engine.clone(), self.folder.path());
    }

    async fn old_container(&self) -> ComposeContainer {
        self.engine.compose_containers().await.unwrap().remove(0)
    }

    /// Checks which containers run: that of Docker Compose, and that of muster.
    #[track_caller]
    fn check(&self, expected: (bool, bool)) {
        let old = self.engine.with(|host| host.compose_containers()).unwrap().remove(0);
        let new = self.engine.with(|host| host.containers()).unwrap();
        let is_new = new.iter().any(|container| container.state == ContainerState::Running);
        assert_eq!((old.running, is_new), expected);
    }
}

fn always() -> DockerRestart {
    DockerRestart { name: "always".to_owned(), attempts: 0 }
}

#[tokio::test]
async fn old_container_stops_permanently_before_new_one_starts() {
    let mut shop = Fixture::new().await;
    shop.check((true, false));
    assert!(shop.adoptions.publishes((80, Protocol::Tcp)));
    assert_eq!(shop.adoptions.replaces(&"a".into()).await, Ok(true));
    assert_eq!(shop.adoptions.replaces(&"b".into()).await, Ok(false));
    shop.adoptions.replace(web(), &[]).await.unwrap();
    shop.check((false, true));
    assert_eq!(shop.old_container().await.restart, DockerRestart::never());
    shop.restart();
    let adoption = shop.adoptions.get(&"a".into()).unwrap();
    assert!(adoption.containers[0].taken, "this survives a crash");
    shop.adoptions.retire(&"a".into(), &adoption).await.unwrap();
    assert_eq!(shop.old_container().await.name, "a-web-1.before-muster");
    shop.restart();
    assert_eq!(shop.adoptions.get(&"a".into()), None);
}

#[tokio::test]
async fn failed_start_leaves_old_container_running() {
    let shop = Fixture::new().await;
    let mut broken = web();
    broken.spec.image = "missing".to_owned();
    assert!(shop.adoptions.replace(broken, &[]).await.is_err());
    shop.check((true, false));
    assert_eq!(shop.old_container().await.restart, always());
}

#[tokio::test]
async fn rollback_restarts_old_container_and_blocks_new_ones() {
    let mut shop = Fixture::new().await;
    shop.adoptions.replace(web(), &[]).await.unwrap();
    shop.adoptions.roll_back(&"a".into(), "it is broken".to_owned()).await.unwrap();
    shop.check((true, false));
    assert_eq!(shop.old_container().await.restart, always());
    for _ in 0..2 {
        let refused = shop.adoptions.replace(web(), &[]).await.unwrap_err();
        assert_eq!(refused.reason, "Docker Compose is running it again because it is broken");
        shop.check((true, false));
        shop.restart();
    }
    // Until a user stops it.
    shop.engine.stop_within("old", None).await.unwrap();
    shop.adoptions.replace(web(), &[]).await.unwrap();
    shop.check((false, true));
}

#[tokio::test]
async fn one_container_runs_after_a_crash() {
    let mut shop = Fixture::new().await;
    // The agent stopped after creating the container.
    let id = shop.engine.create(&web()).await.unwrap();
    shop.restart();
    assert!(shop.adoptions.take_over_for(&id).await.is_err(), "its volumes may be incomplete");
    shop.check((true, false));
    // Power failed after the old container was stopped.
    shop.adoptions.take_over(&web().replica, BTreeMap::new()).await.unwrap();
    let id = shop.engine.create(&web()).await.unwrap();
    shop.check((false, false));
    shop.restart();
    assert!(shop.adoptions.take_over_for(&id).await.unwrap().is_some());
    shop.engine.start(&id).await.unwrap();
    shop.check((false, true));
}

#[tokio::test]
async fn data_needed_for_rollback_is_not_removed() {
    let shop = Fixture::new().await;
    let volumes = BTreeMap::from([("new".to_owned(), "old".to_owned())]);
    let mark = move |all: &mut AdoptionMap| {
        let adoption = all.get_mut(&"a".into()).unwrap();
        adoption.containers[0].volumes = volumes;
    };
    shop.adoptions.check_removal("new").unwrap();
    shop.adoptions.update(mark).await.unwrap();
    assert!(shop.adoptions.check_removal("new").is_err());
    shop.adoptions.check_removal("another").unwrap();
}
