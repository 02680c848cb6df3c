//! Members and limits of projects.
