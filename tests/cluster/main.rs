//! The whole product on several real Docker hosts on one machine, with real networks and real faults. These tests are
//! slow, so they only cover what no lower test can. They need Linux, root and what `make setup` installs.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "tests report what they measured")]

mod support;

mod access {
    mod dashboard;
    mod dashboard_name;
    mod egress;
    mod projects;
    mod proxies;
    mod reading;
    mod sessions;
}

mod apps {
    mod adopt;
    mod compose_commands;
    pub(crate) mod databases;
    mod develop;
    mod docker_api;
    mod first_day;
    mod git_deploys;
    mod git_folders;
    mod git_servers;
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
    mod single_host;
    mod stacks;
    mod stored;
    pub(crate) mod updates;
    mod web;
}

mod exec {
    mod cp;
    mod interactive;
    mod restarts;
}

mod faults {
    mod corrupt_state;
    mod crashes;
    mod matrix;
    mod outages;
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
    mod whatif;
}

mod images {
    mod builds;
    mod pins;
    mod registries;
    mod transfers;
    mod updates;
}

mod monitoring {
    mod alerts;
    mod metrics;
    mod trends;
}

mod network {
    mod client_ip;
    mod datapath;
    mod dns;
    mod floating;
    mod ipv6;
    mod lan;
    mod networks;
    pub(crate) mod overlay;
    mod ports;
    mod proxies;
    mod reachability;
    pub(crate) mod sites;
    mod subnets;
    mod tunnels;
    mod wan;
}

mod volumes {
    mod backups;
    mod command_sequences;
    mod disks;
    mod expiry;
    mod failback;
    mod fallback;
    mod file_sync;
    mod folders;
    mod locality;
    pub(crate) mod moves;
    mod postgres;
    mod releases;
    mod repositories;
    mod shares;
    pub(crate) mod snapshots;
    mod standby;
    mod updates;
    mod witness;
}
