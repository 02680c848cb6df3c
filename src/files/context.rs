//! Build contexts: [`ignore`] selects their files, [`pack`] archives them, and [`digest`] hashes them for exports.

pub mod digest;
pub mod ignore;
pub mod pack;
