//! The real binary: exit code, standard output and standard error of whole commands, alone and
//! against a fake agent on a unix socket.

mod access;
mod apps;
mod autostart;
mod backup;
mod browser;
mod completion;
mod compose;
mod conflicts;
mod encrypted_files;
mod exec;
mod exit_codes;
mod export;
mod file_access;
mod fixtures;
mod flags;
mod git_deploys;
mod git_monorepos;
mod git_repositories;
mod harness;
mod history;
mod hosts;
mod images;
mod ingress;
mod jobs;
mod limits;
mod monitoring;
mod narrow_terminal;
mod offline;
mod renamed;
mod secret_variables;
mod sources;
mod stored;
mod versions;
mod volume_backups;
mod volumes;
