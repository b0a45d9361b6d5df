//! Any bytes where a request is expected: it is read or refused.
#![no_main]

use ottla_kafka::{AnyRequest, header};

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    if let Ok((header, body)) = header(input.to_vec().into()) {
        let _read = AnyRequest::decode(&header, body);
    }
});
