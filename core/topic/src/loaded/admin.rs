//! Routes admin operations to the components.

use super::LoadedTopic;
use crate::admission_queue::{AdmissionRequest, WaitsFor, enqueue_admission};
use crate::context::{Caller, Context, broker_error};
use crate::dispatch::policy::check_properties;
use crate::ledgers::time_search::TimeSearch;
use crate::publish::failure::check_writes;
use crate::subscription::Subscriptions;
use hulse_events::{AdminOp, AdminResult, ErrorCode, InitialPosition, SeekTarget};
use hulse_model::Position;
use hulse_warnings::{Code, Warning};

impl LoadedTopic {
    /// The topic must be ready.
    pub(super) fn run_admin_op(&mut self, caller: Caller, op: AdminOp, ctx: &mut Context<'_>) {
        // The settings may have changed while the operation was queued.
        if let Some(error) = ctx.config.domain_disabled_error() {
            return caller.respond(Err(error), ctx);
        }
        let supports_non_persistent = matches!(
            op,
            AdminOp::Open | AdminOp::ComputeLag | AdminOp::Unload | AdminOp::Explain { .. }
        );
        if ctx.config.is_non_persistent() && !supports_non_persistent {
            let text = format!(
                "{} is a non-persistent topic and does not support this operation",
                ctx.config.name
            );
            return caller.respond(Err(broker_error(ErrorCode::NotAllowedError, text)), ctx);
        }
        // A non-persistent subscription does not exist without consumers, which `why` explains.
        if let Some(name) = existing_subscription(&op).filter(|_| !ctx.config.is_non_persistent())
            && !self.subscriptions.require_subscription(caller, name, ctx)
        {
            return;
        }
        // A subscription that is being created or deleted must not be reported as existing.
        if let AdminOp::Subscribe { subscription, .. } = &op
            && !self.subscriptions.accepts_consumers(subscription)
        {
            let waits_for = WaitsFor::Subscription(subscription.clone());
            let request = AdmissionRequest::Admin {
                request_id: caller.request_id,
                op: Box::new(op),
                since: ctx.now.instant,
            };
            enqueue_admission(caller.client_key.0, request, waits_for, ctx);
            return;
        }
        match op {
            AdminOp::Open => caller.respond(Ok(AdminResult::Done), ctx),
            AdminOp::ComputeLag => self.subscriptions.start_recount(&self.ledgers, caller, ctx),
            AdminOp::Subscribe {
                subscription,
                start,
                properties,
                is_replicated,
            } => {
                if let Err(text) = check_properties(&ctx.config.name, &subscription, &properties) {
                    return caller.reject(ErrorCode::NotAllowedError, text, ctx);
                }
                let latest = self.backlog(ctx.config).cursor_at(InitialPosition::Latest);
                match Subscriptions::admin_cursor(
                    &self.ledgers,
                    latest,
                    &start,
                    properties,
                    is_replicated,
                ) {
                    Ok(cursor) => {
                        let is_late = matches!(start, SeekTarget::Id(Position::LATEST, _))
                            && self.subscriptions.get(&subscription).is_none()
                            && self.starts_after_messages(&cursor);
                        self.subscriptions.admin_create_subscription(
                            caller,
                            &subscription,
                            cursor,
                            ctx,
                        );
                        self.announce_subscription(&subscription, ctx);
                        if is_late {
                            let warning = Warning::new(Code::LateSubscription);
                            self.report_missed_start(&subscription, warning, ctx);
                        }
                    }
                    Err(error) => caller.reject(ErrorCode::NotAllowedError, error.to_string(), ctx),
                }
            }
            AdminOp::Read(selector) => {
                self.subscriptions
                    .admin_read_entry(&self.ledgers, caller, selector, ctx)
            }
            AdminOp::AnalyzeBacklog { subscription, from } => {
                self.subscriptions
                    .start_analysis(&self.ledgers, caller, subscription, from, ctx)
            }
            AdminOp::FindTime { time_ms } => {
                let search = TimeSearch::new(time_ms, self.ledgers.entry_ranges());
                self.subscriptions
                    .start_time_search(&self.ledgers, caller, search, None, ctx);
            }
            AdminOp::LastMessage => self
                .last_message_lookup
                .get_or_insert_default()
                .get_last_message_id(&self.ledgers, &self.subscriptions, caller, ctx),
            AdminOp::Offload { before } => crate::offload::start(caller, before, ctx),
            AdminOp::Transaction(request) => self.handle_transaction_request(caller, request, ctx),
            AdminOp::QueryTransactions(query) => {
                let report = self
                    .inspector(ctx.config)
                    .report_transactions(&query, ctx.now.wall);
                caller.respond(Ok(AdminResult::TxnReport(report)), ctx);
            }
            AdminOp::Unload | AdminOp::UnloadUnused { .. } => self.unload(caller, ctx),
            AdminOp::DisconnectLinkProducers => {
                self.disconnect_link_producers(ctx);
                caller.respond(Ok(AdminResult::Done), ctx);
            }
            AdminOp::Terminate => self.termination.terminate(caller, ctx),
            AdminOp::Compact => self.admin_compact(caller, ctx),
            AdminOp::Trim { ignore_retention } => {
                self.backlog_manager(ctx.config)
                    .admin_trim(caller, ignore_retention, ctx)
            }
            AdminOp::Unsubscribe {
                subscription,
                force,
            } => self.admin_delete_subscription(caller, &subscription, force, ctx),
            AdminOp::Seek {
                subscription,
                target,
            } => self.start_seek(&subscription, Some(caller), target, ctx),
            AdminOp::Skip {
                subscription,
                entries,
            } => self
                .subscriptions
                .admin_skip(&self.ledgers, caller, &subscription, entries, ctx),
            AdminOp::Control {
                subscription,
                control,
            } => self
                .subscriptions
                .control(&self.ledgers, caller, &subscription, control, ctx),
            AdminOp::Redrive(request) => self.redrive_all(caller, request, ctx),
            AdminOp::DeadLetters(request, action) => {
                self.act_on_dead_letters(caller, request, action, ctx)
            }
            AdminOp::Expire {
                subscription,
                until,
            } => self
                .subscriptions
                .admin_expire(&self.ledgers, caller, &subscription, until, ctx),
            AdminOp::Explain {
                subscription,
                message,
            } => {
                let inspector = self.inspector(ctx.config);
                let result = inspector.explain(subscription.as_deref(), message, ctx);
                caller.respond(Ok(result), ctx);
            }
            AdminOp::CheckWrites => check_writes(Some(caller), ctx),
            AdminOp::TopicProperties => {
                self.properties
                    .get_properties(caller, self.publisher.epoch(), ctx)
            }
            AdminOp::ChangeTopicProperties { changes } => {
                self.properties.change_properties(caller, changes, ctx)
            }
            AdminOp::Properties { subscription } => {
                self.subscriptions
                    .get_subscription_properties(caller, &subscription, ctx)
            }
            AdminOp::SetProperties {
                subscription,
                properties,
            } => self.subscriptions.set_subscription_properties(
                &self.ledgers,
                caller,
                &subscription,
                properties,
                ctx,
            ),
            AdminOp::SetReplicated {
                subscription,
                is_replicated,
            } => {
                self.subscriptions.set_replicated(
                    &self.ledgers,
                    caller,
                    &subscription,
                    is_replicated,
                    ctx,
                );
                self.announce_subscription(&subscription, ctx);
            }
        }
    }
}

/// The subscription that must exist for an operation.
fn existing_subscription(op: &AdminOp) -> Option<&str> {
    match op {
        AdminOp::Unsubscribe { subscription, .. }
        | AdminOp::Seek { subscription, .. }
        | AdminOp::Skip { subscription, .. }
        | AdminOp::Control { subscription, .. }
        | AdminOp::Expire { subscription, .. }
        | AdminOp::AnalyzeBacklog { subscription, .. }
        | AdminOp::Properties { subscription }
        | AdminOp::SetProperties { subscription, .. }
        | AdminOp::SetReplicated { subscription, .. } => Some(subscription),
        AdminOp::Explain { subscription, .. } => subscription.as_deref(),
        AdminOp::QueryTransactions(query) => query.subscription(),
        _ => None,
    }
}
