//! Serializes the bodies of records.

use muster_model::{Fact, RecordBody};

/// Returns the serialized body of a record.
pub(super) fn body(fact: &Fact) -> RecordBody {
    match fact {
        Fact::Host(facts) => RecordBody::of(facts),
        Fact::Replicas(statuses) => RecordBody::of(statuses),
        Fact::Plan(plan) => RecordBody::of(plan),
        Fact::Removed => RecordBody::of(&true),
        Fact::Wanted(wanted) => RecordBody::of(wanted),
        Fact::Operator(operator) => RecordBody::of(operator),
        Fact::Measured(measured) => RecordBody::of(measured),
        Fact::Asked(requests) => RecordBody::of(requests),
        Fact::Provider(provider) => RecordBody::of(provider),
        Fact::Fleet(fleet) => RecordBody::of(fleet),
        Fact::Stored(piece) => RecordBody::of(piece),
        Fact::Backups(backups) => RecordBody::of(backups),
        Fact::Standbys(standbys) => RecordBody::of(standbys),
    }
}
