//! Finds the volumes that have to be backed up together.

use std::collections::BTreeSet;

/// Groups names that are tied to each other, directly or through others.
pub(super) fn connected_groups<'n>(
    names: impl Iterator<Item = &'n String>,
    ties: &[BTreeSet<String>],
) -> Vec<BTreeSet<String>> {
    let mut groups: Vec<BTreeSet<String>> = names.map(|name| [name.clone()].into()).collect();
    for tie in ties {
        let (tied, others): (Vec<_>, Vec<_>) =
            groups.into_iter().partition(|group| !group.is_disjoint(tie));
        groups = others;
        let tied: BTreeSet<String> = tied.into_iter().flatten().collect();
        groups.extend((!tied.is_empty()).then_some(tied));
    }
    groups.sort();
    groups
}
