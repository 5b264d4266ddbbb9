//! What an application asks of the broker now and then: the last message id, a seek, or to unsubscribe.

use super::Consumer;
use crate::client::producer::wall_millis;
use crate::client::receiver::message_id;
use crate::switches::Switch;
use crate::world::{Activity, World};
use crate::{dice, outcome};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandSeek, CommandUnsubscribe, ServerError};
use hulse_reference_model::{Answer, Effect, Log, Position, Scope};
use std::time::Duration;

#[derive(Clone, Copy)]
pub enum SeekTarget {
    Entry(Position),
    Time {
        model_time: Duration,
        unix_millis: u64,
    },
}

impl SeekTarget {
    /// A stored entry, or a time in the last seconds.
    pub fn draw(world: &World, log: Log) -> Option<SeekTarget> {
        if !world.acts(Switch::SeekByTime, 2) {
            return world
                .model(|model| model.some_position(log, dice::below))
                .map(SeekTarget::Entry);
        }
        let age = dice::millis(4000);
        Some(SeekTarget::Time {
            model_time: world.now().saturating_sub(age),
            unix_millis: wall_millis(Duration::ZERO) - age.as_millis() as u64,
        })
    }

    pub fn effect(self) -> Effect {
        match self {
            SeekTarget::Entry(position) => Effect::Seek(position),
            SeekTarget::Time { model_time, .. } => Effect::SeekTime(model_time),
        }
    }
}

impl Consumer<'_> {
    pub(super) async fn make_requests(&mut self) {
        let world = self.world;
        if world.acts(Switch::LastMessageId, 2) {
            let asked_at = world.now();
            if let Ok(last) = self.receiver.last_message_id().await {
                world.model(|model| model.see_last_message_id(self.session(), last, asked_at));
            }
        }
        if world.acts(Switch::Seek, 12)
            && let Some(target) = SeekTarget::draw(world, self.log)
        {
            self.seek(target);
        } else if world.acts(Switch::SubscriptionDeletion, 40) {
            self.unsubscribe();
        }
    }

    fn seek(&mut self, target: SeekTarget) {
        self.flush_acks();
        self.state.acks.on_own_seek();
        let (switch, message_id, message_publish_time) = match target {
            SeekTarget::Entry(position) => (Switch::Seek, Some(message_id(position)), None),
            SeekTarget::Time { unix_millis, .. } => (Switch::SeekByTime, None, Some(unix_millis)),
        };
        self.change(switch, target.effect(), |id| {
            Cmd::Seek(CommandSeek {
                consumer_id: Some(self.receiver.route.id),
                request_id: Some(id),
                message_id,
                message_publish_time,
            })
        });
    }

    fn unsubscribe(&self) {
        let is_forced = self.world.acts(Switch::Force, 2);
        // It does not count as a user of what it deletes.
        self.world.model(|model| model.detach(self.session(), true));
        self.change(
            Switch::SubscriptionDeletion,
            Effect::Deletion { is_forced },
            |id| {
                Cmd::Unsubscribe(CommandUnsubscribe {
                    consumer_id: Some(self.receiver.route.id),
                    request_id: Some(id),
                    force: Some(is_forced),
                })
            },
        );
    }

    fn change(&self, switch: Switch, effect: Effect, command: impl FnOnce(u64) -> Cmd) {
        let (world, route) = (self.world, &self.receiver.route);
        trace!("{} asks for {effect:?}", self.receiver.name());
        let change =
            world.model(|it| it.begin_change(Scope::log(self.log).of(self.number), effect));
        let (busy, mut request) = (
            world.busy(Activity::Disturbance, switch),
            route.connection.route(),
        );
        route.connection.send(command(request.id));
        let (consumer, log) = (route.id, self.log);
        tokio::task::spawn_local(async move {
            let response = request.response().await;
            trace!("{effect:?} gets {response:?}");
            let answer = match &response {
                Ok(_) => Answer::Done,
                Err(error) if error.is(ServerError::ConsumerBusy) => Answer::Refused,
                Err(_) => Answer::Unknown,
            };
            if answer == Answer::Done {
                outcome::exercised_on(log, switch);
            }
            if switch == Switch::SubscriptionDeletion && answer != Answer::Refused {
                request.connection.end_route(consumer);
            }
            world
                .end_change(change, answer, answer == Answer::Unknown)
                .await;
            drop(busy);
        });
    }
}
