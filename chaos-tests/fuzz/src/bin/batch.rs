#![no_main]

#[expect(unused, reason = "the module has several targets")]
#[path = "../commitlog/mod.rs"]
mod commitlog;

libfuzzer_sys::fuzz_target!(|input: &[u8]| commitlog::batch(input));
