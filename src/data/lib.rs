//! The ownership protocol for data sets: the volumes and folders that are captured, moved and taken over together.
//!
//! Each host publishes one [`Ledger`], and hosts exchange nothing else. [`View::owner`] says where data is, and
//! [`View::may_write`] whether this host may write it. Only [`step()`] changes a ledger.
//! Moving files is left to whoever executes the [`Effect`]s. [`SyncLedger::step`] decides when the commits of a database
//! wait for a standby.
//!
//! The types are generic over the id of a host, so that the model checker can use a byte.

mod access;
mod copies;
mod effect;
mod epoch;
mod hex;
mod ledger;
mod operation;
mod ownership;
mod requests;
mod stages;
mod step;
mod sync;
mod view;
mod votes;

pub use access::Blocked;
pub use effect::{Action, Effect};
pub use epoch::{DataId, Epoch, Epochs, Host};
pub use ledger::{Holding, Ledger, Location, Purpose, Role, Standby, Status, Vote, Votes};
pub use operation::{Kind, Operation, Outcome, Request, RequestId, Stage};
pub use requests::Refusal;
pub use step::{Input, step};
pub use sync::{SyncInput, SyncLedger, SyncSession, SyncStage, SyncView, SyncWitness};
pub use view::{Contact, Disks, Peer, View, WitnessRound};
