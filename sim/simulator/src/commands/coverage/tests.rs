use super::*;
use Switch::*;

#[test]
fn a_pair_counts_only_if_both_have_met_on_one_topic() {
    let mut coverage = Coverage::default();
    let mut outcome = Outcome::default();
    outcome.exercised.insert(0, [ApacheBookies, Chunks].into());
    outcome.exercised.insert(1, [Ttl, BitFlips].into());
    coverage.add(&outcome);
    assert_eq!(
        coverage.report(&[ApacheBookies, Chunks, Ttl, BitFlips]),
        "(feature, feature): 1 of 3 pairs exercised (33.3%)\n  \
         never apache-bookies with ttl\n  \
         never chunks with ttl\n\
         (feature, fault): 1 of 2 pairs exercised (50.0%)\n  \
         never chunks with bit-flips\n"
    );
}
