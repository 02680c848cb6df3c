//! Chooses between BuildKit and the classic builder, and builds with the classic one.

use std::pin::pin;
use std::sync::Arc;

use bollard::query_parameters::BuildImageOptions;
use bytes::Bytes;
use ipnet::Ipv4Net;

use super::buildkit::{self, Connections, EventSender};
use super::{Progress, registries};
use crate::api::containers::convert::hash_map;
use crate::api::hijack;
use crate::api::session::{Daemon, QUERY_TIMEOUT, system_info, uses_containerd_store};
use crate::stream::generate;
use crate::{BoxStream, BuildEvent, BuildImage, EngineError};
use muster_model::RegistryLogin;

/// The classic builder's version number.
const CLASSIC_BUILDER: &str = "1";
/// Cache type that stores the cache in the image.
const INLINE_CACHE: &str = "type=inline";
/// Placeholder for the host's address in `extra_hosts`.
const HOST_GATEWAY: &str = "=host-gateway";

/// Builds with BuildKit, or with the classic builder on engines without BuildKit.
pub(in crate::api) fn build(
    daemon: Arc<Daemon>,
    build: BuildImage,
    logins: Vec<RegistryLogin>,
    context: BoxStream<Bytes>,
) -> BoxStream<Result<BuildEvent, EngineError>> {
    generate(|events| async move {
        let run = async {
            let Some(connections) = connect(&daemon, &build).await? else {
                return build_classic(&daemon, build, logins, context, &events).await;
            };
            let build = adapt_options(&daemon, build, &events).await?;
            buildkit::build(&daemon, connections, &build, logins, context, &events).await
        };
        if let Err(error) = run.await {
            // Fails only if the client has disconnected.
            let _ = events.send(Err(error)).await;
        }
    })
}

/// Connects to BuildKit. Returns `None` if the build needs the classic builder.
async fn connect(daemon: &Daemon, build: &BuildImage) -> Result<Option<Connections>, EngineError> {
    let reason = if hijack::builder_version(daemon).await?.as_deref() == Some(CLASSIC_BUILDER) {
        "the engine on this host is configured to build without BuildKit"
    } else if needs_network(build) {
        "BuildKit supports only `host`, `none` and `default` as `build.network`"
    } else {
        match buildkit::connect(daemon).await {
            Ok(connections) => return Ok(Some(connections)),
            Err(error) if buildkit::is_missing(&error) => "the engine on this host has no BuildKit",
            Err(error) => return Err(error),
        }
    };
    match build.kit.indispensable() {
        None => Ok(None),
        Some(key) => Err(EngineError::Refused {
            action: format!("build image `{}`", build.reference),
            status: 501,
            detail: format!("`build.{key}` needs BuildKit, but {reason}"),
        }),
    }
}

/// Adapts the options to what the engine supports.
async fn adapt_options(
    daemon: &Daemon,
    mut build: BuildImage,
    events: &EventSender,
) -> Result<BuildImage, EngineError> {
    build.kit.cache_from.retain(|cache| !is_local(cache));
    // Classic image stores can only add the cache to the image.
    let needs_containerd = |cache: &String| !cache.contains(INLINE_CACHE);
    if build.kit.cache_to.iter().any(needs_containerd) {
        let has_containerd = uses_containerd_store(&system_info(daemon).await?);
        let (kept, lost): (Vec<_>, Vec<_>) = std::mem::take(&mut build.kit.cache_to)
            .into_iter()
            .partition(|cache| !needs_containerd(cache) || (has_containerd && !is_local(cache)));
        build.kit.cache_to = kept;
        for cache in lost {
            let message =
                format!("warning: this host's engine cannot export the cache `{cache}`\n");
            // If the receiver has disconnected, the build is being cancelled.
            let _ = events.send(Ok(BuildEvent::Output(message))).await;
        }
    }
    with_gateway(daemon, build).await
}

/// Returns true for a cache in a local folder, which BuildKit would read from the client.
fn is_local(cache: &str) -> bool {
    cache.split(',').any(|part| part.trim() == "type=local")
}

/// Replaces `host-gateway` by the host's address in Docker's default network, as `docker build` does.
async fn with_gateway(daemon: &Daemon, mut build: BuildImage) -> Result<BuildImage, EngineError> {
    let lines = &mut build.kit.extra_hosts;
    if !lines.iter().any(|line| line.ends_with(HOST_GATEWAY)) {
        return Ok(build);
    }
    let network =
        daemon.call("inspect Docker's default network", QUERY_TIMEOUT, |docker| async move {
            docker.inspect_network("bridge", None).await
        });
    let pools = network.await?.ipam.and_then(|ipam| ipam.config).unwrap_or_default();
    let gateway = pools.into_iter().find_map(|pool| {
        // Engine 20.10 may omit the gateway. It is the first address of the subnet then.
        let first = || Some(pool.subnet?.parse::<Ipv4Net>().ok()?.hosts().next()?.to_string());
        pool.gateway.or_else(first)
    });
    let gateway = gateway.ok_or_else(|| EngineError::Refused {
        action: format!("build image `{}`", build.reference),
        status: 0,
        detail: "Docker's default network has no gateway for `host-gateway`".to_owned(),
    })?;
    for line in lines.iter_mut() {
        if let Some(host) = line.strip_suffix(HOST_GATEWAY) {
            *line = format!("{host}={gateway}");
        }
    }
    Ok(build)
}

/// Returns true if build steps use a network of Docker, which only the classic builder supports.
fn needs_network(build: &BuildImage) -> bool {
    let network = build.network.as_deref().unwrap_or_default();
    !["", "default", "host", "none"].contains(&network)
}

async fn build_classic(
    daemon: &Daemon,
    build: BuildImage,
    logins: Vec<RegistryLogin>,
    context: BoxStream<Bytes>,
    events: &EventSender,
) -> Result<(), EngineError> {
    let action = format!("build image `{}`", build.reference);
    let session = daemon.session().await?;
    let progress = Progress::default();
    let body = bollard::body_stream(progress.watch(context));
    let credentials = Some(registries::for_build(logins).await);
    let mut stream =
        pin!(session.docker.build_image(build_options(build), credentials, Some(body)));
    while let Some(info) = progress.next(&action, &mut stream).await? {
        let info = info.map_err(|error| daemon.map_error(&action, error))?;
        if let Some(message) = info.stream.or(info.status)
            && events.send(Ok(BuildEvent::Output(message))).await.is_err()
        {
            // The receiver has disconnected.
            return Ok(());
        }
    }
    Ok(())
}

fn build_options(build: BuildImage) -> BuildImageOptions {
    let BuildImage {
        reference,
        dockerfile,
        args,
        target,
        labels,
        pull,
        no_cache,
        network,
        shm_size,
        kit: _,
    } = build;
    BuildImageOptions {
        dockerfile: if dockerfile.is_empty() { "Dockerfile".to_owned() } else { dockerfile },
        t: Some(reference),
        buildargs: Some(hash_map(&args)),
        target: target.unwrap_or_default(),
        labels: Some(hash_map(&labels)),
        pull: pull.then(|| "1".to_owned()),
        nocache: no_cache,
        networkmode: network,
        shmsize: shm_size.map(i64::from),
        rm: true,
        forcerm: true,
        ..BuildImageOptions::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_cache_is_detected() {
        for (cache, expected) in [
            ("type=local,dest=/cache", true),
            ("mode=max, type=local", true),
            ("type=registry,ref=example.com/type=local", false),
            ("example.com/cache:1", false),
        ] {
            assert_eq!(is_local(cache), expected, "{cache}");
        }
    }
}
