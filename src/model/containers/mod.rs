//! Container specs, and what the engine reports about containers.

pub(crate) mod console;
pub(crate) mod container;
pub(crate) mod device;
pub(crate) mod device_paths;
pub(crate) mod docker_socket;
pub(crate) mod health_check;
pub(crate) mod hooks;
pub(crate) mod lan;
pub(crate) mod observed;
pub(crate) mod reload;
pub(crate) mod secret_references;
pub(crate) mod secret_variables;
pub(crate) mod tuning;
pub(crate) mod usage;
