//! The topic learns which producers may send an entry twice, which the conversations do not show.

use crate::delivered_entries::connected;
use crate::frames_and_waking::{frame, handle};
use hulse_events::{ToTopic, TopicCommand};
use hulse_pulsar_wire::proto::CommandProducer;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_session::SessionEffect;

fn may_double_a_send(client_version: &str, epoch: u64) -> bool {
    let producer = Cmd::Producer(CommandProducer {
        topic: Some("t".to_owned()),
        epoch: Some(epoch),
        ..CommandProducer::default()
    });
    let effects = handle(&mut connected(client_version), 0, frame(producer));
    match &effects[..] {
        [
            SessionEffect::Command(ToTopic {
                command: TopicCommand::AddProducer(add),
                ..
            }),
            ..,
        ] => add.may_double_a_send,
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_a_reconnected_go_producer_may_double_a_send() {
    assert!(may_double_a_send("Pulsar Go 0.19.0", 1));
    assert!(!may_double_a_send("Pulsar Go 0.19.0", 0));
    assert!(!may_double_a_send("Pulsar-Java-v4.0.8", 1));
}
