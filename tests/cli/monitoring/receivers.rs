//! Servers on loopback that record the alerts and logs that an agent sends.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

/// What a server has received, and how it responds.
#[derive(Debug, Default)]
struct State {
    messages: Vec<String>,
    /// If set, requests fail with this HTTP status.
    error_status: Option<u16>,
    n_refused: usize,
}

/// A server that lives as long as the process.
#[derive(Debug, Clone)]
pub(crate) struct Receiver {
    pub(crate) port: u16,
    state: Arc<Mutex<State>>,
}

type Connection = BufReader<TcpStream>;

impl Receiver {
    /// Records each request with its headers.
    pub(crate) fn http() -> Self {
        Self::start(|connection, state| {
            let head = lines_until(connection, "\r\n")?;
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let body = bytes(connection, length.unwrap_or("0").parse().ok()?)?;
            let mut state = state.lock().unwrap();
            match state.error_status {
                Some(_) => state.n_refused += 1,
                None => state.messages.push(head + &body),
            }
            let status = state.error_status.unwrap_or(200);
            write!(connection.get_mut(), "HTTP/1.1 {status} \r\ncontent-length: 0\r\n\r\n").ok()
        })
    }

    /// Records each email with the commands before it.
    pub(crate) fn smtp() -> Self {
        Self::start(|connection, state| {
            let (mut reply, mut dialogue) = ("220 ready", String::new());
            loop {
                write!(connection.get_mut(), "{reply}\r\n").ok()?;
                if reply.starts_with("354") {
                    let email = lines_until(connection, ".\r\n")?;
                    state.lock().unwrap().messages.push(std::mem::take(&mut dialogue) + &email);
                    reply = "250 queued";
                    continue;
                }
                connection.read_line(&mut dialogue).ok().filter(|n| *n > 0)?;
                reply = if dialogue.ends_with("DATA\r\n") { "354 go on" } else { "250 ok" };
            }
        })
    }

    /// Records each syslog message, which begins with its length.
    pub(crate) fn syslog() -> Self {
        Self::start(|connection, state| {
            let mut length = Vec::new();
            connection.read_until(b' ', &mut length).ok()?;
            let message = bytes(connection, String::from_utf8(length).ok()?.trim().parse().ok()?)?;
            state.lock().unwrap().messages.push(message);
            Some(())
        })
    }

    /// Calls `serve` for each connection until it returns `None`.
    fn start(serve: fn(&mut Connection, &Mutex<State>) -> Option<()>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let receiver = Self { port: listener.local_addr().unwrap().port(), state: Arc::default() };
        let state = Arc::clone(&receiver.state);
        thread::spawn(move || {
            for stream in listener.incoming() {
                let (mut connection, state) = (BufReader::new(stream.unwrap()), Arc::clone(&state));
                thread::spawn(move || while serve(&mut connection, &state).is_some() {});
            }
        });
        receiver
    }

    pub(crate) fn messages(&self) -> Vec<String> {
        self.state.lock().unwrap().messages.clone()
    }

    /// Returns how often a text occurs in all messages.
    pub(crate) fn count(&self, text: &str) -> usize {
        self.messages().concat().matches(text).count()
    }

    /// Refuses requests with a status from now on, or accepts them again.
    pub(crate) fn refuse(&self, status: Option<u16>) {
        self.state.lock().unwrap().error_status = status;
    }

    pub(crate) fn n_refused(&self) -> usize {
        self.state.lock().unwrap().n_refused
    }
}

fn lines_until(connection: &mut Connection, last: &str) -> Option<String> {
    let mut text = String::new();
    loop {
        let start = text.len();
        connection.read_line(&mut text).ok().filter(|n| *n > 0)?;
        if &text[start..] == last {
            return Some(text);
        }
    }
}

fn bytes(connection: &mut Connection, length: usize) -> Option<String> {
    let mut bytes = vec![0; length];
    connection.read_exact(&mut bytes).ok()?;
    String::from_utf8(bytes).ok()
}
