//! Admin operations on a topic and its subscriptions.

mod cursors;
mod entries;
mod trim;

pub(crate) use cursors::AdminTimeSearch;

use crate::Topic;
use crate::admission_queue::{AdmissionRequest, WaitsFor};
use crate::context::{Caller, Context, PendingOp, broker_error};
use crate::dispatch::retries::check_properties;
use crate::time_search::TimeSearch;
use cursors::replace_properties;
use hulse_cursor::Cursor;
use hulse_events::{AdminOp, AdminResult, BrokerError, ErrorCode, LogError, SessionEvent};
use hulse_model::{ConsumerId, RequestId, SessionId};

/// The consumer id that admin operations use on code paths shared with consumers. It cannot
/// collide, because admin sessions have no consumers.
pub(crate) const NO_CONSUMER: ConsumerId = u64::MAX;

/// The cursor property with which Pulsar marks a replicated subscription.
pub(crate) const REPLICATED_PROPERTY: &str = "pulsar.replicated.subscription";

impl Topic {
    /// Runs an admin operation, opening the topic first if necessary.
    pub(crate) fn handle_admin_op(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        op: Box<AdminOp>,
        ctx: &mut Context<'_>,
    ) {
        let caller = caller(session, request_id);
        if let Some(error) = self
            .domain_disabled_error()
            .or_else(|| self.deletion_error())
        {
            return caller.respond(Err(error), ctx);
        }
        if !self.ensure_ready(ctx) {
            if self.has_waiting_producers() && is_topic_explain(&op) {
                // The caller may be asking precisely because the topic does not open.
                return self.explain(caller, None, None, ctx);
            }
            let request = AdmissionRequest::Admin {
                request_id,
                op,
                since: ctx.now.instant,
            };
            self.enqueue_admission(session, request, WaitsFor::Log, ctx);
            return self.open_if_needed(ctx);
        }
        self.run_admin_op(session, request_id, *op, ctx);
    }

    /// The topic must be open.
    pub(crate) fn run_admin_op(
        &mut self,
        session: SessionId,
        request_id: RequestId,
        op: AdminOp,
        ctx: &mut Context<'_>,
    ) {
        let caller = caller(session, request_id);
        let supports_non_persistent = matches!(
            op,
            AdminOp::Open
                | AdminOp::ComputeLag
                | AdminOp::Unload
                | AdminOp::CreateNonPersistent
                | AdminOp::Explain { .. }
        );
        if self.is_non_persistent() && !supports_non_persistent {
            let text = format!(
                "{} is a non-persistent topic and does not support this operation",
                self.name
            );
            return caller.respond(Err(broker_error(ErrorCode::NotAllowedError, text)), ctx);
        }
        match op {
            AdminOp::Open => caller.respond(Ok(AdminResult::Done), ctx),
            AdminOp::ComputeLag => self.start_recount(caller, ctx),
            AdminOp::CreateNonPersistent => {
                self.is_explicitly_created = self.is_non_persistent();
                caller.respond(Ok(AdminResult::Done), ctx);
            }
            AdminOp::Subscribe {
                subscription,
                start,
                properties,
                is_replicated,
            } => match self.checked_cursor(&subscription, &start, properties, is_replicated) {
                Ok(cursor) => self.admin_create_subscription(caller, &subscription, cursor, ctx),
                Err(text) => caller.reject(ErrorCode::NotAllowedError, text, ctx),
            },
            AdminOp::Read(selector) => self.admin_read_entry(caller, selector, ctx),
            AdminOp::FindTime { time_ms } => {
                let search = TimeSearch::new(time_ms, &self.entry_ranges);
                self.start_time_search(caller, search, None, ctx);
            }
            AdminOp::LastMessage => self.get_last_message_id(caller, ctx),
            AdminOp::Unload => self.unload(caller, ctx),
            AdminOp::Terminate => self.terminate(caller, ctx),
            AdminOp::Trim { ignore_retention } => self.admin_trim(caller, ignore_retention, ctx),
            AdminOp::Unsubscribe {
                subscription,
                force,
            } => {
                if let Some(name) = self.require_subscription(caller, &subscription, ctx) {
                    self.admin_delete_subscription(caller, &name, force, ctx);
                }
            }
            AdminOp::Seek {
                subscription,
                target,
            } => {
                if let Some(name) = self.require_subscription(caller, &subscription, ctx) {
                    self.start_seek(&name, Some(caller), target, ctx);
                }
            }
            AdminOp::Skip {
                subscription,
                entries,
            } => {
                if let Some(name) = self.require_subscription(caller, &subscription, ctx) {
                    self.update_subscription(caller, &name, ctx, |subscription, view| {
                        match subscription.nth_unacked(entries, view) {
                            Some(last) => subscription.ack_to(last, view),
                            None => Ok(()),
                        }
                    });
                }
            }
            AdminOp::Expire {
                subscription,
                until,
            } => {
                if let Some(name) = self.require_subscription(caller, &subscription, ctx) {
                    self.admin_expire(caller, &name, until, ctx);
                }
            }
            AdminOp::Explain {
                subscription,
                message,
            } => {
                let known = match &subscription {
                    // The subscription does not exist without consumers, which is itself the
                    // explanation.
                    _ if self.is_non_persistent() => true,
                    Some(name) => self.require_subscription(caller, name, ctx).is_some(),
                    None => true,
                };
                if known {
                    self.explain(caller, subscription.as_deref(), message, ctx);
                }
            }
            AdminOp::TopicProperties => self.get_properties(caller, ctx),
            AdminOp::ChangeTopicProperties { changes } => {
                self.change_properties(caller, changes, ctx);
            }
            AdminOp::Properties { subscription } => {
                if let Some(name) = self.require_subscription(caller, &subscription, ctx) {
                    let found = self.subscriptions.get(name.as_str());
                    let result = found.map(|found| properties_of(&found.cursor));
                    caller.respond(Ok(result.unwrap_or(AdminResult::NotDone)), ctx);
                }
            }
            AdminOp::SetProperties {
                subscription,
                properties,
            } => {
                if let Some(name) = self.require_subscription(caller, &subscription, ctx) {
                    if let Err(text) = check_properties(&self.name, &name, &properties) {
                        return caller.reject(ErrorCode::NotAllowedError, text, ctx);
                    }
                    self.update_subscription(caller, &name, ctx, |subscription, _| {
                        replace_properties(&mut subscription.cursor, properties);
                        subscription.reload_retry_policy();
                        // The caller has already validated the filter.
                        let _ = subscription.load_filter();
                        Ok(())
                    });
                    self.with_subscription(&name, ctx, |subscription, view, ctx| {
                        subscription.report_inactive_policy(view, ctx);
                    });
                }
            }
            AdminOp::SetReplicated {
                subscription,
                is_replicated,
            } => {
                if let Some(name) = self.require_subscription(caller, &subscription, ctx) {
                    self.update_subscription(caller, &name, ctx, |subscription, _| {
                        let value = is_replicated.then_some(1);
                        subscription.cursor.set_property(REPLICATED_PROPERTY, value);
                        Ok(())
                    });
                }
            }
        }
    }

    /// Returns the name if the subscription exists. Otherwise responds with an error.
    fn require_subscription(
        &self,
        caller: Caller,
        name: &str,
        ctx: &mut Context<'_>,
    ) -> Option<String> {
        match self.subscriptions.get(name) {
            Some(found) if found.is_ready() => Some(name.to_owned()),
            _ => {
                let text = format!("Subscription {name} not found for topic {}", self.name);
                caller.respond(
                    Err(broker_error(ErrorCode::SubscriptionNotFound, text)),
                    ctx,
                );
                None
            }
        }
    }

    /// Disconnects all clients and closes the log once it is drained. Producers are closed after
    /// their last receipt, because they resend unconfirmed messages.
    fn unload(&mut self, caller: Caller, ctx: &mut Context<'_>) {
        self.unloading.push(caller);
        let text = "The topic is being unloaded; try again";
        self.reject_pending_admissions(ErrorCode::ServiceNotReady, text, ctx);
        self.disconnect_producers_gracefully(ctx);
        self.disconnect_consumers_with(
            |consumer_id| SessionEvent::UnloadedConsumer { consumer_id },
            ctx,
        );
        self.drain(ctx);
    }

    /// Fails pending admin operations when the log is closed or lost.
    pub(crate) fn fail_pending_ops(reason: &str, ctx: &mut Context<'_>) {
        for op in std::mem::take(&mut ctx.shared.pending_ops).into_values() {
            let callers = match op {
                PendingOp::AdminTimeSearch(search) => vec![search.caller],
                PendingOp::Recount(recount) => recount.callers,
                PendingOp::AdminRead(caller)
                | PendingOp::Trim(caller)
                | PendingOp::Properties(caller, _) => {
                    vec![caller]
                }
                PendingOp::SeekSearch(_)
                | PendingOp::LastMessageId
                | PendingOp::BacklogAge(_)
                | PendingOp::AgeSearch(..)
                | PendingOp::DeduplicationReplay => continue,
            };
            for caller in callers {
                caller.reject(ErrorCode::ServiceNotReady, reason, ctx);
            }
        }
    }

    /// Responds to pending unload requests, however the log was closed.
    pub(crate) fn finish_unload(&mut self, ctx: &mut Context<'_>) {
        for caller in std::mem::take(&mut self.unloading) {
            caller.respond(Ok(AdminResult::Done), ctx);
        }
    }
}

impl Caller {
    /// Sends the result of an admin operation.
    pub(crate) fn respond(self, result: Result<AdminResult, BrokerError>, ctx: &mut Context<'_>) {
        let request_id = self.request_id;
        ctx.send_event(
            self.client_key.0,
            SessionEvent::AdminDone { request_id, result },
        );
    }
}

fn is_topic_explain(op: &AdminOp) -> bool {
    matches!(
        op,
        AdminOp::Explain {
            subscription: None,
            ..
        }
    )
}

fn caller(session: SessionId, request_id: RequestId) -> Caller {
    Caller {
        client_key: (session, NO_CONSUMER),
        request_id,
    }
}

fn properties_of(cursor: &Cursor) -> AdminResult {
    let pairs = cursor.string_properties().iter();
    AdminResult::Properties {
        properties: pairs
            .map(|(key, value)| (key.clone(), value.clone()))
            .collect(),
        is_replicated: is_replicated(cursor),
    }
}

/// Whether the subscription is marked as replicated.
pub(crate) fn is_replicated(cursor: &Cursor) -> bool {
    cursor.properties().contains_key(REPLICATED_PROPERTY)
}

fn persistence_error(error: &LogError) -> BrokerError {
    broker_error(ErrorCode::PersistenceError, error.to_string())
}
