//! The fuzzing target `path`; `muster::ingress::fuzzing` says what must hold.

#![no_main]

libfuzzer_sys::fuzz_target!(|bytes: &[u8]| muster::ingress::fuzzing::path_target(bytes));
