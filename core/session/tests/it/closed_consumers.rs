//! The topic learns who has closed a consumer, which the conversations do not show.

use crate::delivered_entries::subscribed;
use crate::frames_and_waking::{frame, handle};
use hulse_events::{ToTopic, TopicCommand};
use hulse_pulsar_wire::proto::CommandCloseConsumer;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_session::{SessionEffect, SessionInput};

fn is_closed_by_broker(input: SessionInput) -> bool {
    let effects = handle(&mut subscribed("Pulsar-Java-v4.0.8", "t"), 0, input);
    match &effects[..] {
        [
            SessionEffect::Command(ToTopic {
                command: TopicCommand::CloseConsumer { is_by_broker, .. },
                ..
            }),
            ..,
        ] => *is_by_broker,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_shutdown_is_not_the_close_of_an_application() {
    assert!(is_closed_by_broker(SessionInput::Shutdown));
    let close = Cmd::CloseConsumer(CommandCloseConsumer::default());
    assert!(!is_closed_by_broker(frame(close)));
}
