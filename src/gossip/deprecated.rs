//! Names from earlier releases, so that programs which use them still compile. muster itself uses none of them.

use crate::state::State;
use muster_model::Record;

impl State {
    #[doc(hidden)]
    #[deprecated = "use `records`"]
    pub fn rows(&self) -> impl Iterator<Item = &Record> {
        self.records()
    }
}

pub(crate) mod chunks {
    #[doc(hidden)]
    #[deprecated = "renamed"]
    pub use crate::state::chunks::{ChunkCache as Cutter, ChunkedRevision as Cut};
}
