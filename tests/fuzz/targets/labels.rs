//! The fuzzing target `labels`; `muster::translate::ingress::fuzzing` says what must hold.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| muster::translate::ingress::fuzzing::labels_target(bytes));
