//! Transfers between fake engines, complete and broken ones.

use super::*;
use muster_docker::fake::{Behaviour, FakeEngine, FakeImage};

const WEB: &str = "web:1";

fn with_image() -> FakeEngine {
    let engine = FakeEngine::default();
    engine.with(|host| host.add_image(WEB, FakeImage::new(Behaviour::default())));
    engine
}

fn receiver<'r>(engine: &'r FakeEngine, platform: &'r str) -> Receiver<'r> {
    // These tests do not check the progress.
    let counter = Box::leak(Box::default());
    Receiver { engine, platform, reference: WEB, counter }
}

/// Transfers an image from one engine to another.
async fn transfer(
    from: &FakeEngine,
    to: &Receiver<'_>,
    by_layer: bool,
) -> Result<(), TransferError> {
    let (here, there) = tokio::io::duplex(64);
    let (receive, send) = tokio::io::split(here);
    let (from_receiver, to_receiver) = tokio::io::split(there);
    let served = serve(from, (WEB, by_layer), to_receiver, from_receiver);
    tokio::join!(to.receive(send, receive), served).0
}

#[tokio::test]
async fn image_transfers_with_and_without_layer_selection() {
    for by_layer in [true, false] {
        let engine = FakeEngine::default();
        let result = transfer(&with_image(), &receiver(&engine, "linux/amd64"), by_layer).await;
        assert!(result.is_ok(), "{result:?}");
        assert!(engine.image(WEB).await.is_ok_and(|image| image.is_some()));
    }
}

#[tokio::test]
async fn missing_or_wrong_platform_image_is_refused() {
    let engine = FakeEngine::default();
    let other = transfer(&with_image(), &receiver(&engine, "linux/arm64"), true).await;
    assert!(
        matches!(&other, Err(TransferError::Refused(why)) if why.contains("linux/amd64")),
        "{other:?}"
    );
    let none = transfer(&FakeEngine::default(), &receiver(&engine, "linux/amd64"), true).await;
    assert!(matches!(none, Err(TransferError::Refused(_))), "{none:?}");
    assert_eq!(engine.images().await.map(|images| images.len()), Ok(0));
}

#[tokio::test]
async fn broken_connection_is_not_an_engine_error() {
    let mut all = Vec::new();
    serve(&with_image(), (WEB, false), &mut all, tokio::io::empty()).await;
    let engine = FakeEngine::default();
    let receiver = receiver(&engine, "linux/amd64");
    for length in [0, 4, all.len() - 1] {
        let result = receiver.receive(tokio::io::sink(), &all[..length]).await;
        assert!(matches!(result, Err(TransferError::Interrupted(_))), "{length}: {result:?}");
    }
    assert!(receiver.receive(tokio::io::sink(), &all[..]).await.is_ok());
}

#[test]
fn progress_is_in_megabytes() {
    let describe = |received: u64, total: u64| {
        Counter { received: received.into(), total: total.into() }.describe()
    };
    assert_eq!(describe(0, 540_000_000), None);
    assert_eq!(describe(120_500_000, 540_000_000).as_deref(), Some("120 of 540 MB copied"));
    assert_eq!(describe(541_000_000, 540_000_000).as_deref(), Some("540 of 540 MB copied"));
    assert_eq!(describe(7_000_000, 0).as_deref(), Some("7 MB copied"));
}
