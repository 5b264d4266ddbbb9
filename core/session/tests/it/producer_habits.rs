//! The topic learns the habits of a producer's library, which the conversations do not show.

use crate::delivered_entries::connected;
use crate::frames_and_waking::{frame, handle};
use hulse_events::{AddProducer, ToTopic, TopicCommand};
use hulse_pulsar_wire::proto::CommandProducer;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_session::SessionEffect;

fn added(client_version: &str, epoch: u64) -> Box<AddProducer> {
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
        ] => add.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn only_a_reconnected_go_producer_may_double_a_send() {
    assert!(added("Pulsar Go 0.19.0", 1).may_double_a_send);
    assert!(!added("Pulsar Go 0.19.0", 0).may_double_a_send);
    assert!(!added("Pulsar-Java-v4.0.8", 1).may_double_a_send);
}

#[test]
fn only_a_go_producer_reorders_its_ids() {
    assert!(added("Pulsar Go 0.19.0", 0).reorders_ids);
    assert!(!added("Pulsar-Java-v4.0.8", 0).reorders_ids);
}
