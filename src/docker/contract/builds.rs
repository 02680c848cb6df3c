//! Checks of image builds, which need real processes.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;

use bytes::Bytes;
use futures_util::{StreamExt, stream};

use super::shell::{expect, run_script};
use super::{Base, CheckFailure, Outcome, ensure, failure, run_check};
use crate::steps::Steps;
use crate::{
    Answer, BoxStream, BuildEvent, BuildImage, BuildInput, BuildKitOptions, Engine, EngineError,
};

/// The first engine version whose built-in Dockerfile frontend supports additional contexts.
const CONTEXTS_SINCE: u32 = 23;
/// A build secret.
const TOKEN: &str = "open sesame";

pub(super) async fn run_all(engine: &impl Engine, base: &Base) -> Vec<Outcome> {
    vec![
        run_check("an image is built and runs", builds(engine, base)).await,
        run_check("a failed build reports the reason", fails(engine, base)).await,
        run_check("a build step reads a secret", reads_secret(engine, base)).await,
        run_check("a build without its secret fails", reports_missing_secret(engine, base)).await,
        run_check("a build keeps a cache between its runs", keeps_cache(engine, base)).await,
        run_check("a build reads an additional context", reads_context(engine, base)).await,
        run_check("a build uses a network of the engine", uses_network(engine, base)).await,
        run_check("a build step resolves extra hosts", resolves_extra_hosts(engine, base)).await,
        run_check("a build adds further tags", has_names(engine, base)).await,
        run_check("a cache that cannot be exported prevents no build", exports(engine, base)).await,
    ]
}

/// Returns a tar with these files.
fn tar(files: &[(&str, &str)]) -> Result<Bytes, CheckFailure> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, text) in files {
        let mut header = tar::Header::new_gnu();
        header.set_mode(0o644);
        header.set_size(text.len() as u64);
        let added = archive.append_data(&mut header, path, text.as_bytes());
        added.map_err(failure)?;
    }
    archive.into_inner().map(Bytes::from).map_err(failure)
}

/// The output of a build, and its error.
type BuildResult = (String, Result<(), EngineError>);

/// Builds an image, and answers its requests with `files` as tar, or [`TOKEN`].
async fn build(
    engine: &impl Engine,
    build: BuildImage,
    dockerfile: &str,
    files: &Bytes,
) -> Result<BuildResult, CheckFailure> {
    let context = stream::iter([tar(&[("Dockerfile", dockerfile)])?]);
    let context: BoxStream<Bytes> = Box::pin(context);
    let mut events = engine.build_image(build, Vec::new(), context);
    let (mut text, mut steps) = (String::new(), Steps::default());
    while let Some(event) = events.next().await {
        match event {
            Ok(BuildEvent::Output(words)) => text += &words,
            Ok(BuildEvent::Progress(message)) => {
                let changes = steps.read(&message);
                for line in changes.iter().filter_map(|change| steps.line(change)) {
                    text += &format!("{line}\n");
                }
            }
            Ok(BuildEvent::Ask(ask)) => {
                let answer = match ask.wanted {
                    BuildInput::Secret(_) => Bytes::from_static(TOKEN.as_bytes()),
                    BuildInput::Context(_) => files.clone(),
                    BuildInput::BuildContext | BuildInput::Login(_) | BuildInput::Ssh(_) => {
                        Bytes::new()
                    }
                };
                for answer in [Answer::Piece(answer), Answer::End] {
                    ask.output.send(answer).await.map_err(failure)?;
                }
            }
            Err(error) => return Ok((text, Err(error))),
        }
    }
    Ok((text, Ok(())))
}

/// Builds an image and returns the output of `script` in it.
async fn build_and_run(
    engine: &impl Engine,
    base: &Base,
    image: BuildImage,
    dockerfile: &str,
    script: &str,
) -> Result<String, CheckFailure> {
    let reference = image.reference.clone();
    let (text, result) = build(engine, image, dockerfile, &tar(&[("page", "hello\n")])?).await?;
    result.map_err(|error| CheckFailure(format!("{error}\n{text}")))?;
    ensure(text.contains("RUN") || text.contains("COPY"), || format!("no steps: {text}"))?;
    let mut request = base.container("built", &[]);
    request.spec.image = reference;
    run_script(engine, request, script).await
}

fn image(base: &Base, tag: &str, kit: BuildKitOptions) -> BuildImage {
    let args = BTreeMap::from([("WORD".to_owned(), "built".to_owned())]);
    BuildImage { reference: format!("{}:{tag}", base.prefix), args, kit, ..BuildImage::default() }
}

async fn builds(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let dockerfile = format!("FROM {}\nARG WORD\nRUN echo $WORD > /word\n", base.image);
    let image = image(base, "built", BuildKitOptions::default());
    expect(&build_and_run(engine, base, image, &dockerfile, "cat /word").await?, "built\n")
}

async fn fails(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let dockerfile = format!("FROM {}\nRUN echo reason; exit 7\n", base.image);
    let image = image(base, "fails", BuildKitOptions::default());
    let (text, result) = build(engine, image, &dockerfile, &Bytes::new()).await?;
    ensure(text.contains("reason"), || text.clone())?;
    match result {
        Err(EngineError::Refused { detail, .. }) if detail.contains('7') => Ok(()),
        result => Err(CheckFailure(format!("ended with {result:?}"))),
    }
}

async fn reads_secret(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let dockerfile = format!(
        "FROM {}\nRUN --mount=type=secret,id=token \
         test \"$(cat /run/secrets/token)\" = '{TOKEN}' && echo same > /result\n",
        base.image
    );
    let kit = BuildKitOptions {
        secrets: BTreeSet::from(["token".to_owned()]),
        ..BuildKitOptions::default()
    };
    let script = "cat /result /run/secrets/token 2>/dev/null";
    let image = image(base, "secret", kit);
    expect(&build_and_run(engine, base, image, &dockerfile, script).await?, "same\n")
}

async fn reports_missing_secret(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let dockerfile = format!(
        "FROM {}\nRUN --mount=type=secret,id=token,required=true cat /run/secrets/token\n",
        base.image
    );
    let image = image(base, "unknown", BuildKitOptions::default());
    let (text, result) = build(engine, image, &dockerfile, &Bytes::new()).await?;
    let is_named =
        matches!(&result, Err(EngineError::Refused { detail, .. }) if detail.contains("token"));
    ensure(is_named, || format!("ended with {result:?}\n{text}"))
}

async fn keeps_cache(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    for expected in ["1\n", "2\n"] {
        let dockerfile = format!(
            "FROM {}\n# {expected}RUN --mount=type=cache,target=/cache \
             echo {} >> /cache/runs && wc -l < /cache/runs > /runs\n",
            base.image,
            expected.trim()
        );
        let image = image(base, "cache", BuildKitOptions::default());
        expect(&build_and_run(engine, base, image, &dockerfile, "cat /runs").await?, expected)?;
    }
    Ok(())
}

async fn reads_context(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let version = engine.info().await?.version;
    let major = version.split('.').next().and_then(|major| major.parse::<u32>().ok());
    if major.is_some_and(|major| major < CONTEXTS_SINCE) {
        return Ok(());
    }
    let contexts = BTreeMap::from([("docs".to_owned(), None)]);
    let image = image(base, "context", BuildKitOptions { contexts, ..BuildKitOptions::default() });
    let dockerfile = format!("FROM {}\nCOPY --from=docs page /page\n", base.image);
    expect(&build_and_run(engine, base, image, &dockerfile, "cat /page").await?, "hello\n")
}

/// BuildKit does not support this, so the classic builder has to be used.
async fn uses_network(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let network = base.network("build", 3)?;
    engine.ensure_network(&network).await?;
    let mut image = image(base, "network", BuildKitOptions::default());
    image.network = Some(network.spec.name.clone());
    let dockerfile = format!("FROM {}\nRUN hostname -i > /address\n", base.image);
    let address = build_and_run(engine, base, image, &dockerfile, "cat /address").await;
    engine.remove_network(&network.spec.name).await?;
    let address = address?;
    let address_inside = address.trim().parse::<Ipv4Addr>();
    let is_inside = address_inside.is_ok_and(|address| network.subnet.contains(&address));
    ensure(is_inside, || format!("{address:?} is not in {}", network.subnet))
}

async fn resolves_extra_hosts(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let extra_hosts = vec!["one=192.0.2.1".to_owned(), "host=host-gateway".to_owned()];
    let image = image(base, "hosts", BuildKitOptions { extra_hosts, ..BuildKitOptions::default() });
    let dockerfile = format!(
        "FROM {}\nRUN grep -E '^[0-9.]+[[:space:]]+(one|host)$' /etc/hosts | cut -c 1-3 > /hosts\n",
        base.image
    );
    expect(&build_and_run(engine, base, image, &dockerfile, "sort /hosts").await?, "172\n192\n")
}

async fn has_names(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let other = format!("{}-other:1", base.prefix);
    let tags = vec![other.clone()];
    let image = image(base, "tags", BuildKitOptions { tags, ..BuildKitOptions::default() });
    let dockerfile = format!("FROM {}\nRUN echo a > /a\n", base.image);
    expect(&build_and_run(engine, base, image, &dockerfile, "cat /a").await?, "a\n")?;
    let found = engine.image(&other).await?;
    ensure(found.is_some(), || format!("there is no `{other}`"))
}

async fn exports(engine: &impl Engine, base: &Base) -> Result<(), CheckFailure> {
    let cache_to = vec!["type=local,dest=/cache".to_owned(), "type=inline".to_owned()];
    let image = image(base, "cached", BuildKitOptions { cache_to, ..BuildKitOptions::default() });
    let dockerfile = format!("FROM {}\nRUN echo b > /b\n", base.image);
    expect(&build_and_run(engine, base, image, &dockerfile, "cat /b").await?, "b\n")
}
