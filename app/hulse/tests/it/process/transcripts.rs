//! Replays the protocol transcripts in `conversations/oracle`, recorded from Apache Pulsar 4.0.8.
//! Responses must match, except for the differences listed in `docs/reference/differences.md`.

use crate::support::Broker;
use hulse_admin_compare::differences::Difference;
use hulse_admin_compare::{Differences, protocol};
use std::collections::BTreeSet;

#[test]
fn protocol_responses_match_pulsar() {
    let folder = tempfile::tempdir().unwrap();
    let broker = Broker::start(folder.path(), &[]);
    let text = include_str!("../../../../../conversations/oracle/pulsar-4.0.8.txt");
    let transcripts = protocol::parse(text).unwrap();
    assert_eq!(protocol::to_text(&transcripts), text);
    let page = include_str!("../../../../../docs/reference/differences.md");
    let differences = Differences::parse(page).unwrap().for_transcripts();
    let mut matched = BTreeSet::new();
    let mut wrong = Vec::new();
    let mut count = 0;
    for transcript in &transcripts {
        for (name, found) in transcript.compare(&broker.binary, &broker.web).unwrap() {
            count += 1;
            let left = differences.unexplained(&name, found, &mut matched);
            wrong.extend(left.into_iter().map(|left| format!("{name}: {left:?}")));
        }
    }
    assert_eq!(wrong, Vec::<String>::new());
    assert_eq!(differences.stale(&matched), Vec::<&Difference>::new());
    assert!(count > 80, "{count}");
}
