//! Checks of networks that also work with a scripted engine.

use std::net::Ipv4Addr;

use super::{
    Base, CheckFailure, EXIT_ON_SIGTERM, Outcome, SLEEP_FOREVER, ensure, ensure_refused, find,
    run_check, wait_exited, wait_running, wait_until,
};
use crate::Engine;
use muster_model::{Container, Subnets};

pub(super) async fn run_all(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    vec![
        run_check("a container joins several networks", joins_network(engine, base)).await,
        run_check("a container has the network of another one", shares_network(engine, base)).await,
        run_check("a network in use keeps its subnet", keeps_subnet(engine, base)).await,
        run_check("containers stay on a network that is replaced", keeps_containers(engine, base))
            .await,
        run_check("containers move with their network", moves_subnet(engine, base)).await,
    ]
}

async fn joins_network(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let networks = [base.network("one", 0)?, base.network("two", 1)?];
    for network in &networks {
        engine.ensure_network(network).await?;
        engine.ensure_network(network).await?;
    }
    let mut request = base.container("joins", &SLEEP_FOREVER);
    request.networks = networks.iter().map(|network| network.spec.name.clone()).collect();
    let id = engine.run(&request).await?;
    let found = wait_until(engine, &id, |found| found.addresses.len() == 2).await?;
    let listed = engine.networks().await?;
    for network in &networks {
        let address = found.addresses.get(&network.spec.name);
        let gateway = network.subnet.hosts().next();
        ensure(
            address.is_some_and(|ip| network.subnet.contains(ip)) && address.copied() != gateway,
            || format!("{address:?} in {}", network.subnet),
        )?;
        let is_listed = listed.iter().any(|found| {
            found.name == network.spec.name && found.app == network.app && found.key == network.key
        });
        ensure(is_listed, || format!("`{}` is not in {listed:?}", network.spec.name))?;
    }
    engine.remove(&id).await?;
    for network in &networks {
        engine.remove_network(&network.spec.name).await?;
        engine.remove_network(&network.spec.name).await?;
    }
    let left = engine.networks().await?;
    ensure(left.iter().all(|found| found.app != base.prefix), || format!("left: {left:?}"))
}

/// A container that shares another's network starts while that container is running, has no address of its own, and is
/// reported as older after that container was restarted.
async fn shares_network(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let network = base.network("shared", 4)?;
    engine.ensure_network(&network).await?;
    let mut main = base.container("leader", &EXIT_ON_SIGTERM);
    main.networks = vec![network.spec.name.clone()];
    let mut companion = base.container("companion", &EXIT_ON_SIGTERM);
    companion.joins = Some(main.name.clone());
    // Docker rejects network options for a container without its own network.
    companion.spec.hostname = Some("own".to_owned());
    companion.spec.expose = vec!["80/tcp".to_owned()];
    companion.spec.extra_hosts = vec!["db:192.0.2.1".to_owned()];
    companion.resolver = Some(Ipv4Addr::new(192, 0, 2, 2));
    let led = engine.run(&main).await?;
    wait_running(engine, &led).await?;
    let own = engine.run(&companion).await?;
    let running = wait_running(engine, &own).await?;
    let before = wait_until(engine, &led, |found| !found.addresses.is_empty()).await?;
    ensure(running.addresses.is_empty() && running.started >= before.started, || {
        format!("{running:?} beside {before:?}")
    })?;
    engine.stop(&led).await?;
    wait_exited(engine, &led).await?;
    engine.stop(&own).await?;
    wait_exited(engine, &own).await?;
    ensure_refused(engine.start(&own).await)?;
    engine.start(&led).await?;
    let after = wait_running(engine, &led).await?;
    ensure(after.started > running.started, || format!("{after:?} is not after {running:?}"))?;
    engine.start(&own).await?;
    let again = wait_running(engine, &own).await?;
    ensure(again.started >= after.started, || format!("{again:?} is not after {after:?}"))?;
    engine.remove(&own).await?;
    engine.remove(&led).await?;
    Ok(engine.remove_network(&network.spec.name).await?)
}

async fn keeps_subnet(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let before = base.network("net", 2)?;
    let after = base.network("net", 3)?;
    engine.ensure_network(&before).await?;
    let mut request = base.container("uses", &SLEEP_FOREVER);
    request.networks = vec![before.spec.name.clone()];
    let id = engine.run(&request).await?;
    wait_until(engine, &id, |found| found.addresses.len() == 1).await?;
    ensure_refused(engine.ensure_network(&after).await)?;
    engine.remove(&id).await?;
    engine.ensure_network(&after).await?;
    let id = engine.run(&request).await?;
    let found = wait_until(engine, &id, |found| found.addresses.len() == 1).await?;
    ensure(found.addresses.values().all(|ip| after.subnet.contains(ip)), || format!("{found:?}"))?;
    engine.remove(&id).await?;
    Ok(engine.remove_network(&after.spec.name).await?)
}

/// Docker has to replace a network that gets IPv6.
async fn keeps_containers(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let mut network = base.network("stay", 5)?;
    engine.ensure_network(&network).await?;
    let mut ids = Vec::new();
    for name in ["runs", "stopped"] {
        let mut request = base.container(name, &EXIT_ON_SIGTERM);
        request.networks = vec![network.spec.name.clone()];
        ids.push(engine.run(&request).await?);
    }
    let subnet = network.subnet;
    let has_address = |found: &Container| found.addresses.values().any(|ip| subnet.contains(ip));
    let before = wait_until(engine, &ids[0], has_address).await?;
    engine.stop(&ids[1]).await?;
    wait_exited(engine, &ids[1]).await?;
    network.spec.ipv6 = true;
    engine.ensure_network(&network).await?;
    engine.adapt_networks(&Subnets::new(subnet)).await?;
    engine.start(&ids[1]).await?;
    wait_until(engine, &ids[1], has_address).await?;
    let after = find(engine, &ids[0]).await?;
    let is_same = after.as_ref().is_some_and(|after| {
        (after.started, &after.addresses) == (before.started, &before.addresses)
    });
    ensure(is_same, || format!("{after:?} was {before:?}"))?;
    for id in &ids {
        engine.remove(id).await?;
    }
    Ok(engine.remove_network(&network.spec.name).await?)
}

/// Containers follow their network when the host gets another subnet.
async fn moves_subnet(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let network = base.network("moves", 6)?;
    let now = base.network("moves", 7)?.subnet;
    engine.ensure_network(&network).await?;
    let mut request = base.container("mover", &SLEEP_FOREVER);
    request.networks = vec![network.spec.name.clone()];
    let id = engine.run(&request).await?;
    let before = wait_until(engine, &id, |found| !found.addresses.is_empty()).await?;
    let subnets = Subnets { now, former: vec![network.subnet] };
    // The second call has nothing to do.
    for _ in 0..2 {
        engine.adapt_networks(&subnets).await?;
        let after = find(engine, &id).await?;
        let moved = after.as_ref().is_some_and(|after| {
            let is_there = after.addresses.values().all(|address| now.contains(address));
            !after.addresses.is_empty() && is_there && after.started == before.started
        });
        ensure(moved, || format!("{after:?} was {before:?}"))?;
    }
    engine.remove(&id).await?;
    Ok(engine.remove_network(&network.spec.name).await?)
}
