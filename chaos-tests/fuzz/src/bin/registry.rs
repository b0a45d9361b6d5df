#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| ottla_schemas::fuzz::registry(input));
