//! The product as a whole on several real Docker hosts, on one machine: the real binary, the real
//! engine, real networks, real faults. Slow, so only for what no lower test can show.
//!
//! Needs Linux, root and what `make setup` installs; says so in one sentence where it cannot run.
//! `MUSTER_SKIP_CLUSTER=1` skips these tests.

#![expect(clippy::print_stdout, clippy::print_stderr, reason = "tests say what they measured")]

mod adopt;
mod backup;
mod builds;
mod care;
mod clients;
mod cluster;
mod consoles;
mod copies;
mod cuts;
mod dashboard;
mod data;
mod databases;
mod develop;
mod engine;
mod faults;
mod git_deploys;
mod guestbook;
mod habits;
mod health;
mod hosts;
mod input;
mod ipv6;
mod jobs;
mod lab;
mod large;
mod machines;
mod matrix;
mod moves;
mod names;
mod networks;
mod overlay;
mod packages;
mod pods;
mod poison;
mod ports;
mod project_files;
mod projects;
mod prometheus;
mod proxies;
mod reachability;
mod registries;
mod reload;
mod repositories;
mod scaling;
mod secrets;
mod seeing;
mod sessions;
mod single;
mod sites;
mod snapshots;
mod stacks;
mod standby;
mod stored;
mod subnets;
mod systemd;
mod transfers;
mod trends;
mod turns;
mod updates;
mod upgrade;
mod wan;
mod web;
