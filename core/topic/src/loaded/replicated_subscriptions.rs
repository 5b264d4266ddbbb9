//! The steps of replicated subscriptions: writing markers, and acting on those of other clusters.

use super::LoadedTopic;
use crate::context::Context;
use crate::publish::inbound::ReplicatedEntry;
use crate::subscription::admin::{is_replicated, mark_replicated};
use crate::subscription::admission::is_reserved;
use crate::subscription::state::Subscription;
use hulse_events::InitialPosition;
use hulse_model::Position;
use hulse_model::name::NAME_BYTES_MAX;
use hulse_replicated_subscriptions::{Marker, asks_for_snapshot};
use hulse_warnings::{Code, Warning};
use std::collections::BTreeSet;

impl LoadedTopic {
    /// Call when the log has opened.
    pub(super) fn restore_replicated_subscriptions(&self, ctx: &mut Context<'_>) {
        if self.replicated_subscriptions().next().is_some() {
            ctx.snapshots();
        }
    }

    /// Call when a consumer or an admin uses a subscription. If it is replicated, the other
    /// clusters are told of it.
    pub(super) fn announce_subscription(&self, name: &str, ctx: &mut Context<'_>) {
        let found = self.subscriptions.get(name);
        if let Some(found) = found.filter(|found| is_replicated(found.cursor())) {
            let now = ctx.now.instant;
            ctx.snapshots().announce(found.name(), now);
        }
    }

    /// Call when a message is stored, or the clusters may have changed.
    pub(super) fn want_snapshot(ctx: &mut Context<'_>) {
        if let Some(controller) = &mut ctx.shared.snapshots {
            let settings = &ctx.config.settings.replicated_subscriptions;
            controller.want_snapshot(ctx.now.instant, settings.snapshot_interval);
        }
    }

    /// Call when the quota refuses a producer. A replicated subscription without a consumer may fill it
    /// because an update was lost, and then no new message would start another snapshot.
    pub(super) fn ask_for_remote_positions(&self, ctx: &mut Context<'_>) {
        if self
            .replicated_subscriptions()
            .any(|found| found.consumers().is_empty())
        {
            let (config, now) = (ctx.config, ctx.now.instant);
            ctx.snapshots()
                .ask_remotes(now, &config.settings.replicated_subscriptions);
        }
    }

    /// Announces subscriptions and starts a snapshot, if the controller's deadline has passed.
    pub(super) fn take_snapshot_if_due(&mut self, ctx: &mut Context<'_>) {
        let (config, now) = (ctx.config, ctx.now.instant);
        let controller = ctx.shared.snapshots.as_ref();
        let due = controller.and_then(|controller| controller.next_deadline());
        if due.is_none_or(|due| now < due) {
            return;
        }
        let settings = &config.settings.replicated_subscriptions;
        // A snapshot without one of the clusters would not cover that cluster's messages.
        if self.subscriptions.unready_replicator(config).is_some() {
            return ctx
                .snapshots()
                .postpone(now.after(settings.snapshot_interval));
        }
        let remotes = self.subscriptions.replicators();
        let remotes: BTreeSet<String> = remotes.map(|(name, _)| name.to_owned()).collect();
        let is_unused = remotes.is_empty() || self.replicated_subscriptions().next().is_none();
        if is_unused || !settings.is_enabled || self.termination.termination_error().is_some() {
            return ctx.snapshots().suspend(now);
        }
        if !self.can_write_markers(ctx) {
            return ctx
                .snapshots()
                .postpone(now.after(settings.snapshot_interval));
        }
        let are_connected =
            (self.subscriptions.replicators()).all(|(_, is_connected)| is_connected);
        let has_consumers =
            (self.replicated_subscriptions()).any(|found| !found.consumers().is_empty());
        let op_id = ctx.next_op_id();
        let id = format!("{}-{op_id}", ctx.now.wall.0);
        let controller = ctx.snapshots();
        controller.review(remotes, |name| self.is_subscription_replicated(name));
        let silent = controller.expire(now, settings.snapshot_timeout, has_consumers);
        if let Some(request) = controller.start_if_due(id, are_connected, now, settings) {
            self.write_marker(request, None, ctx);
        }
        if !silent.is_empty() {
            let clusters = Vec::from_iter(silent).join(", ");
            let warning = Warning::new(Code::StaleSubscriptionPosition);
            ctx.raise(warning.detail(format!("no answer from {clusters}")));
        }
    }

    /// Writes the updates of subscriptions that were announced or have passed a snapshot.
    pub(super) fn write_subscription_updates(&mut self, ctx: &mut Context<'_>) {
        let controller = ctx.shared.snapshots.as_ref();
        if !controller.is_some_and(|it| it.has_updates()) || !self.can_write_markers(ctx) {
            return;
        }
        for (name, positions) in ctx.snapshots().take_updates() {
            if self.is_subscription_replicated(&name) {
                let subscription = name.to_string();
                let update = Marker::Update {
                    subscription,
                    positions,
                };
                self.write_marker(update, None, ctx);
            }
        }
    }

    /// Acts on a stored marker, if it is from a cluster that this topic is replicated to.
    pub(super) fn on_marker_stored(&mut self, entry: &[u8], at: Position, ctx: &mut Context<'_>) {
        let settings = &ctx.config.settings.replicated_subscriptions;
        let origin = ReplicatedEntry::parse(entry).and_then(|entry| entry.origin.cluster);
        let is_remote = |name: &&str| self.subscriptions.replicators().any(|(it, _)| it == *name);
        let Some(origin) = origin.filter(is_remote).filter(|_| settings.is_enabled) else {
            return;
        };
        let (local, now) = (&settings.cluster, ctx.now.instant);
        match Marker::decode(entry) {
            Some(Marker::Request { id, .. }) => {
                if asks_for_snapshot(&id)
                    && let Some(controller) = &mut ctx.shared.snapshots
                {
                    controller.schedule_snapshot(now, settings.snapshot_interval);
                }
                let (cluster, position) = (local.clone(), at);
                let response = Marker::Response {
                    id,
                    cluster,
                    position,
                };
                self.write_marker(response, Some(origin), ctx);
            }
            Some(Marker::Response {
                id,
                cluster,
                position,
            }) if cluster == origin => {
                match (ctx.snapshots()).on_response(&id, (cluster, position), at, local, now) {
                    Some(request @ Marker::Request { .. }) => self.write_marker(request, None, ctx),
                    Some(snapshot) => {
                        self.write_marker(snapshot, Some(local), ctx);
                        ctx.withdraw(Warning::new(Code::StaleSubscriptionPosition));
                    }
                    None => {}
                }
            }
            Some(Marker::Update {
                subscription,
                positions,
            }) => {
                // A later position belongs to an earlier topic or cluster of the same name.
                if let Some(up_to) = positions.get(local).filter(|up_to| **up_to < at) {
                    self.follow_remote_subscription(&subscription, *up_to, ctx);
                }
            }
            _ if ctx.snapshots().is_first_unusable() => ctx.report(format!(
                "{}: a marker of replicated subscriptions from cluster {origin} is empty or \
                 invalid, and was ignored. Its replicator's role needs the permission to consume \
                 with every subscription of the topic",
                ctx.config.name
            )),
            _ => {}
        }
    }

    /// Acknowledges entries up to `up_to`. A missing subscription is created at the first entry.
    fn follow_remote_subscription(&mut self, name: &str, up_to: Position, ctx: &mut Context<'_>) {
        if !self.is_open() || name.is_empty() || name.len() > NAME_BYTES_MAX || is_reserved(name) {
            return;
        }
        if self.subscriptions.get(name).is_none() {
            let cursor = self
                .backlog(ctx.config)
                .cursor_at(InitialPosition::Earliest);
            if !(self.subscriptions).create_subscription_at(name, mark_replicated(cursor), ctx) {
                return ctx.report(format!(
                    "{}: replicated subscription '{name}' cannot be created: the topic has its \
                     maximum number of subscriptions",
                    ctx.config.name
                ));
            }
            ctx.snapshots();
            self.backlog_manager(ctx.config).update_trim_position(ctx);
        }
        (self.subscriptions).ack_for_remote(&self.ledgers, name, up_to, ctx);
    }

    fn write_marker(&mut self, marker: Marker, recipient: Option<&str>, ctx: &mut Context<'_>) {
        if self.can_write_markers(ctx) {
            let entry = marker.encode(recipient, ctx.now.wall);
            self.publisher.append_marker(entry, ctx);
        }
    }

    fn can_write_markers(&self, ctx: &Context<'_>) -> bool {
        self.is_ready()
            && !self.publisher.is_fenced()
            && !ctx.config.disk_is_full
            && self.termination.termination_error().is_none()
    }

    fn replicated_subscriptions(&self) -> impl Iterator<Item = &Subscription> {
        (self.subscriptions.iter()).filter(|found| is_replicated(found.cursor()))
    }

    fn is_subscription_replicated(&self, name: &str) -> bool {
        (self.subscriptions.get(name)).is_some_and(|found| is_replicated(found.cursor()))
    }
}
