//! Parsers for YAML, `.env` files, variables and short forms.

pub(crate) mod dotenv;
mod errors;
pub(crate) mod interpolate;
pub(crate) mod mounts;
pub(crate) mod parse;
pub(crate) mod paste_artifacts;
pub(crate) mod ports;
pub(crate) mod scalar;
pub(crate) mod tree;
