//! Routes topic events to the module of the command they belong to.

use crate::commands::transactions;
use crate::commands::{
    ack, close_consumer, close_producer, consumer_stats, get_last_message_id, lookup, message,
    partitioned_metadata, ping, producer, scalable_topics, schema, seek, send, subscribe,
    topic_migrated, topics_of_namespace, unsubscribe, watch_topic_list,
};
use crate::interface::SessionEffect;
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use hulse_events::{BrokerError, SessionEvent};

pub(crate) fn dispatch(session: &mut Session, ctx: &mut Context<'_>, event: SessionEvent) {
    match event {
        SessionEvent::TopicFound {
            request_id,
            partitions,
            incarnation,
        } => {
            scalable_topics::on_incarnation(session, request_id, incarnation);
            on_topic_found(session, ctx, request_id, Ok(partitions))
        }
        SessionEvent::TopicNeedsCreation {
            request_id,
            partitions,
        } => on_topic_needs_creation(session, ctx, request_id, partitions),
        SessionEvent::OwnerFound { request_id, result } => {
            lookup::on_owner_found(session, ctx, request_id, result)
        }
        SessionEvent::Ranked {
            consumer_id,
            rank,
            members,
        } => scalable_topics::on_ranked(session, ctx, consumer_id, (rank, members)),
        SessionEvent::NotRanked { consumer_id, error } => {
            scalable_topics::on_refused(session, ctx, consumer_id, error)
        }
        SessionEvent::TopicRejected { request_id, error } => {
            on_topic_found(session, ctx, request_id, Err(error))
        }
        SessionEvent::Prepared {
            request_id,
            is_unused,
            schema_updates_disabled,
            schema_validation_enforced,
            schema_strategy,
            at,
        } => schema::on_prepared(
            session,
            ctx,
            (request_id, at),
            is_unused,
            !schema_updates_disabled,
            schema_validation_enforced,
            schema_strategy,
        ),
        SessionEvent::SchemaCheckRequired(add) => schema::on_check_required(session, ctx, add),
        SessionEvent::Schema { request_id, result } => {
            schema::on_registry_response(session, ctx, request_id, result)
        }
        SessionEvent::ProducerReady {
            request_id,
            name,
            last_sequence_id,
            topic_epoch,
            ready,
            ..
        } => {
            let added = producer::ProducerAdded {
                name,
                last_sequence_id,
                topic_epoch,
                ready,
            };
            producer::on_added(session, ctx, request_id, added);
        }
        SessionEvent::ProducerRejected {
            request_id, error, ..
        } => {
            producer::on_rejected(session, ctx, request_id, error);
        }
        SessionEvent::Stored {
            producer_id,
            sequence_id,
            highest_sequence_id,
            position,
        } => send::on_stored(
            session,
            ctx,
            producer_id,
            sequence_id,
            highest_sequence_id,
            position,
        ),
        SessionEvent::NotStored {
            producer_id,
            sequence_id,
            highest_sequence_id,
            error,
        } => {
            let last = highest_sequence_id.map_or(sequence_id, |highest| highest.max(sequence_id));
            send::on_not_stored(session, ctx, producer_id, last, error);
        }
        SessionEvent::Dropped { producer_id } => send::on_dropped(session, producer_id),
        SessionEvent::ProducerClosed { request_id, .. } => {
            close_producer::on_closed(session, ctx, request_id)
        }
        SessionEvent::CloseProducer { producer_id } => {
            close_producer::on_closed_by_topic(session, ctx, producer_id, None)
        }
        // Only replicators get this.
        SessionEvent::DeliverySources { .. } => {}
        SessionEvent::UnloadedProducer { producer_id } => {
            let assigned = session.assigned_address();
            close_producer::on_closed_by_topic(session, ctx, producer_id, assigned)
        }
        SessionEvent::Subscribed { request_id, .. } => {
            subscribe::on_added(session, ctx, request_id)
        }
        SessionEvent::SubscribeRejected {
            request_id, error, ..
        } => {
            subscribe::on_rejected(session, ctx, request_id, error);
        }
        SessionEvent::Deliver {
            consumer_id,
            deliveries,
        } => {
            message::deliver(session, ctx, consumer_id, deliveries);
        }
        SessionEvent::ActiveConsumerChanged {
            consumer_id,
            is_active,
        } => {
            message::active_consumer_changed(session, ctx, consumer_id, is_active);
        }
        SessionEvent::ReachedEndOfTopic { consumer_id } => {
            message::reached_end_of_topic(session, ctx, consumer_id);
        }
        SessionEvent::AckDone {
            request_id, error, ..
        } => ack::on_done(session, ctx, request_id, error),
        SessionEvent::ConsumerClosed { request_id, .. } => {
            close_consumer::on_closed(session, ctx, request_id)
        }
        SessionEvent::CloseConsumer { consumer_id } => {
            close_consumer::on_closed_by_topic(session, ctx, consumer_id, None)
        }
        SessionEvent::UnloadedConsumer { consumer_id } => {
            let is_supported = session.peer.supports_assigned_consumer_url();
            let assigned = session.assigned_address().filter(|_| is_supported);
            close_consumer::on_closed_by_topic(session, ctx, consumer_id, assigned)
        }
        SessionEvent::Unsubscribed { request_id, .. } => {
            unsubscribe::on_done(session, ctx, request_id)
        }
        SessionEvent::SeekDone { request_id, .. } => seek::on_done(session, ctx, request_id),
        SessionEvent::LastMessageId {
            request_id,
            position,
            batch_index,
            mark_delete,
            ..
        } => {
            let last_message = get_last_message_id::LastMessage {
                position,
                batch_index,
                mark_delete,
            };
            get_last_message_id::on_found(session, ctx, request_id, last_message);
        }
        SessionEvent::ConsumerStats(report) => consumer_stats::on_stats(session, ctx, *report),
        SessionEvent::RequestRejected { request_id, error } => {
            on_request_rejected(session, ctx, request_id, error)
        }
        SessionEvent::TopicsListed {
            request_id,
            is_filtered,
            result,
        } => topics_of_namespace::on_listed(session, ctx, request_id, is_filtered, result),
        SessionEvent::TopicsChanged {
            watcher_id,
            created,
            deleted,
            hash,
        } => {
            let update = watch_topic_list::Update {
                created,
                deleted,
                hash,
            };
            watch_topic_list::on_changed(session, ctx, watcher_id, update);
        }
        // Client sessions never send these requests.
        SessionEvent::TopicDeleted { .. } | SessionEvent::Schemas { .. } => {
            session.counters.events_dropped += 1
        }
        SessionEvent::AdminDone { request_id, result } => {
            transactions::on_done(session, ctx, request_id, result)
        }
        SessionEvent::CoordinatorClosed => transactions::on_coordinator_closed(session, ctx),
        SessionEvent::Migrated { client, to } => {
            topic_migrated::on_migrated(session, ctx, client, to)
        }
        SessionEvent::CheckLiveness { topic, token } => {
            ping::check_liveness(session, ctx, topic, token)
        }
    }
}

fn on_request_rejected(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    error: BrokerError,
) {
    match session.take_pending(op_id) {
        Some(
            PendingRequest::Unsubscribe { request_id, .. }
            | PendingRequest::LastMessageId { request_id, .. },
        ) => session.send_error(ctx, request_id, error),
        Some(PendingRequest::Seek { request_id, closed }) => {
            close_consumer::send_deferred(session, ctx, closed);
            session.send_error(ctx, request_id, error)
        }
        Some(PendingRequest::Transaction(pending)) => {
            transactions::respond(session, ctx, pending, Err(error))
        }
        Some(PendingRequest::ConsumerStats { request_id }) => {
            consumer_stats::on_rejected(session, ctx, request_id, error)
        }
        _ => {}
    }
}

/// PARTITIONED_METADATA creates the topic; LOOKUP only returns the broker's address.
fn on_topic_needs_creation(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    partitions: u32,
) {
    match session.pending.get(op_id) {
        Some(PendingRequest::Partitions { topic, .. } | PendingRequest::Segments { topic, .. }) => {
            let topic = topic.clone();
            ctx.effects.push(SessionEffect::CreatePartitionedTopic {
                request_id: op_id,
                topic,
                partitions,
            });
        }
        _ => on_topic_found(session, ctx, op_id, Ok(0)),
    }
}

fn on_topic_found(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    result: Result<u32, BrokerError>,
) {
    match session.take_pending(op_id) {
        Some(PendingRequest::Partitions { request_id, topic }) => {
            partitioned_metadata::respond(session, ctx, request_id, &topic, result);
        }
        Some(PendingRequest::Segments { id, .. }) => {
            scalable_topics::on_partitions(session, ctx, (id, op_id), result)
        }
        Some(PendingRequest::Lookup {
            request_id,
            address,
        }) => {
            // LOOKUP succeeds for a missing topic, because pattern watchers look up the pattern
            // itself.
            let result = match result {
                Err(error) if !error.is_missing_topic() => Err(error),
                _ => Ok(address),
            };
            lookup::respond(session, ctx, request_id, result);
        }
        _ => {}
    }
}
