//! Tasks: what is done to a topic and its subscriptions by somebody who is neither producer nor consumer.

mod moving;
mod reading;
mod trimming;

pub(crate) use moving::Dating;

use crate::Topic;
use crate::dispatch::retries::check_properties;
use crate::newcomers::{WaitsFor, Wish};
use crate::time_search::TimeSearch;
use crate::turn::{Asker, Quest, Turn, refusal};
use hulse_cursor::Cursor;
use hulse_events::{LogError, Refusal, RefusalCode, SessionLetter, TaskResult, TopicTask};
use hulse_model::{ConsumerId, RequestId, SessionId};
use moving::replace_properties;

/// The consumer id under which a task waits for an answer that consumers get too; no consumer has it, since a session
/// that gives tasks has none.
pub(crate) const NO_CONSUMER: ConsumerId = u64::MAX;

/// Property of a subscription's cursor that Pulsar keeps for "is to be replicated".
pub(crate) const REPLICATED: &str = "pulsar.replicated.subscription";

impl Topic {
    /// Somebody has a task.
    pub(crate) fn do_task(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        task: Box<TopicTask>,
        turn: &mut Turn<'_>,
    ) {
        let asker = asker(session, request_id);
        if let Some(refusal) = self.refuses_domain().or_else(|| self.refuses_at_end()) {
            return asker.end_task(Err(refusal), turn);
        }
        if !self.is_open_to(turn) {
            if self.has_waiting_producers() && asks_about_all(&task) {
                // Perhaps it is asked because the topic does not open.
                return self.explain(asker, None, None, turn);
            }
            let wish = Wish::Task {
                request_id,
                task,
                since: turn.now.moment,
            };
            self.wait(session, wish, WaitsFor::Log, turn);
            return self.open_where_wanted(turn);
        }
        self.begin_task(session, request_id, *task, turn);
    }

    /// The topic is open.
    pub(crate) fn begin_task(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        task: TopicTask,
        turn: &mut Turn<'_>,
    ) {
        let asker = asker(session, request_id);
        let is_for_all = matches!(
            task,
            TopicTask::Open
                | TopicTask::Count
                | TopicTask::Unload
                | TopicTask::Make
                | TopicTask::Explain { .. }
        );
        if self.only_passes() && !is_for_all {
            let text = format!(
                "{} is a non-persistent topic: nothing is kept of it that this could be done to",
                self.name
            );
            return asker.end_task(Err(refusal(RefusalCode::NotAllowedError, text)), turn);
        }
        match task {
            TopicTask::Open => asker.end_task(Ok(TaskResult::Done), turn),
            TopicTask::Count => self.count_for(asker, turn),
            TopicTask::Make => {
                self.is_made = self.only_passes();
                asker.end_task(Ok(TaskResult::Done), turn);
            }
            TopicTask::Subscribe {
                subscription,
                start,
                properties,
                is_replicated,
            } => match self.checked_cursor(&subscription, &start, properties, is_replicated) {
                Ok(cursor) => self.subscribe_for(asker, &subscription, cursor, turn),
                Err(text) => asker.refuse(RefusalCode::NotAllowedError, text, turn),
            },
            TopicTask::Read(which) => self.read_for(asker, which, turn),
            TopicTask::FindTime { time_ms } => {
                let search = TimeSearch::new(time_ms, &self.extent);
                self.date(asker, search, None, turn);
            }
            TopicTask::LastMessage => self.get_last_message_id(asker, turn),
            TopicTask::Unload => self.unload(asker, turn),
            TopicTask::Terminate => self.terminate(asker, turn),
            TopicTask::Trim { regardless } => self.trim_for(asker, regardless, turn),
            TopicTask::Unsubscribe {
                subscription,
                force,
            } => {
                if let Some(name) = self.expect_subscription(asker, &subscription, turn) {
                    self.unsubscribe_for(asker, &name, force, turn);
                }
            }
            TopicTask::Seek {
                subscription,
                target,
            } => {
                if let Some(name) = self.expect_subscription(asker, &subscription, turn) {
                    self.start_seek(&name, Some(asker), target, turn);
                }
            }
            TopicTask::Skip {
                subscription,
                entries,
            } => {
                if let Some(name) = self.expect_subscription(asker, &subscription, turn) {
                    self.change_for(asker, &name, turn, |subscription, view| match subscription
                        .nth_unacked(entries, view)
                    {
                        Some(last) => subscription.ack_to(last, view),
                        None => Ok(()),
                    });
                }
            }
            TopicTask::Expire {
                subscription,
                until,
            } => {
                if let Some(name) = self.expect_subscription(asker, &subscription, turn) {
                    self.expire(asker, &name, until, turn);
                }
            }
            TopicTask::Explain {
                subscription,
                message,
            } => {
                let known = match &subscription {
                    // Without consumers it is not there, and that is the answer.
                    _ if self.only_passes() => true,
                    Some(name) => self.expect_subscription(asker, name, turn).is_some(),
                    None => true,
                };
                if known {
                    self.explain(asker, subscription.as_deref(), message, turn);
                }
            }
            TopicTask::TopicProperties => self.show_properties(asker, turn),
            TopicTask::ChangeTopicProperties { changes } => {
                self.change_properties(asker, changes, turn);
            }
            TopicTask::Properties { subscription } => {
                if let Some(name) = self.expect_subscription(asker, &subscription, turn) {
                    let found = self.subscriptions.get(name.as_str());
                    let result = found.map(|found| properties_of(&found.cursor));
                    asker.end_task(Ok(result.unwrap_or(TaskResult::NotDone)), turn);
                }
            }
            TopicTask::SetProperties {
                subscription,
                properties,
            } => {
                if let Some(name) = self.expect_subscription(asker, &subscription, turn) {
                    if let Err(text) = check_properties(&self.name, &name, &properties) {
                        return asker.refuse(RefusalCode::NotAllowedError, text, turn);
                    }
                    self.change_for(asker, &name, turn, |subscription, _| {
                        replace_properties(&mut subscription.cursor, properties);
                        subscription.change_policy();
                        // Whoever gives this task has looked at the filter.
                        let _ = subscription.read_filter();
                        Ok(())
                    });
                    self.with(&name, turn, |subscription, view, turn| {
                        subscription.report_idle_policy(view, turn);
                    });
                }
            }
            TopicTask::SetReplicated {
                subscription,
                is_replicated,
            } => {
                if let Some(name) = self.expect_subscription(asker, &subscription, turn) {
                    self.change_for(asker, &name, turn, |subscription, _| {
                        let value = is_replicated.then_some(1);
                        subscription.cursor.set_property(REPLICATED, value);
                        Ok(())
                    });
                }
            }
        }
    }

    /// The subscription's name, if it is there; otherwise that is said.
    fn expect_subscription(&self, asker: Asker, name: &str, turn: &mut Turn<'_>) -> Option<String> {
        match self.subscriptions.get(name) {
            Some(found) if found.is_ready() => Some(name.to_owned()),
            _ => {
                let text = format!("Subscription {name} not found for topic {}", self.name);
                asker.end_task(Err(refusal(RefusalCode::SubscriptionNotFound, text)), turn);
                None
            }
        }
    }

    /// Everybody is told to go, producers after their last receipt: what they have none for they send again. The log is closed
    /// when nothing is on its way to it.
    fn unload(&mut self, asker: Asker, turn: &mut Turn<'_>) {
        self.unloading.push(asker);
        let text = "The topic is being unloaded; try again";
        self.refuse_newcomers(RefusalCode::ServiceNotReady, text, turn);
        self.dismiss_producers(turn);
        self.part_with_consumers(
            |consumer_id| SessionLetter::UnloadedConsumer { consumer_id },
            turn,
        );
        self.drain(turn);
    }

    /// The log is gone: what tasks look for in it is not found.
    pub(crate) fn give_up_quests(reason: &str, turn: &mut Turn<'_>) {
        for quest in std::mem::take(&mut turn.errands.quests).into_values() {
            let askers = match quest {
                Quest::Date(dating) => vec![dating.asker],
                Quest::Count(counting) => counting.askers,
                Quest::Entry(asker) | Quest::Trim(asker) | Quest::Properties(asker, _) => {
                    vec![asker]
                }
                Quest::Time(_)
                | Quest::LastId
                | Quest::Oldest(_)
                | Quest::Old(..)
                | Quest::Sequences => continue,
            };
            for asker in askers {
                asker.refuse(RefusalCode::ServiceNotReady, reason, turn);
            }
        }
    }

    /// The log is closed, in whichever way: who waited for that hears of it.
    pub(crate) fn unloaded(&mut self, turn: &mut Turn<'_>) {
        for asker in std::mem::take(&mut self.unloading) {
            asker.end_task(Ok(TaskResult::Done), turn);
        }
    }
}

impl Asker {
    /// Answers a task.
    pub(crate) fn end_task(self, result: Result<TaskResult, Refusal>, turn: &mut Turn<'_>) {
        let request_id = self.request_id;
        turn.tell(self.seat.0, SessionLetter::TaskDone { request_id, result });
    }
}

fn asks_about_all(task: &TopicTask) -> bool {
    matches!(
        task,
        TopicTask::Explain {
            subscription: None,
            ..
        }
    )
}

fn asker(session: SessionId, request_id: RequestId) -> Asker {
    Asker {
        seat: (session, NO_CONSUMER),
        request_id,
    }
}

fn properties_of(cursor: &Cursor) -> TaskResult {
    let pairs = cursor.string_properties().iter();
    TaskResult::Properties {
        properties: pairs
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
        is_replicated: is_replicated(cursor),
    }
}

/// Whether somebody wants the subscription to be replicated.
pub(crate) fn is_replicated(cursor: &Cursor) -> bool {
    cursor.properties().contains_key(REPLICATED)
}

fn unreadable(error: &LogError) -> Refusal {
    refusal(RefusalCode::PersistenceError, error.to_string())
}
