#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| hulse_auth::fuzz::fuzz_http(data));
