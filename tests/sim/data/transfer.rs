//! The transfer for the agent's update of a standby copy.

use std::collections::BTreeMap;
use std::time::Duration;

use muster_data_steps::Host;
use muster_data_steps::update::{self, Fetched, Transfer};
use muster_docker::CreateVolume;
use muster_logic::volumes::standby::KEY;
use muster_logic::volumes::standby::work::Order;
use muster_model::{Failure, StandbyCopy, VolumeSpec};

use super::agent::{Activity, Agent};
use super::contents::{Writes, standby};
use super::host::check;
use crate::simulator::world::World;

/// Longest time before the source is read, and again until the changes have arrived.
const PASS_MILLIS_MAX: u64 = 400;

type Parts = BTreeMap<String, Writes>;

struct Update<'u> {
    agent: &'u Agent,
    order: &'u Order,
    /// The originals as they were at one moment.
    fetched: Parts,
}

/// Updates a copy.
pub(super) async fn update(agent: Agent, order: &Order) -> Result<(), Failure> {
    let agent = agent.with_activity(Activity::Update);
    update::run(&agent, order, || Update::open(&agent, order)).await.map(drop)
}

impl<'u> Update<'u> {
    async fn open(agent: &'u Agent, order: &'u Order) -> Result<Self, Failure> {
        let spec = VolumeSpec { name: standby(&order.name), ..VolumeSpec::default() };
        if !agent.exists(&spec.name).await? {
            agent
                .create(&CreateVolume { app: order.app.to_string(), key: KEY.to_owned(), spec })
                .await?;
            agent.observe().await;
        }
        for volume in &order.volumes {
            check(!agent.lacks_disk(volume).await?, "the disk is missing")?;
        }
        Ok(Self { agent, order, fetched: Parts::new() })
    }

    async fn pass(&self) {
        let millis = self.agent.call(|world, _| world.rng.below(PASS_MILLIS_MAX)).await;
        self.agent.sleep(Duration::from_millis(millis)).await;
    }
}

impl Transfer for Update<'_> {
    type Error = Failure;

    async fn prepare(&mut self) -> Result<Option<StandbyCopy>, Failure> {
        self.agent.present_parts(&self.order.name).await
    }

    async fn fetch(&mut self, stored: Option<&StandbyCopy>) -> Result<Fetched, Failure> {
        self.pass().await;
        let order = self.order.clone();
        let read = move |world: &mut World, host: usize| {
            let mut parts = Parts::new();
            for volume in &order.volumes {
                parts.insert(volume.clone(), world.read(host, &order.from, volume)?);
            }
            let own = world.contents.copies.get(&(host, standby(&order.name)));
            let is_same = own.is_some_and(|(_, own)| *own == parts);
            Ok::<_, Failure>((parts, is_same, world.wall(world.index[&order.from])))
        };
        let (parts, is_same, at) = self.agent.call(read).await?;
        self.fetched = parts;
        self.pass().await;
        let is_current = stored.is_some_and(|stored| {
            *stored == StandbyCopy { sequence: stored.sequence, ..self.order.copy_at(stored.at) }
        });
        Ok(Fetched { copy: self.order.copy_at(at), has_changes: !(is_same && is_current) })
    }

    async fn empties(&mut self, volume: &str) -> Result<bool, Failure> {
        let (name, volume) = (standby(&self.order.name), volume.to_owned());
        let fetched = self.fetched[&volume].clone();
        let empties = move |world: &mut World, host: usize| {
            let own = world.contents.copies.get(&(host, name)).and_then(|it| it.1.get(&volume));
            own.is_some_and(|own| 2 * own.difference(&fetched).count() > own.len())
        };
        Ok(self.agent.call(empties).await)
    }

    async fn is_scratch(&mut self, _: &str) -> Result<bool, Failure> {
        // No simulated service deletes its files.
        Ok(false)
    }

    async fn apply(&mut self, copy: &mut StandbyCopy) -> Result<(), Failure> {
        let (name, state) = (standby(&self.order.name), copy.clone());
        let parts = std::mem::take(&mut self.fetched);
        let apply = move |world: &mut World, host: usize| {
            let has_disks = !parts.keys().any(|part| world.contents.lacks_disk(host, part));
            check(has_disks && world.has_volume(host, &name), "the copy is gone")?;
            check(!world.hosts[host].is_disk_full, "the disk is full")?;
            world.contents.copies.insert((host, name), (state, parts));
            Ok(())
        };
        self.agent.write(apply).await
    }

    async fn clean_up(&mut self, _: StandbyCopy) -> Result<(), Failure> {
        // `apply` has replaced all parts.
        Ok(())
    }
}
