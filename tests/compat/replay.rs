//! Records the API requests that a command line sends to a fake agent, and replays recorded requests: an
//! agent of this version must understand the command line of each release.

use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use axum::body::{Body, to_bytes};
use axum::extract::{Request, State};
use axum::middleware::{Next, from_fn_with_state};
use axum::response::Response;
use axum::{Extension, Router};
use data_encoding::BASE64;
use futures_util::StreamExt;
use muster::api::Asker;
use muster::api::fake::FakeBackend;
use muster::api::router::router;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::net::UnixListener;
use tokio::runtime::Runtime;
use tokio_util::sync::CancellationToken;
use tower::Service;

use crate::facts::{Facts, fields, values};
use crate::script;

/// Headers that hold parameters as JSON in base64, where the body is a stream.
const PARAMETERS: [&str; 2] = ["muster-console", "muster-build"];

/// Limit for a response of the fake agent. All are far smaller.
const RESPONSE_MAX: usize = 16 << 20;

/// One step of a recording.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Step {
    /// An `agent:` line of the scenario.
    Setup(String),
    /// An API request.
    Request(Recorded),
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Recorded {
    method: String,
    path: String,
    /// One of [`PARAMETERS`] and its value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    header: Option<(String, String)>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    text: String,
    /// The body in base64 if it is not text.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    bytes: String,
}

impl Recorded {
    fn body(&self) -> Vec<u8> {
        match self.bytes.is_empty() {
            true => self.text.clone().into_bytes(),
            false => BASE64.decode(self.bytes.as_bytes()).unwrap(),
        }
    }

    /// Returns the values that the request sends. A later version may read other things than this one.
    pub(crate) fn facts(&self) -> Vec<String> {
        let Self { method, path, header, .. } = self;
        let (path, query) = path.split_once('?').unwrap_or((path, ""));
        // Accepts the old options and more. Older agents still receive the old request.
        let path = if path == "/v1/builds" { "/v1/build" } else { path };
        let query = query.split('&').filter(|one| !one.is_empty() && method != "GET");
        let header = header.iter().map(|(_, value)| BASE64.decode(value.as_bytes()).unwrap());
        let parts = header.chain([self.body()]);
        let parts = parts.filter_map(|part| serde_json::from_slice::<Value>(&part).ok());
        let said = parts.flat_map(|part| values(&part)).chain(query.map(str::to_owned));
        said.map(|one| format!("{method} {path}\t{one}")).collect()
    }
}

type Recording = Arc<Mutex<Vec<(Step, Vec<u8>)>>>;

fn lock(steps: &Recording) -> MutexGuard<'_, Vec<(Step, Vec<u8>)>> {
    steps.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A fake agent on a socket that records all requests.
pub(crate) struct Recorder {
    pub(crate) fake: Arc<FakeBackend>,
    steps: Recording,
    _runtime: Runtime,
}

impl Recorder {
    pub(crate) fn on(socket: &Path) -> Self {
        let (fake, steps) = (Arc::new(FakeBackend::new()), Recording::default());
        let runtime = Runtime::new().unwrap();
        let listener = runtime.block_on(async { UnixListener::bind(socket).unwrap() });
        let agent = served(&fake).layer(from_fn_with_state(Arc::clone(&steps), record));
        runtime.spawn(async move { axum::serve(listener, agent).await });
        Self { fake, steps, _runtime: runtime }
    }

    /// Applies an `agent:` line.
    pub(crate) fn tell(&self, words: &str) {
        script::tell(&self.fake, words);
        lock(&self.steps).push((Step::Setup(words.to_owned()), Vec::new()));
    }

    /// Returns the recording so far, in order.
    pub(crate) fn steps(&self) -> Vec<Step> {
        let whole = |(step, body): &(Step, Vec<u8>)| match step {
            Step::Setup(_) => step.clone(),
            Step::Request(recorded) => Step::Request(match String::from_utf8(body.clone()) {
                Ok(text) => Recorded { text, ..recorded.clone() },
                Err(_) => Recorded { bytes: BASE64.encode(body), ..recorded.clone() },
            }),
        };
        lock(&self.steps).iter().map(whole).collect()
    }
}

fn served(fake: &Arc<FakeBackend>) -> Router {
    router(fake.clone(), CancellationToken::new()).layer(Extension(Asker::Local))
}

async fn record(State(steps): State<Recording>, request: Request, next: Next) -> Response {
    let (parts, body) = request.into_parts();
    let header = PARAMETERS.iter().find_map(|name| {
        let value = parts.headers.get(*name)?.to_str().ok()?;
        Some(((*name).to_owned(), value.to_owned()))
    });
    let (method, path) = (parts.method.to_string(), parts.uri.to_string());
    let recorded = Recorded { method, path, header, ..Recorded::default() };
    let index = {
        let mut steps = lock(&steps);
        steps.push((Step::Request(recorded), Vec::new()));
        steps.len() - 1
    };
    // Not buffered: the input of a program may end only after the program has.
    let body = body.into_data_stream().inspect(move |piece| {
        if let Ok(piece) = piece {
            lock(&steps)[index].1.extend_from_slice(piece);
        }
    });
    next.run(Request::from_parts(parts, Body::from_stream(body))).await
}

/// Sends recorded requests to a new fake agent. Returns facts about the responses.
pub(crate) fn replay(steps: &[Step]) -> Facts {
    let fake = Arc::new(FakeBackend::new());
    let agent = served(&fake);
    let runtime = Runtime::new().unwrap();
    let mut facts = Facts::new();
    for (index, step) in steps.iter().enumerate() {
        match step {
            Step::Setup(words) => script::tell(&fake, words),
            Step::Request(recorded) => {
                let seen = runtime.block_on(send(&agent, recorded));
                facts.extend(seen.into_iter().map(|one| match one {
                    Seen::Status(status) => {
                        let Recorded { method, path, .. } = recorded;
                        format!("{}\t{method} {path}\tstatus {status}", index + 1)
                    }
                    Seen::Field(field) => format!("{}\t{field}", recorded.path),
                }));
            }
        }
    }
    facts
}

enum Seen {
    Status(u16),
    Field(String),
}

async fn send(agent: &Router, recorded: &Recorded) -> Vec<Seen> {
    let mut request =
        axum::http::Request::builder().method(recorded.method.as_str()).uri(&recorded.path);
    if let Some((name, value)) = &recorded.header {
        request = request.header(name, value);
    }
    let request = request.body(Body::from(recorded.body())).unwrap();
    let response = agent.clone().call(request).await.unwrap();
    let mut seen = vec![Seen::Status(response.status().as_u16())];
    // Such a response only ends when the client hangs up.
    if serde_json::from_str::<Value>(&recorded.text).is_ok_and(|body| body["follow"] == true) {
        return seen;
    }
    let bytes = to_bytes(response.into_body(), RESPONSE_MAX).await.unwrap();
    // Streams have a JSON value per line. Output of programs and metrics are not JSON.
    let values = serde_json::Deserializer::from_slice(&bytes).into_iter::<Value>();
    let values: Vec<Value> = values.collect::<Result<_, _>>().unwrap_or_default();
    seen.extend(values.iter().flat_map(fields).map(Seen::Field));
    seen
}
