//! Drives the fuzz targets with seeded mutations of valid input.

use crate::tokens::APACHE_TOKENS;
use hulse_auth::fuzz::{fuzz_http, fuzz_key_set, fuzz_token};
use hulse_auth::test_issuer::TestIssuer;
use proptest::prelude::*;
use proptest::sample::{Index, select};
use proptest::test_runner::{Config, RngSeed, TestRunner};

/// Replaces up to four short ranges of a sample with other bytes.
fn run(samples: Vec<String>, target: fn(&[u8])) {
    let byte = prop_oneof![any::<u8>(), select(b"Aa09-_.=:&%+ \"[]{},e".to_vec())];
    let edit = (
        any::<Index>(),
        0..4_usize,
        prop::collection::vec(byte, 0..4),
    );
    let inputs = (select(samples), prop::collection::vec(edit, 0..4));
    let mut runner = TestRunner::new(Config {
        cases: 2000,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..Config::default()
    });
    let result = runner.run(&inputs, |(sample, edits)| {
        let mut bytes = sample.into_bytes();
        for (index, removed, inserted) in edits {
            let start = index.index(bytes.len() + 1);
            bytes.splice(start..bytes.len().min(start + removed), inserted);
        }
        target(&bytes);
        Ok(())
    });
    result.unwrap();
}

#[test]
fn tokens() {
    let mut samples = APACHE_TOKENS.map(|(_, token)| token.to_owned()).to_vec();
    samples.push(r#"{"sub":["a"],"exp":1e99,"nbf":-1.5}"#.to_owned());
    samples.push(format!(
        r#"{{"sub":{}{}}}"#,
        "[".repeat(200),
        "]".repeat(200)
    ));
    run(samples, fuzz_token);
}

#[test]
fn http_credentials() {
    let token = APACHE_TOKENS[0].1;
    let samples = [
        &format!("Bearer {token}"),
        &format!("a=b&token=Bearer%20{token}"),
        "Basic dXNlcjpzZWNyZXQ=",
        "user:secret",
    ];
    run(samples.map(str::to_owned).to_vec(), fuzz_http);
}

#[test]
fn key_sets() {
    let issuer = TestIssuer::start(0);
    let elliptic = issuer.key_set().to_string();
    issuer.rotate("RS256");
    run(vec![elliptic, issuer.key_set().to_string()], fuzz_key_set);
}
