//! The fuzzing target `labels`; `muster::translate::extensions::ingress::fuzzing` says what must hold.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| muster::translate::extensions::ingress::fuzzing::labels_target(bytes));
