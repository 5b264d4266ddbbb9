#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| hulse_pulsar_wire::fuzz::fuzz_entry(data));
