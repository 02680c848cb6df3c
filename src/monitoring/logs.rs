//! Reads the output of containers and the access logs, and archives the output of removed containers.

pub mod access;
pub mod archive;
pub mod container;
pub mod masks;
pub mod previous;
