//! Reconciles one nftables table, reverting external changes.

use crate::NetworkError;
use crate::nft::{self, Listing, Writer};
use crate::table::Ruleset;

pub(super) struct AppliedTable {
    rules: Ruleset,
    /// The table as listed by the kernel.
    listing: Listing,
    /// The generation of the ruleset at that time.
    generation: Option<u32>,
}

/// A table that only exists while it has rules.
#[derive(Default)]
pub(crate) struct OptionalTable {
    applied: Option<AppliedTable>,
    is_removed: bool,
}

impl OptionalTable {
    pub(crate) async fn ensure(
        &mut self,
        writer: &mut Writer,
        wanted: Ruleset,
    ) -> Result<(), NetworkError> {
        if wanted.n_rules > 0 {
            self.is_removed = false;
            return ensure_table(writer, &mut self.applied, wanted).await;
        }
        if !self.is_removed {
            // The previous agent may have left it. But the kernel may also lack its family.
            let removed = nft::remove(wanted.table).await;
            if self.applied.is_some() {
                removed?;
            }
            *self = Self { applied: None, is_removed: true };
        }
        Ok(())
    }
}

/// Applies `wanted` unless the kernel already has it, and records the result in `table`.
pub(super) async fn ensure_table(
    writer: &mut Writer,
    table: &mut Option<AppliedTable>,
    wanted: Ruleset,
) -> Result<(), NetworkError> {
    // Read the generation first, so that no later change is missed.
    let generation = writer.generation();
    if let Some(applied) = table.as_mut()
        && applied.rules == wanted
    {
        if generation.is_some() && generation == applied.generation {
            return Ok(());
        }
        if nft::listing(wanted.table).await?.as_ref() == Some(&applied.listing) {
            applied.generation = generation;
            return Ok(());
        }
        writer.n_repairs += 1;
        tracing::info!("another program changed our rules; restoring them");
    }
    // Until the new rules are applied, the state is unknown.
    *table = None;
    writer.apply(&wanted).await?;
    // If another program deleted rules in between, the listing is wrong, and the next round tries again.
    let shown = nft::listing(wanted.table).await?;
    let shown = shown.filter(|listing| listing.n_rules() == wanted.n_rules);
    // Keep the earlier generation, so that the next round notices a change made in between.
    *table = shown.map(|listing| AppliedTable { rules: wanted, listing, generation });
    Ok(())
}
