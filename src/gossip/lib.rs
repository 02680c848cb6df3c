//! What hosts tell each other: who is alive ([`membership`]), the replicated [`state`], and the [`message`]s for both.
//! Pure like `muster-logic`, which re-exports it and decides when to send what.

mod deprecated;
pub mod membership;
pub mod message;
pub mod repair;
pub mod state;
pub mod tree;
