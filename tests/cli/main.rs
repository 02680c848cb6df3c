//! The real binary: exit code, standard output and standard error of whole commands, alone and
//! against a fake agent on a unix socket.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails")]

mod adopt;
mod alerts;
mod alone;
mod apps;
mod backup;
mod bad_requests;
mod breaks;
mod browser;
mod completion;
mod config;
mod confined_git;
mod consoles;
mod copies;
mod develop;
mod drop_in;
mod exit_codes;
mod export;
mod files;
mod foreground;
mod git_deploys;
mod habits;
mod harness;
mod history;
mod hosts;
mod images;
mod ingress;
mod jobs;
mod limits;
mod old_logs;
mod people;
mod projects;
mod receivers;
mod seeing;
mod snapshots;
mod starting;
mod state_key;
mod stored;
mod tokens;
mod versions;
mod viewers;
mod volumes;
