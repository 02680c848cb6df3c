//! Reconciles one nftables table, reverting external changes.

use crate::NetworkError;
use crate::nft::{self, Listing, Writer};
use crate::table::Ruleset;

pub(super) struct AppliedTable {
    rules: Ruleset,
    /// The table as listed by the kernel, once it has been read back.
    listing: Option<Listing>,
    /// The generation of the ruleset when the table was last known to be intact.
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
    let is_untouched = generation.is_some()
        && table.as_ref().is_some_and(|applied| applied.generation == generation);
    let is_update = table.as_ref().is_some_and(|applied| applied.rules != wanted);
    if let Some(applied) = table.as_mut().filter(|_| !is_update) {
        match &applied.listing {
            Some(_) if is_untouched => return Ok(()),
            Some(expected) => {
                if nft::listing(wanted.table).await?.as_ref() == Some(expected) {
                    applied.generation = generation;
                    return Ok(());
                }
                tracing::info!("another program changed our rules; restoring them");
            }
            None if is_untouched => {
                applied.listing =
                    read_back(&wanted).await?.filter(|_| writer.generation() == generation);
                if applied.listing.is_some() {
                    return Ok(());
                }
            }
            // There is nothing to compare the table with, so assume that it was changed.
            None => {}
        }
        writer.n_repairs += 1;
    }
    // Until the new rules are applied, the state is unknown.
    *table = None;
    writer.apply(&wanted).await?;
    // Updates come in bursts, so only the last one is read back, in the next round.
    let is_deferred = is_update && generation.is_some();
    let listing = if is_deferred { None } else { read_back(&wanted).await? };
    // Keep the earlier generation, so that the next round notices a change made in between.
    *table = (is_deferred || listing.is_some()).then_some(AppliedTable {
        rules: wanted,
        listing,
        generation,
    });
    Ok(())
}

/// Lists a table that was just applied. Returns `None` if another program has added or deleted rules since.
async fn read_back(applied: &Ruleset) -> Result<Option<Listing>, NetworkError> {
    Ok(nft::listing(applied.table).await?.filter(|listing| listing.n_rules() == applied.n_rules))
}
