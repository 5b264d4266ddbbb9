use super::*;
use Switch::*;

#[test]
fn a_pair_counts_only_if_one_run_has_exercised_both() {
    let mut coverage = Coverage::default();
    coverage.add(&[ApacheBookies, Chunks].into());
    coverage.add(&[Ttl, BitFlips].into());
    assert_eq!(
        coverage.report(&[ApacheBookies, Chunks, Ttl, BitFlips]),
        "(feature, feature): 1 of 3 pairs exercised (33.3%)\n  \
         never apache-bookies with ttl\n  \
         never chunks with ttl\n\
         (feature, fault): 1 of 2 pairs exercised (50.0%)\n  \
         never chunks with bit-flips\n"
    );
}
