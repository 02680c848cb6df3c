//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

#![allow(deprecated, reason = "old names refer to each other")]

use bytes::Bytes;

use crate::tunnel::{Sent, Tunnel};

pub(crate) mod store {
    use muster_model::StoreWrite;

    use crate::store::journal::Batch;

    #[doc(hidden)]
    #[deprecated = "use `put_write`"]
    pub fn put_record(batch: &mut Batch, write: &StoreWrite) {
        crate::store::put_write(batch, write);
    }
}

#[doc(hidden)]
#[deprecated = "`Tunnel::send` counts dropped packets in `Sent`"]
#[derive(Debug, PartialEq, Eq)]
pub enum Unsent {
    Full(Bytes),
    TooLarge,
    Ended,
}

impl Tunnel {
    /// Sends one packet. If the send buffer stays full, the packet is lost, as it may be on the network.
    #[doc(hidden)]
    #[deprecated = "use `send`"]
    pub async fn send_when_room(&self, packet: Bytes) -> Result<(), Unsent> {
        match self.send(&[&packet[..]], &mut Vec::new()).await {
            Sent { closed: 1.., .. } => Err(Unsent::Ended),
            Sent { too_large: 1.., .. } => Err(Unsent::TooLarge),
            Sent { .. } => Ok(()),
        }
    }
}

#[doc(hidden)]
#[deprecated = "renamed"]
pub use crate::{
    Actor as By, JoinParams as JoinAsk, TokenLimits as Terms, VerifiedLog as Checked,
    reachable_members as answering, tcp_probe as knock,
};
