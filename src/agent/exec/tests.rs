//! Sessions between a user and a program of the fake engine.

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::*;
use crate::testing::start_container;
use muster_docker::dynamic::Engine;
use muster_docker::fake::{FakeEngine, FakeExec};
use muster_model::TerminalSize;
use muster_runtime::supervisor::Supervisor;

/// A user of a program.
struct TestClient {
    engine: Arc<FakeEngine>,
    input: Option<mpsc::Sender<Result<Frame, ApiError>>>,
    output: mpsc::Receiver<Result<Frame, ApiError>>,
    stop: CancellationToken,
    tasks: Supervisor,
}

async fn connect(command: &str, terminal: Option<TerminalSize>) -> TestClient {
    let sleeps = FakeExec { takes: Duration::from_secs(3600), ..FakeExec::default() };
    let (engine, id) = start_container(vec![("sleep", sleeps)]).await;
    let engine = Arc::new(engine);
    let hook = Hook { command: command.split(' ').map(str::to_owned).collect(), ..Hook::default() };
    let console = engine.open(&id, &Program { hook, terminal }).await.unwrap();
    let (input_tx, input) = mpsc::channel(1);
    let (output, output_rx) = mpsc::channel(1);
    let (stop, tasks) = (CancellationToken::new(), Supervisor::new());
    let input = stream_of(input);
    let pumped = Pump { engine: engine.clone(), console, input, output, stop: stop.clone() };
    tasks.spawn("console", pump(pumped));
    let mut session = TestClient { engine, input: Some(input_tx), output: output_rx, stop, tasks };
    assert_eq!(session.recv().await, Frame::Begun);
    session
}

impl TestClient {
    async fn send(&self, frame: Frame) {
        self.input.as_ref().unwrap().send(Ok(frame)).await.unwrap();
    }

    async fn recv(&mut self) -> Frame {
        self.output.recv().await.unwrap().unwrap()
    }

    /// Waits until the session has ended, and returns how often a terminal was hung up.
    async fn await_end(mut self) -> usize {
        self.output.close();
        drop(self.input.take());
        // It ends by itself, because nothing stops it here.
        self.tasks.stop().await;
        self.engine.with_consoles(|consoles| {
            assert_eq!(consoles.left, 1, "the engine keeps nothing of it");
            consoles.hung_up.len()
        })
    }
}

const SIZE: Option<TerminalSize> = Some(TerminalSize { columns: 80, rows: 24 });

#[tokio::test]
async fn input_and_output_are_forwarded() {
    let mut session = connect("cat", None).await;
    for word in ["one", "two"] {
        session.send(Frame::Input(Bytes::from(word))).await;
        assert_eq!(session.recv().await, Frame::Output(Bytes::from(word)));
    }
    session.send(Frame::InputEnd).await;
    assert_eq!(session.recv().await, Frame::Ended(0));
    assert_eq!(session.await_end().await, 0);
}

#[tokio::test]
async fn terminal_size_is_forwarded() {
    let mut session = connect("stty size", SIZE).await;
    session.send(Frame::Resize(TerminalSize { columns: 132, rows: 43 })).await;
    session.send(Frame::Input(Bytes::from("go\r"))).await;
    assert_eq!(session.recv().await, Frame::Output(Bytes::from("43 132\r\n")));
    assert_eq!(session.recv().await, Frame::Ended(0));
    assert_eq!(session.await_end().await, 0);
}

#[tokio::test]
async fn terminal_hangs_up_when_input_disconnects() {
    let mut session = connect("sleep", SIZE).await;
    drop(session.input.take());
    assert_eq!(session.output.recv().await, None);
    assert_eq!(session.await_end().await, 1);
}

#[tokio::test]
async fn terminal_hangs_up_when_output_disconnects() {
    let mut session = connect("sleep", SIZE).await;
    // The connection is broken, but input still arrives.
    let input_tx = session.input.take();
    session.output.close();
    let (engine, tasks) = (Arc::clone(&session.engine), session.tasks.clone());
    drop(session);
    tasks.stop().await;
    assert_eq!(engine.with_consoles(|consoles| consoles.hung_up.len()), 1);
    drop(input_tx);
}

#[tokio::test]
async fn session_without_terminal_only_closes_stdin() {
    let mut session = connect("cat", None).await;
    drop(session.input.take());
    assert_eq!(session.output.recv().await, None);
    assert_eq!(session.await_end().await, 0);
}

#[tokio::test]
async fn agent_shutdown_is_reported_and_hangs_up() {
    let mut session = connect("sleep", SIZE).await;
    session.stop.cancel();
    let last = session.recv().await;
    assert_eq!(last, Frame::Failed(ApiError::cluster("the agent is stopping")));
    assert_eq!(session.await_end().await, 1);
}

#[tokio::test(start_paused = true)]
async fn idle_session_sends_keepalives() {
    let mut session = connect("sleep", None).await;
    let start = tokio::time::Instant::now();
    assert_eq!(session.recv().await, Frame::Alive);
    assert!(start.elapsed() < Duration::from_secs(11), "{:?}", start.elapsed());
    // A reader that does not read blocks the program after a few frames.
    tokio::time::sleep(Duration::from_secs(1800)).await;
    assert_eq!(session.await_end().await, 0);
}

#[tokio::test(start_paused = true)]
async fn slow_reader_applies_backpressure() {
    let mut session = connect("cat", None).await;
    let piece = Bytes::from(vec![7; 64 * 1024]);
    let mut n_sent = 0;
    // Nobody reads the output, so the input eventually blocks.
    while let Ok(Ok(())) = tokio::time::timeout(
        Duration::from_millis(200),
        session.input.as_ref().unwrap().send(Ok(Frame::Input(piece.clone()))),
    )
    .await
    {
        n_sent += 1;
        assert!(n_sent < 32, "what waits is bounded");
    }
    let input_tx = session.input.take().unwrap();
    let mut n_received = 0;
    while n_received < n_sent * piece.len() {
        match session.recv().await {
            Frame::Output(bytes) => n_received += bytes.len(),
            other => panic!("{other:?}"),
        }
    }
    input_tx.send(Ok(Frame::InputEnd)).await.unwrap();
    assert_eq!(session.recv().await, Frame::Ended(0));
    assert_eq!(session.await_end().await, 0);
}

#[test]
fn only_the_program_name_is_audited() {
    let hook = |word: &str| Hook {
        command: vec![word.to_owned(), "--password=secret".to_owned()],
        ..Hook::default()
    };
    assert_eq!(program_name(&hook("psql")), "psql");
    assert_eq!(program_name(&hook(&"ü".repeat(100))), "ü".repeat(32));
    assert_eq!(program_name(&Hook::default()), "");
}
