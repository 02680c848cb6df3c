//! The access log: a line of JSON for each completed request.

use std::borrow::Cow;
use std::cell::RefCell;
use std::fs::File;
use std::io::Write;
use std::net::IpAddr;
use std::rc::Rc;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use hyper::header::{HeaderMap, HeaderValue, REFERER, USER_AGENT};
use hyper::{Method, Uri};
use muster_model::{AppName, ServiceName};
use serde::{Deserialize, Serialize};

use crate::counters::GaugeGuard;
use crate::routing::table::Site;

/// Size at which a worker writes its lines to the file. It also does so once a second.
const FLUSH_THRESHOLD: usize = 64 << 10;

/// A line of the log. The ingress writes it with borrowed text.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Access<Text = String> {
    /// Time of the end of the request in milliseconds since 1970.
    pub time: u64,
    /// Address of the client.
    pub client: IpAddr,
    /// The signed-in user.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub user: Option<Text>,
    /// Host name.
    pub host: Text,
    /// Method.
    pub method: Text,
    /// Path with the query.
    pub path: Text,
    /// Version of HTTP, such as `2`.
    pub protocol: Text,
    /// Status of the response.
    pub status: u16,
    /// Size of the response's body in bytes.
    pub bytes: u64,
    /// Duration in milliseconds.
    pub ms: f64,
    /// The app.
    pub app: AppName,
    /// The service.
    pub service: ServiceName,
    /// Number of the replica that answered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replica: Option<u32>,
    /// `Referer` of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub referer: Option<Text>,
    /// `User-Agent` of the request.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agent: Option<Text>,
}

/// The lines of one worker that are not written yet.
#[derive(Debug, Default)]
pub(crate) struct Log {
    file: Arc<RwLock<Option<File>>>,
    lines: RefCell<Vec<u8>>,
}

impl Log {
    pub(crate) fn new(file: Arc<RwLock<Option<File>>>) -> Self {
        Self { file, lines: RefCell::default() }
    }

    fn is_enabled(&self) -> bool {
        self.file.read().unwrap_or_else(PoisonError::into_inner).is_some()
    }

    fn add(&self, line: &impl Serialize) {
        let mut lines = self.lines.borrow_mut();
        if serde_json::to_writer(&mut *lines, line).is_ok() {
            lines.push(b'\n');
        }
        if lines.len() >= FLUSH_THRESHOLD {
            drop(lines);
            self.flush();
        }
    }

    /// Writes all lines to the file.
    pub(crate) fn flush(&self) {
        let mut lines = self.lines.borrow_mut();
        if lines.is_empty() {
            return;
        }
        let file = self.file.read().unwrap_or_else(PoisonError::into_inner);
        if let Some(mut file) = file.as_ref()
            && let Err(error) = file.write_all(&lines)
        {
            tracing::warn!(%error, "cannot write the access log");
        }
        lines.clear();
    }
}

/// A request in progress. It is counted and logged when it is dropped.
#[derive(Debug)]
pub(crate) struct Entry {
    site: Arc<Site>,
    started: Instant,
    /// Status of the response.
    pub(crate) status: u16,
    /// Size of the response's body so far.
    pub(crate) bytes: u64,
    /// Number of the replica.
    pub(crate) replica: Option<u32>,
    /// The signed-in user.
    pub(crate) user: Option<String>,
    log: Option<(Rc<Log>, RequestInfo)>,
    _open: GaugeGuard,
}

/// What the log says about a request.
#[derive(Debug)]
struct RequestInfo {
    client: IpAddr,
    host: String,
    method: Method,
    uri: Uri,
    version: hyper::Version,
    referer: Option<HeaderValue>,
    user_agent: Option<HeaderValue>,
}

/// Status of a request whose client has disconnected before the response, as in nginx.
const CLIENT_CLOSED_REQUEST: u16 = 499;

impl Entry {
    pub(crate) fn new(
        log: &Rc<Log>,
        site: &Arc<Site>,
        client: IpAddr,
        host: &str,
        (method, uri, version, headers): (&Method, &Uri, hyper::Version, &HeaderMap),
    ) -> Self {
        let info = log.is_enabled().then(|| RequestInfo {
            client,
            host: host.to_owned(),
            method: method.clone(),
            uri: uri.clone(),
            version,
            referer: headers.get(REFERER).cloned(),
            user_agent: headers.get(USER_AGENT).cloned(),
        });
        Self {
            site: Arc::clone(site),
            started: Instant::now(),
            status: CLIENT_CLOSED_REQUEST,
            bytes: 0,
            replica: None,
            user: None,
            log: info.map(|info| (Rc::clone(log), info)),
            _open: site.counters.open(),
        }
    }

    fn line<'a>(&'a self, info: &'a RequestInfo, took: Duration) -> Access<Cow<'a, str>> {
        let text = |value: &'a Option<HeaderValue>| {
            value.as_ref().map(|value| String::from_utf8_lossy(value.as_bytes()))
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let path = info.uri.path_and_query().map_or("/", |path| path.as_str());
        Access {
            time: u64::try_from(now.as_millis()).unwrap_or_default(),
            client: info.client,
            user: self.user.as_deref().map(Cow::from),
            host: info.host.as_str().into(),
            method: info.method.as_str().into(),
            path: path.into(),
            protocol: match info.version {
                hyper::Version::HTTP_2 => "2",
                hyper::Version::HTTP_10 => "1.0",
                _ => "1.1",
            }
            .into(),
            status: self.status,
            bytes: self.bytes,
            ms: took.as_micros() as f64 / 1e3,
            app: self.site.app.clone(),
            service: self.site.service.clone(),
            replica: self.replica,
            referer: text(&info.referer),
            agent: text(&info.user_agent),
        }
    }
}

impl Drop for Entry {
    fn drop(&mut self) {
        let took = self.started.elapsed();
        self.site.counters.count(self.status, took);
        if let Some((log, asked)) = self.log.take() {
            log.add(&self.line(&asked, took));
        }
    }
}
