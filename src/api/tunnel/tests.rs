//! Forwards connections through an in-memory session to test servers.

use tokio::net::TcpListener;

use super::*;
use crate::ErrorKind;
use muster_docker::stream_of;
use muster_runtime::supervisor::Supervisor;

/// Size of a large transfer in bytes, which exceeds all buffers.
const LARGE_TRANSFER_SIZE: usize = 20 * 1024 * 1024;

/// Starts a session that connects to this machine. The replica is gone for port 1, and refuses connections to port 2.
async fn session(tasks: &Supervisor) -> Session {
    let (input_tx, input) = mpsc::channel(2);
    let (output, output_rx) = mpsc::channel(2);
    let there = bytes_over(stream_of(input), output, |bytes| Ok(Frame::Output(bytes)));
    let connect = async |port: u16| match port {
        1 => Err(ApiError::not_found("gone")),
        2 => Err(ApiError::user("refused").hint("listen")),
        port => {
            TcpStream::connect(("127.0.0.1", port)).await.map_err(|e| ApiError::user(e.to_string()))
        }
    };
    tasks.spawn_until_stop("there", async move {
        let _ = serve(there, connect).await;
    });
    let here = bytes_over(stream_of(output_rx), input_tx, |bytes| Ok(Frame::Input(bytes)));
    let (session, run) = Session::start(here).await.unwrap();
    tasks.spawn_until_stop("here", run);
    session
}

/// Connects a client to a port through a session.
async fn open(session: &Session, port: u16, tasks: &Supervisor) -> TcpStream {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
    let (accepted, _) = listener.accept().await.unwrap();
    let (from, to) = session.connect(port).await.unwrap();
    tasks.spawn("carry", relay_stream(accepted, from, to));
    client
}

/// Starts a server that reads until the client has sent everything, and answers with the number of bytes.
async fn counting_server(tasks: &Supervisor) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let inner = tasks.clone();
    tasks.spawn_until_stop("server", async move {
        while let Ok((mut tcp, _)) = listener.accept().await {
            inner.spawn_until_stop("connection", async move {
                let mut all = Vec::new();
                tcp.read_to_end(&mut all).await.unwrap();
                tcp.write_all(all.len().to_string().as_bytes()).await.unwrap();
            });
        }
    });
    port
}

/// Sends `bytes` to a [`counting_server`], half-closes the connection, and checks the response.
async fn check_byte_count(mut client: TcpStream, bytes: &[u8]) {
    client.write_all(bytes).await.unwrap();
    client.shutdown().await.unwrap();
    let mut output = String::new();
    client.read_to_string(&mut output).await.unwrap();
    assert_eq!(output, bytes.len().to_string());
}

#[tokio::test]
async fn connection_supports_half_close() {
    let tasks = Supervisor::new();
    let (session, port) = (session(&tasks).await, counting_server(&tasks).await);
    for length in [0, 5, LARGE_TRANSFER_SIZE] {
        check_byte_count(open(&session, port, &tasks).await, &vec![7; length]).await;
    }
    drop(session);
    tasks.stop().await;
}

#[tokio::test]
async fn stalled_connection_does_not_block_others() {
    let tasks = Supervisor::new();
    let (session, port) = (session(&tasks).await, counting_server(&tasks).await);
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut blocked = open(&session, silent.local_addr().unwrap().port(), &tasks).await;
    let (_unread, _) = silent.accept().await.unwrap();
    // The rest can only be written once the client reads.
    let filled = async {
        let payload = vec![7; 4 * LARGE_TRANSFER_SIZE];
        blocked.write_all(&payload).await
    };
    let others = async {
        let clients = (0..100).map(|_| async {
            check_byte_count(open(&session, port, &tasks).await, b"hello").await;
        });
        futures_util::future::join_all(clients).await
    };
    tokio::select! {
        biased;
        _ = filled => panic!("what nobody reads is not buffered"),
        all = others => assert_eq!(all.len(), 100),
    }
    drop((blocked, session));
    tasks.stop().await;
}

#[tokio::test]
async fn broken_connection_resets_the_peer() {
    let tasks = Supervisor::new();
    let session = session(&tasks).await;
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let mut client = open(&session, port, &tasks).await;
    let (server, _) = listener.accept().await.unwrap();
    server.set_zero_linger().unwrap();
    drop(server);
    let mut rest = [0; 1];
    let error = client.read(&mut rest).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionReset);
    let client = open(&session, port, &tasks).await;
    let (mut server, _) = listener.accept().await.unwrap();
    client.set_zero_linger().unwrap();
    drop(client);
    assert!(server.read(&mut rest).await.is_err());
    drop(session);
    tasks.stop().await;
}

#[tokio::test]
async fn refused_connection_reports_the_reason() {
    let tasks = Supervisor::new();
    let session = session(&tasks).await;
    let gone = session.connect(1).await.unwrap_err();
    assert_eq!((gone.kind, gone.message.as_str()), (ErrorKind::NotFound, "gone"));
    assert_eq!(session.connect(2).await.unwrap_err(), ApiError::user("refused").hint("listen"));
    tasks.stop().await;
    let broken = session.connect(2).await.unwrap_err();
    assert!(broken.message.starts_with("the connection to the agent broke"), "{broken}");
}
