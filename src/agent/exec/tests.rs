//! Sessions between a user and a program of the fake engine.

use bytes::Bytes;
use tokio_util::sync::CancellationToken;

use super::*;
use muster_docker::dynamic::Engine;
use muster_docker::fake::{Behaviour, FakeEngine, FakeExec, FakeImage, web};
use muster_model::TerminalSize;
use muster_runtime::supervisor::Supervisor;

/// A user of a program.
struct TestClient {
    engine: Arc<FakeEngine>,
    typed: Option<mpsc::Sender<Result<Frame, ApiError>>>,
    said: mpsc::Receiver<Result<Frame, ApiError>>,
    stop: CancellationToken,
    tasks: Supervisor,
}

async fn connect(command: &str, terminal: Option<TerminalSize>) -> TestClient {
    let engine = Arc::new(FakeEngine::default());
    let mut image = FakeImage::new(Behaviour::default());
    let sleeps = FakeExec { takes: Duration::from_secs(3600), ..FakeExec::default() };
    image.execs = vec![(vec!["sleep".to_owned()], sleeps)];
    engine.with(|host| host.add_image("web:1", image));
    let id = engine.run(&web()).await.unwrap();
    let hook = Hook { command: command.split(' ').map(str::to_owned).collect(), ..Hook::default() };
    let console = engine.open(&id, &Program { hook, terminal }).await.unwrap();
    let (typed, input) = mpsc::channel(1);
    let (output, said) = mpsc::channel(1);
    let (stop, tasks) = (CancellationToken::new(), Supervisor::new());
    let input = stream_of(input);
    let pumped = Pump { engine: engine.clone(), console, input, output, stop: stop.clone() };
    tasks.spawn("console", pump(pumped));
    TestClient { engine, typed: Some(typed), said, stop, tasks }
}

impl TestClient {
    async fn send(&self, frame: Frame) {
        self.typed.as_ref().unwrap().send(Ok(frame)).await.unwrap();
    }

    async fn recv(&mut self) -> Frame {
        self.said.recv().await.unwrap().unwrap()
    }

    /// Waits until the session has ended, and returns how often a terminal was hung up.
    async fn await_end(mut self) -> usize {
        self.said.close();
        drop(self.typed.take());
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
    let mut seat = connect("cat", None).await;
    assert_eq!(seat.recv().await, Frame::Begun);
    for word in ["one", "two"] {
        seat.send(Frame::Input(Bytes::from(word))).await;
        assert_eq!(seat.recv().await, Frame::Output(Bytes::from(word)));
    }
    seat.send(Frame::InputEnd).await;
    assert_eq!(seat.recv().await, Frame::Ended(0));
    assert_eq!(seat.await_end().await, 0);
}

#[tokio::test]
async fn terminal_size_is_forwarded() {
    let mut seat = connect("stty size", SIZE).await;
    assert_eq!(seat.recv().await, Frame::Begun);
    seat.send(Frame::Resize(TerminalSize { columns: 132, rows: 43 })).await;
    seat.send(Frame::Input(Bytes::from("go\r"))).await;
    assert_eq!(seat.recv().await, Frame::Output(Bytes::from("43 132\r\n")));
    assert_eq!(seat.recv().await, Frame::Ended(0));
    assert_eq!(seat.await_end().await, 0);
}

#[tokio::test]
async fn terminal_hangs_up_when_input_disconnects() {
    let mut seat = connect("sleep", SIZE).await;
    assert_eq!(seat.recv().await, Frame::Begun);
    drop(seat.typed.take());
    assert_eq!(seat.said.recv().await, None);
    assert_eq!(seat.await_end().await, 1);
}

#[tokio::test]
async fn terminal_hangs_up_when_output_disconnects() {
    let mut seat = connect("sleep", SIZE).await;
    assert_eq!(seat.recv().await, Frame::Begun);
    // The connection is broken, but input still arrives.
    let typed = seat.typed.take();
    seat.said.close();
    let (engine, tasks) = (Arc::clone(&seat.engine), seat.tasks.clone());
    drop(seat);
    tasks.stop().await;
    assert_eq!(engine.with_consoles(|consoles| consoles.hung_up.len()), 1);
    drop(typed);
}

#[tokio::test]
async fn session_without_terminal_only_closes_stdin() {
    let mut seat = connect("cat", None).await;
    assert_eq!(seat.recv().await, Frame::Begun);
    drop(seat.typed.take());
    assert_eq!(seat.said.recv().await, None);
    assert_eq!(seat.await_end().await, 0);
}

#[tokio::test]
async fn agent_shutdown_is_reported_and_hangs_up() {
    let mut seat = connect("sleep", SIZE).await;
    assert_eq!(seat.recv().await, Frame::Begun);
    seat.stop.cancel();
    let last = seat.recv().await;
    assert_eq!(last, Frame::Failed(ApiError::cluster("the agent is stopping")));
    assert_eq!(seat.await_end().await, 1);
}

#[tokio::test(start_paused = true)]
async fn idle_session_sends_keepalives() {
    let mut seat = connect("sleep", None).await;
    assert_eq!(seat.recv().await, Frame::Begun);
    let began = tokio::time::Instant::now();
    assert_eq!(seat.recv().await, Frame::Alive);
    assert!(began.elapsed() < Duration::from_secs(11), "{:?}", began.elapsed());
    // A reader that does not read blocks the program after a few frames.
    tokio::time::sleep(Duration::from_secs(1800)).await;
    assert_eq!(seat.await_end().await, 0);
}

#[tokio::test(start_paused = true)]
async fn slow_reader_applies_backpressure() {
    let mut seat = connect("cat", None).await;
    assert_eq!(seat.recv().await, Frame::Begun);
    let piece = Bytes::from(vec![7; 64 * 1024]);
    let mut n_typed = 0;
    // Nobody reads the output, so the input eventually blocks.
    while let Ok(Ok(())) = tokio::time::timeout(
        Duration::from_millis(200),
        seat.typed.as_ref().unwrap().send(Ok(Frame::Input(piece.clone()))),
    )
    .await
    {
        n_typed += 1;
        assert!(n_typed < 32, "what waits is bounded");
    }
    let typed = seat.typed.take().unwrap();
    let mut n_heard = 0;
    while n_heard < n_typed * piece.len() {
        match seat.recv().await {
            Frame::Output(bytes) => n_heard += bytes.len(),
            other => panic!("{other:?}"),
        }
    }
    typed.send(Ok(Frame::InputEnd)).await.unwrap();
    assert_eq!(seat.recv().await, Frame::Ended(0));
    assert_eq!(seat.await_end().await, 0);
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
