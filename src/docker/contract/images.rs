//! Checks of images that also work with a scripted engine.

use std::collections::BTreeSet;

use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};

use super::{Base, CheckFailure, Outcome, SLEEP_FOREVER, ensure, run_check};
use crate::{Engine, EngineError, Layer};

/// An image that no engine has.
const MISSING: &str = "127.0.0.1:9/muster/none:1";

pub(super) async fn run_all(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    vec![
        run_check("images are looked up and listed", lists_images(engine, base)).await,
        run_check("a missing image is told apart", reports_missing_image(engine, base)).await,
        run_check("what was saved can be loaded", loads(engine, base)).await,
        run_check("existing layers do not have to be loaded again", reports_layers(engine, base))
            .await,
    ]
}

async fn lists_images(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let info = engine.image(&base.image).await?;
    let platform = engine.info().await?.platform;
    ensure(info.as_ref().is_some_and(|info| info.platform == platform), || format!("{info:?}"))?;
    let listed = engine.images().await?;
    ensure(listed.contains(&base.image), || format!("{listed:?}"))
}

async fn reports_missing_image(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let found = engine.image(MISSING).await?;
    ensure(found.is_none(), || format!("{found:?}"))?;
    let mut request = base.container("missing", &SLEEP_FOREVER);
    request.spec.image = MISSING.to_owned();
    let refusal = engine.run(&request).await;
    ensure(matches!(refusal, Err(EngineError::NoImage { .. })), || format!("run: {refusal:?}"))?;
    let saved = engine.save_image(MISSING).next().await;
    ensure(matches!(saved, Some(Err(EngineError::NoImage { .. }))), || format!("save: {saved:?}"))?;
    let refusal = engine.pull(MISSING, None).await;
    ensure(
        matches!(refusal, Err(EngineError::NoImage { .. } | EngineError::Refused { .. })),
        || format!("pull: {refusal:?}"),
    )
}

async fn loads(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let chunks: Vec<Bytes> = engine.save_image(&base.image).try_collect().await?;
    engine.load_image(Box::pin(stream::iter(chunks))).await?;
    let info = engine.image(&base.image).await?;
    ensure(info.is_some(), || "it is gone".to_owned())?;
    let rubbish = engine.load_image(Box::pin(stream::iter([Bytes::from_static(b"rubbish")]))).await;
    ensure(matches!(rubbish, Err(EngineError::Refused { .. })), || format!("rubbish: {rubbish:?}"))
}

async fn reports_layers(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let image = engine.export_image(&base.image).await?.outline;
    ensure(image.platform == engine.info().await?.platform, || format!("{image:?}"))?;
    ensure(!image.layers.is_empty(), || "its layers cannot be read".to_owned())?;
    let missing = engine.missing_layers(&image).await?;
    ensure(missing.is_empty(), || format!("missing: {missing:?}"))?;
    let unknown = format!("sha256:{}", "0".repeat(64));
    let mut other = image.clone();
    other.layers.push(Layer { diff_id: unknown.clone(), blob: unknown, size: 1 });
    let missing = engine.missing_layers(&other).await?;
    ensure(missing == [image.layers.len()].into(), || format!("missing: {missing:?}"))?;
    for layers in [BTreeSet::new(), (0..image.layers.len()).collect()] {
        let export = engine.export_image(&base.image).await?;
        let archive: Vec<Bytes> = (export.save)(layers).try_collect().await?;
        engine.load_image(Box::pin(stream::iter(archive))).await?;
        ensure(engine.image(&base.image).await?.is_some(), || "it is gone".to_owned())?;
    }
    let refusal = engine.export_image(MISSING).await.map(|export| export.outline);
    ensure(matches!(refusal, Err(EngineError::NoImage { .. })), || format!("{refusal:?}"))
}
