//! Fixtures that the tests of several features share.

use muster_docker::Engine;
use muster_docker::fake::{Behaviour, FakeEngine, FakeExec, FakeImage, web};

/// Starts a container that knows these one-word commands. Returns its engine and its id.
pub(crate) async fn start_container(commands: Vec<(&str, FakeExec)>) -> (FakeEngine, String) {
    let (engine, mut image) = (FakeEngine::default(), FakeImage::new(Behaviour::default()));
    image.execs = commands.into_iter().map(|(word, exec)| (vec![word.to_owned()], exec)).collect();
    engine.with(|host| host.add_image("web:1", image));
    let id = engine.run(&web()).await.expect("the image exists");
    (engine, id)
}
