//! The files of a host, and what each action does to one item.

use muster_data::{Action, DataId};

use crate::cluster::HostId;

/// The writes that a file contains, one bit each.
pub(crate) type Writes = u8;

/// A host's files of one item.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) struct Files {
    pub(crate) original: Option<Writes>,
    pub(crate) copy: Option<Writes>,
    pub(crate) staged: Option<Writes>,
    pub(crate) aside: Writes,
    /// Whether a container is running on the original.
    pub(crate) is_in_use: bool,
}

impl Files {
    /// Returns the writes that a user could recover.
    pub(crate) fn kept(self) -> Writes {
        self.original.unwrap_or(0) | self.copy.unwrap_or(0) | self.aside
    }

    /// Executes an action other than a fetch. Returns false if a container must not have been running meanwhile.
    pub(crate) fn execute(&mut self, action: &Action<HostId>) -> bool {
        match action {
            Action::Stop => self.is_in_use = false,
            Action::Precopy | Action::Capture | Action::Fetch { .. } => {}
            Action::Stage => self.staged = Some(0),
            Action::Exchange => {
                if let Some(staged) = self.staged.take() {
                    self.aside |= self.original.replace(staged).unwrap_or(0);
                }
            }
            Action::Apply => self.copy = self.staged.take().or(self.copy),
            Action::Install => self.original = self.copy.take().or(self.original),
            Action::Demote => self.copy = self.original.take().or(self.copy),
            Action::SetAside => {
                *self = Self { aside: self.kept(), original: None, copy: None, ..*self }
            }
            Action::Delete => self.original = None,
        }
        !self.is_in_use || matches!(action, Action::Precopy | Action::Stage)
    }
}

pub(crate) fn index(id: DataId) -> usize {
    usize::try_from(id.0).expect("the model has two members")
}
