//! Lets firewalld forward the packets that arrive through the tunnels. It has its own nftables table, and our
//! rules cannot override its rejects. Only changes the runtime configuration.

use crate::overlay::DEVICE as TUN;
use crate::{NetworkError, nft, subprocess};

const PROGRAM: &str = "firewall-cmd";
/// Family and name of firewalld's table.
const TABLE: [&str; 2] = ["inet", "firewalld"];
/// The zone that accepts everything, like the one to which Docker adds its bridges. Our own table filters first.
const TRUSTED_ZONE: &str = "--zone=trusted";

/// Keeps the TUN device in a zone.
#[derive(Debug, Default)]
pub(crate) struct Zone {
    /// The generation of nftables at the last successful check.
    checked: Option<u32>,
}

impl Zone {
    /// Adds the device to [`TRUSTED_ZONE`] if firewalld is running, unless it is already in another zone.
    pub(crate) async fn ensure(&mut self, writer: &nft::Writer) -> Result<(), NetworkError> {
        let generation = writer.generation();
        if generation.is_none() || generation != self.checked {
            if has_zone().await? == Some(false) {
                subprocess::run(PROGRAM, &[TRUSTED_ZONE, &format!("--add-interface={TUN}")], None)
                    .await?;
            }
            self.checked = generation;
        }
        Ok(())
    }
}

/// Removes the device from [`TRUSTED_ZONE`].
pub(crate) async fn remove() -> Result<(), NetworkError> {
    if has_zone().await? == Some(true) {
        subprocess::run(PROGRAM, &[&format!("--remove-interface={TUN}")], None).await?;
    }
    Ok(())
}

/// Returns whether the device is in a zone, or `None` without firewalld. Reads nftables, as `firewall-cmd` is slow.
async fn has_zone() -> Result<Option<bool>, NetworkError> {
    if !subprocess::is_installed(PROGRAM) {
        return Ok(None);
    }
    Ok(nft::listing(TABLE).await?.map(|table| table.contains(&format!("\"{TUN}\""))))
}
