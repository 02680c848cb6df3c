//! Decides what a submitted revision means for data, before it is accepted.

use super::handover::moved_to;
use super::moves::{self, Conflict};
use super::removal::Removal;
use crate::placement::locate::{LocateInput, Located, locate};
use muster_model::{Intent, Revision, SealedRevision};

/// A revision as it will be stored, and its effects on data.
#[derive(Debug, Clone)]
pub struct Admitted {
    /// The revision, with the locations of its data and the volumes that its removal keeps.
    pub revision: SealedRevision,
    /// Where its data is.
    pub located: Located,
    /// Conflicts with moves of volumes. If there are any, it must be refused.
    pub conflicts: Vec<Conflict>,
    /// What happens to the volumes, if it removes the app with them.
    pub removal: Removal,
}

impl Admitted {
    /// Returns the result for a revision that affects no data.
    pub fn unchanged(revision: SealedRevision) -> Self {
        let (located, removal) = (Located::default(), Removal::default());
        Self { revision, located, conflicts: Vec::new(), removal }
    }
}

/// Decides for the revision of a question. `opened` is a copy of it that can be changed.
pub fn admit(input: LocateInput<'_>, mut opened: Revision) -> Admitted {
    let LocateInput { view, found, .. } = input;
    match opened.intent {
        Intent::Run => {
            moves::drop_inherited_locations(view, input.revision, &mut opened);
            let revision = SealedRevision::new(opened.clone());
            let mut current = found.clone();
            for (host, copies) in &mut current {
                copies.retain(|name, _| moved_to(view, name, host).is_none());
            }
            let input = LocateInput { revision: &revision, found: &current, ..input };
            let located = locate(input);
            Admitted {
                conflicts: moves::conflicts(view, &revision, found),
                revision: located.settle(input, opened).into(),
                located,
                removal: Removal::default(),
            }
        }
        Intent::Remove => Admitted::unchanged(opened.into()),
        Intent::RemoveWithVolumes => {
            let removal = Removal::of(view, &opened.app);
            opened.volumes = removal.kept();
            Admitted { removal, ..Admitted::unchanged(opened.into()) }
        }
    }
}
