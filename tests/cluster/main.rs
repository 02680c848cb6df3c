//! The whole product on several real Docker hosts on one machine, with real networks and real faults. These tests are
//! slow, so they only cover what no lower test can. They need Linux, root and what `make setup` installs.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "tests report what they measured")]

mod support;

mod access {
    mod dashboard;
    mod projects;
    mod sessions;
}

mod apps {
    mod adopt;
    mod compose_commands;
    pub(crate) mod databases;
    mod develop;
    mod git_deploys;
    mod guestbook;
    mod health;
    mod input;
    mod jobs;
    mod large;
    mod pods;
    mod project_files;
    mod reload;
    mod scaling;
    mod secrets;
    mod single;
    mod stacks;
    mod stored;
    pub(crate) mod updates;
    mod web;
}

mod exec {
    mod consoles;
    mod copies;
}

mod faults {
    mod cuts;
    mod deaths;
    mod matrix;
    mod poison;
}

mod hosts {
    mod backup;
    mod debian;
    mod engine;
    mod machines;
    mod packages;
    mod provider;
    pub(crate) mod systemd;
    mod upgrade;
}

mod images {
    mod builds;
    mod registries;
    mod transfers;
}

mod monitoring {
    mod alerts;
    mod metrics;
    mod trends;
}

mod network {
    mod clients;
    mod ipv6;
    mod names;
    mod networks;
    pub(crate) mod overlay;
    mod ports;
    mod proxies;
    mod reachability;
    mod sites;
    mod subnets;
    mod wan;
}

mod volumes {
    mod copier;
    mod data;
    mod expiry;
    pub(crate) mod moves;
    mod orders;
    mod repositories;
    mod shares;
    pub(crate) mod snapshots;
    mod standby;
}
