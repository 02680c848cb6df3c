//! State of `muster top`, and how keys change it. Pure.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use crate::ui::printer::line;
use muster_api::{AppStats, Node, ReplicaStats, ServiceStats};
use muster_model::{AppName, Liveness, ServiceName};

/// Number of rows for Page Up and Page Down.
const PAGE_ROWS: usize = 10;

/// Data of the cluster at one time.
#[derive(Debug, Clone, Default)]
pub(super) struct Snapshot {
    /// Statistics of each app.
    pub(super) stats: Vec<AppStats>,
    /// The hosts.
    pub(super) nodes: Vec<Node>,
}

impl Snapshot {
    /// Escapes control characters in all names. They come from Compose files and other hosts.
    fn escaped(mut self) -> Self {
        for app in &mut self.stats {
            app.app = AppName::new(line(app.app.as_str()));
            for service in &mut app.services {
                service.service = ServiceName::new(line(service.service.as_str()));
            }
            for replica in &mut app.replicas {
                replica.replica.app = AppName::new(line(replica.replica.app.as_str()));
                replica.replica.service = ServiceName::new(line(replica.replica.service.as_str()));
                replica.host = line(&replica.host);
            }
            for host in &mut app.silent {
                host.host = line(&host.host);
            }
        }
        for node in &mut self.nodes {
            node.name = line(&node.name);
        }
        self
    }
}

/// A key with a function.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Key {
    Up,
    Down,
    Left,
    Right,
    PageUp,
    PageDown,
    Enter,
    Escape,
    Backspace,
    Char(char),
    /// Ctrl-C.
    Quit,
}

/// A column of either table.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Column {
    Name,
    /// Ready replicas of a service, or the host of a replica.
    Placement,
    Cpu,
    Memory,
    Connections,
    Received,
    Sent,
}

impl Column {
    pub(super) const ALL: [Self; 7] = [
        Self::Name,
        Self::Placement,
        Self::Cpu,
        Self::Memory,
        Self::Connections,
        Self::Received,
        Self::Sent,
    ];

    /// Returns true for columns with names, which sort in ascending order. Numbers sort in descending order.
    pub(super) fn is_name(self) -> bool {
        match self {
            Self::Name | Self::Placement => true,
            Self::Cpu | Self::Memory | Self::Connections | Self::Received | Self::Sent => false,
        }
    }
}

/// A service and its app.
pub(super) type ServiceKey = (AppName, ServiceName);

/// A row of either table.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Row {
    pub(super) service: ServiceKey,
    /// `web` or `web/1`, with the app if there are several.
    pub(super) name: String,
    /// `2/3`, or the name of the host.
    pub(super) placement: String,
    /// Whether fewer replicas are ready than wanted.
    pub(super) is_degraded: bool,
    /// Used CPUs; `None` before the second measurement.
    pub(super) cpus: Option<f64>,
    /// Used memory in bytes.
    pub(super) memory: u64,
    /// Memory limit of a replica in bytes.
    pub(super) memory_limit: Option<u64>,
    /// New connections per second of a service, or all connections of a replica.
    pub(super) connections: f64,
    /// Bytes per second.
    pub(super) received: f64,
    pub(super) sent: f64,
}

impl Row {
    /// Returns the value of a column for sorting. For names, it is the CPU usage.
    pub(super) fn sort_value(&self, column: Column) -> f64 {
        match column {
            Column::Name | Column::Placement | Column::Cpu => self.cpus.unwrap_or_default(),
            Column::Memory => self.memory as f64,
            Column::Connections => self.connections,
            Column::Received => self.received,
            Column::Sent => self.sent,
        }
    }
}

/// A host with its usage.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Host {
    pub(super) name: String,
    pub(super) liveness: Liveness,
    pub(super) replicas: usize,
    /// CPUs and memory in bytes: used and total.
    pub(super) cpus: (f64, f64),
    pub(super) memory: (u64, u64),
}

/// The complete state.
#[derive(Debug, Clone)]
pub(super) struct State {
    snapshot: Snapshot,
    /// Whether to use colours.
    pub(super) coloured: bool,
    pub(super) sort: Column,
    pub(super) reversed: bool,
    /// The service whose replicas are shown.
    pub(super) open: Option<ServiceKey>,
    /// Name of the selected row, which stays selected when the order changes.
    selected: Option<String>,
    pub(super) filter: String,
    /// Whether the user is typing a filter.
    pub(super) typing: bool,
    /// Why the data is out of date.
    pub(super) error: Option<String>,
}

impl State {
    pub(super) fn new(coloured: bool) -> Self {
        Self {
            snapshot: Snapshot::default(),
            coloured,
            sort: Column::Cpu,
            reversed: false,
            open: None,
            selected: None,
            filter: String::new(),
            typing: false,
            error: None,
        }
    }

    /// Replaces the data.
    pub(super) fn update(&mut self, seen: Snapshot) {
        self.error = None;
        self.snapshot = seen.escaped();
        let is_there = |(app, service): &ServiceKey| {
            let of_app = self.snapshot.stats.iter().filter(|stats| stats.app == *app);
            of_app.flat_map(|stats| &stats.services).any(|one| one.service == *service)
        };
        if self.open.as_ref().is_some_and(|key| !is_there(key)) {
            self.open = None;
        }
    }

    /// Keeps the old data and sets the reason why it is out of date.
    pub(super) fn set_error(&mut self, why: String) {
        self.error = Some(line(&why));
    }

    /// Handles a key. Returns false to quit.
    pub(super) fn handle(&mut self, key: Key) -> bool {
        match key {
            Key::Quit => return false,
            // Rows contain escaped names, so the filter must match those.
            Key::Char(letter) if self.typing => self.filter.push_str(&line(&letter.to_string())),
            Key::Backspace if self.typing => drop(self.filter.pop()),
            Key::Enter if self.typing => self.typing = false,
            Key::Escape if self.typing => (self.typing, self.filter) = (false, String::new()),
            Key::Char('q') => return false,
            Key::Char('/') => self.typing = true,
            Key::Char('r') => self.reversed = !self.reversed,
            Key::Up | Key::Char('k') => self.select(-1),
            Key::Down | Key::Char('j') => self.select(1),
            Key::PageUp => self.select(-(PAGE_ROWS as isize)),
            Key::PageDown => self.select(PAGE_ROWS as isize),
            Key::Left => self.sort_by(-1),
            Key::Right => self.sort_by(1),
            Key::Enter => self.open_selected(),
            Key::Escape => self.back(),
            Key::Char(_) | Key::Backspace => {}
        }
        true
    }

    /// Returns the rows of the table in order.
    pub(super) fn rows(&self) -> Vec<Row> {
        let mut rows: Vec<Row> = match &self.open {
            None => self.services(),
            Some(place) => self.replicas(place),
        };
        let wanted = self.filter.to_lowercase();
        let is_wanted = |text: &str| text.to_lowercase().contains(&wanted);
        rows.retain(|row| is_wanted(&row.name) || self.open.is_some() && is_wanted(&row.placement));
        let flips = self.sort.is_name() == self.reversed;
        rows.sort_by(|a, b| {
            let order = compare(self.sort, a, b);
            let order = if flips { order.reverse() } else { order };
            order.then_with(|| a.name.cmp(&b.name))
        });
        rows
    }

    /// Returns the index of the selected row.
    pub(super) fn position(&self, rows: &[Row]) -> usize {
        let selected = self.selected.as_ref();
        selected.and_then(|name| rows.iter().position(|row| row.name == *name)).unwrap_or(0)
    }

    /// Returns the hosts by name.
    pub(super) fn hosts(&self) -> Vec<Host> {
        let mut taken: BTreeMap<&str, (usize, f64, u64)> = BTreeMap::new();
        for replica in self.snapshot.stats.iter().flat_map(|stats| &stats.replicas) {
            let host = taken.entry(replica.host.as_str()).or_default();
            host.0 += 1;
            host.1 += replica.cpus.unwrap_or_default();
            host.2 = host.2.saturating_add(replica.usage.memory);
        }
        let one = |node: &Node| {
            let name = node.name.as_str();
            let (replicas, cpus, memory) = taken.get(name).copied().unwrap_or_default();
            Host {
                name: node.name.clone(),
                liveness: node.liveness,
                replicas,
                cpus: (cpus, node.capacity.cpu_millis as f64 / 1000.0),
                memory: (memory, node.capacity.memory),
            }
        };
        let mut hosts: Vec<Host> = self.snapshot.nodes.iter().map(one).collect();
        hosts.sort_by(|a, b| a.name.cmp(&b.name));
        hosts
    }

    /// Returns the hosts that did not respond.
    pub(super) fn silent_hosts(&self) -> Vec<String> {
        let all = self.snapshot.stats.iter().flat_map(|stats| &stats.silent);
        let mut names: Vec<String> = all.map(|host| host.host.clone()).collect();
        names.sort();
        names.dedup();
        names
    }

    /// Returns the numbers of apps and services, and of ready and wanted replicas.
    pub(super) fn totals(&self) -> [usize; 4] {
        let services = || self.snapshot.stats.iter().flat_map(|stats| &stats.services);
        let ready = services().map(|service| service.ready as usize).sum();
        let wanted = services().map(|service| service.wanted as usize).sum();
        [self.snapshot.stats.len(), services().count(), ready, wanted]
    }

    fn services(&self) -> Vec<Row> {
        let several = self.snapshot.stats.len() > 1;
        let all = self.snapshot.stats.iter().flat_map(|app| {
            app.services.iter().map(move |service| service_row(&app.app, service, several))
        });
        all.collect()
    }

    fn replicas(&self, (app, service): &ServiceKey) -> Vec<Row> {
        let of_app = self.snapshot.stats.iter().filter(|stats| stats.app == *app);
        let all = of_app.flat_map(|stats| &stats.replicas);
        all.filter(|replica| replica.replica.service == *service).map(replica_row).collect()
    }

    fn select(&mut self, by: isize) {
        let rows = self.rows();
        let last = rows.len().saturating_sub(1);
        let to = self.position(&rows).saturating_add_signed(by).min(last);
        self.selected = rows.get(to).map(|row| row.name.clone());
    }

    fn sort_by(&mut self, by: isize) {
        let all = Column::ALL;
        let now = all.iter().position(|column| *column == self.sort).unwrap_or(0);
        self.sort = all[now.saturating_add_signed(by).min(all.len() - 1)];
        self.reversed = false;
    }

    fn open_selected(&mut self) {
        if self.open.is_none() {
            let rows = self.rows();
            self.open = rows.get(self.position(&rows)).map(|row| row.service.clone());
            if self.open.is_some() {
                (self.selected, self.filter) = (None, String::new());
            }
        }
    }

    /// Goes back one step: removes the filter, or returns from replicas to services.
    fn back(&mut self) {
        if !self.filter.is_empty() {
            self.filter.clear();
        } else if let Some(key) = self.open.take() {
            let row = self.rows().into_iter().find(|row| row.service == key);
            self.selected = row.map(|row| row.name);
        }
    }
}

fn compare(column: Column, a: &Row, b: &Row) -> Ordering {
    match column {
        Column::Name => a.name.cmp(&b.name),
        Column::Placement => a.placement.cmp(&b.placement),
        Column::Cpu => {
            let cpus = |row: &Row| row.cpus.unwrap_or(-1.0);
            cpus(a).total_cmp(&cpus(b))
        }
        Column::Memory => a.memory.cmp(&b.memory),
        Column::Connections => a.connections.total_cmp(&b.connections),
        Column::Received => a.received.total_cmp(&b.received),
        Column::Sent => a.sent.total_cmp(&b.sent),
    }
}

fn service_row(app: &AppName, one: &ServiceStats, several: bool) -> Row {
    let service = &one.service;
    Row {
        service: (app.clone(), service.clone()),
        name: if several { format!("{app}/{service}") } else { service.to_string() },
        placement: format!("{}/{}", one.ready, one.wanted),
        is_degraded: one.ready < one.wanted,
        cpus: (one.measured > 0).then_some(one.cpus),
        memory: one.memory,
        memory_limit: None,
        connections: one.connections_per_second,
        received: one.received_per_second,
        sent: one.sent_per_second,
    }
}

fn replica_row(one: &ReplicaStats) -> Row {
    let replica = &one.replica;
    Row {
        service: (replica.app.clone(), replica.service.clone()),
        name: format!("{}/{}", replica.service, replica.index),
        placement: one.host.clone(),
        is_degraded: false,
        cpus: one.cpus,
        memory: one.usage.memory,
        memory_limit: Some(one.usage.memory_limit).filter(|limit| *limit > 0),
        connections: one.connections as f64,
        received: one.received_per_second.unwrap_or_default(),
        sent: one.sent_per_second.unwrap_or_default(),
    }
}
