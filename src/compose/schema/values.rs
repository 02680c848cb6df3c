//! Shapes of simple values and lists that many keys share.

use super::shape::{Expand, Merge, Shape};
use crate::load::unique::UniqueBy;

/// Any integer.
pub(super) const INT: Shape = Shape::Int { min: i64::MIN, max: i64::MAX };
/// A number of things.
pub(super) const COUNT: Shape = Shape::Int { min: 0, max: u32::MAX as i64 };
/// A size.
pub(super) const BYTES: Shape = Shape::Bytes { negative: false };
/// A list of strings.
pub(super) const STRINGS: Shape = Shape::List(&Shape::Text);
/// A string or a list of strings.
pub(super) const STRING_OR_LIST: Shape = Shape::Short(Expand::TextToList, &STRINGS);
/// `KEY: value` or `KEY=value`; a key without a value has an empty one.
pub(super) const PAIRS: Shape = Shape::Short(Expand::PairsToMap, &Shape::Map(&Shape::Scalar));
/// `KEY: value` or `KEY=value`; a key without a value is inherited.
pub(super) const VARIABLES: Shape =
    Shape::Short(Expand::PairsToMap, &Shape::Map(&Shape::Inheritable));
/// Options of a driver.
pub(super) const OPTIONS: Shape = Shape::Map(&Shape::Scalar);
/// A list of strings without duplicates.
pub(super) const STRING_SET: Shape = Shape::Short(Expand::Distinct, &STRINGS);
/// A string or a list of strings without duplicates.
pub(super) const STRING_OR_SET: Shape = Shape::Short(Expand::Distinct, &STRING_OR_LIST);
/// Entries for /etc/hosts.
pub(super) const EXTRA_HOSTS: Shape = Shape::Short(Expand::Hosts, &STRINGS);
/// Later items replace earlier ones with the same text before `=`.
pub(super) const BY_KEY: Merge = Merge::Unique(UniqueBy::Key);
/// An integer that cannot be text, not even from a variable.
pub(super) const LITERAL_INT: Shape = Shape::Short(Expand::NotText, &INT);
