//! Carries the calls between coordinators and topics on different brokers. Requests and replies are
//! delayed, lost and repeated, and each call gets one result.

use super::broker::Input;
use super::{ClusterSimulation, Event, SESSION_TIMEOUT};
use crate::transfers::{Brokers, CALL_SESSION};
use hulse_events::transactions::{
    Outcome, TxnCall, TxnId, TxnReply, TxnRequest, TxnResult, TxnStatus,
};
use hulse_events::{
    AdminOp, AdminResult, BrokerError, ErrorCode, SessionEvent, ToTopic, TopicCommand,
};
use hulse_io::Rng;
use hulse_model::{Instant, TopicName};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// A call without a reply fails after this long. Its request may still arrive.
const TIMEOUT: Duration = Duration::from_millis(600);

const DELAY_MAX: Duration = Duration::from_millis(700);

/// Each kind of fault hits one message in this many.
const FAULT_RATE: u64 = 50;

#[derive(Default)]
pub(super) struct Calls {
    last_id: u64,
    /// Each with the instance and the shard that made it.
    pending: BTreeMap<u64, (u32, usize, TxnCall)>,
    /// The commits that topics claim to have stored.
    stored: BTreeSet<(TopicName, TxnId)>,
    has_lost_late_abort: bool,
}

impl ClusterSimulation {
    pub(super) fn start_call(&mut self, instance: u32, shard: usize, call: TxnCall) {
        self.calls.last_id += 1;
        let request_id = self.calls.last_id;
        self.log(format_args!(
            "call {request_id} of broker {instance}: {call:?}"
        ));
        // During the drain no reload makes up for it, so the topic has to ask.
        let is_lost = self.draining
            && matches!(
                call.request,
                TxnRequest::Apply {
                    outcome: Outcome::Aborted,
                    ..
                }
            )
            && !std::mem::replace(&mut self.calls.has_lost_late_abort, true);
        let mut timeout = TIMEOUT / 20;
        for _ in 0..=u8::from(self.has_call_fault("fault: a call is repeated")) {
            if let Some(route) = self.find(&call.target)
                && !is_lost
                && !self.has_call_fault("fault: a call is lost")
            {
                self.counts
                    .add_many("calls to a former owner", (!self.is_owner(&route)).into());
                let op = Box::new(AdminOp::Transaction(call.request.clone()));
                let command = ToTopic {
                    topic: call.target.clone(),
                    session: CALL_SESSION,
                    command: TopicCommand::Admin { request_id, op },
                };
                let at = self.call_arrival_time();
                self.schedule_input(at, route.instance, Input::Command(command));
                timeout = TIMEOUT;
            }
        }
        self.calls
            .pending
            .insert(request_id, (instance, shard, call));
        self.events
            .schedule_after(timeout, Event::CallFails(request_id));
    }

    pub(super) fn on_call_reply(&mut self, instance: u32, event: SessionEvent) {
        let (id, result) = match event {
            SessionEvent::AdminDone {
                request_id,
                result: Ok(AdminResult::Transaction(reply)),
            } => (request_id, Ok(reply)),
            SessionEvent::AdminDone {
                request_id,
                result: Err(error),
            }
            | SessionEvent::RequestRejected { request_id, error } => (request_id, Err(error)),
            other => panic!("a call was answered with {other:?}"),
        };
        let request = self.calls.pending.get(&id).map(|(.., call)| &call.request);
        if matches!(
            (request, &result),
            (Some(TxnRequest::StoreCommits { .. }), Ok(_))
        ) && !self.draining
            && self.rng.chance(1, 4)
        {
            self.events
                .schedule_after(Duration::ZERO, Event::KillParticipant(instance));
        }
        match self.has_call_fault("fault: the reply to a call is lost") {
            true => self.fail_call(id),
            false => self.complete_call(id, result),
        }
    }

    pub(super) fn kill_participant(&mut self, instance: u32) {
        self.counts
            .add("fault: a broker is killed after storing commits");
        self.log(format_args!(
            "broker {instance} is killed after storing commits"
        ));
        self.end_broker(instance, Duration::ZERO, SESSION_TIMEOUT);
    }

    pub(super) fn fail_call(&mut self, id: u64) {
        self.complete_call(
            id,
            Err(BrokerError::new(ErrorCode::ServiceNotReady, "no reply")),
        );
    }

    fn complete_call(&mut self, id: u64, mut result: TxnResult) {
        let Some((instance, shard, call)) = self.calls.pending.remove(&id) else {
            return;
        };
        match (call.request, &mut result) {
            (TxnRequest::StoreCommits { ids }, Ok(_)) => {
                self.calls
                    .stored
                    .extend(ids.into_iter().map(|id| (call.target.clone(), id)));
            }
            // A coordinator forgets stored commits, but not within the length of a run. So the
            // topic's owner gets the answer that it would get much later.
            (TxnRequest::Status { topic, ids }, Ok(TxnReply::Statuses(statuses)))
                if self
                    .routes(&topic)
                    .iter()
                    .any(|it| it.instance == instance && self.is_owner(it)) =>
            {
                for (id, status) in ids.into_iter().zip(statuses) {
                    if self.calls.stored.contains(&(topic.clone(), id)) {
                        *status = TxnStatus::Unknown;
                    }
                }
            }
            _ => {}
        }
        self.log(format_args!("call {id} ends: {result:?}"));
        let at = self.call_arrival_time();
        self.schedule_input(at, instance, Input::CallResult(shard, call.op_id, result));
    }

    fn call_arrival_time(&mut self) -> Instant {
        let is_slow = self.has_call_fault("fault: a call is slow");
        self.arrival_time()
            .after(self.random_delay(DELAY_MAX * is_slow.into()))
    }

    fn has_call_fault(&mut self, name: &str) -> bool {
        let has_fault = !self.draining && self.rng.chance(1, FAULT_RATE);
        self.counts.add_many(name, has_fault.into());
        has_fault
    }
}
