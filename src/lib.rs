//! `muster` runs a Docker Compose file, as it is, on several machines.
//!
//! Each layer is a crate in a folder of its own; its `Cargo.toml` says what it may use. In reading order:
//!
//! 1. [`compose`]: text to a `Project`. The only user of YAML; knows nothing of clusters.
//! 2. [`model`]: the nouns everything else speaks in.
//! 3. [`translate`]: `Project` to `Revision`; holds the verdict table, one row a key.
//! 4. [`kubernetes`]: `Project` to Kubernetes objects, a Kustomize tree or a Helm chart.
//! 5. [`logic`]: decides and never does: membership, state, plan, schedule, host diff, names.
//! 6. [`swarm`]: QUIC between hosts, identity, joining, and the store on disk.
//! 7. [`docker`]: the container engine behind one trait.
//! 8. [`network`]: addresses, routes, nftables, published ports; [`overlay`]: packets between hosts.
//!
//! This crate is the program made of them:
//!
//! 9. [`agent`]: the loop of one host; carries out what `logic` decided.
//! 10. [`api`]: the HTTP interface of an agent, on a unix socket.
//! 11. [`dashboard`]: the web page, and the server that connects browsers to the API.
//! 12. [`doctor`]: what keeps a machine from being a good host.
//! 13. [`cli`]: one file a command.
//! 14. [`version`]: the version and commit of this program.

pub use muster_compose as compose;
pub use muster_core::{logic, model};
pub use muster_docker as docker;
pub use muster_ingress as ingress;
pub use muster_kubernetes as kubernetes;
pub use muster_network as network;
pub use muster_network::overlay;
pub use muster_runtime::{config, supervisor, telemetry};
pub use muster_swarm as swarm;
pub use muster_translate as translate;

pub mod agent;
pub mod api;
pub mod cli;
pub mod dashboard;
pub mod doctor;
pub mod version;

mod deprecated;
