//! TC_CLIENT_CONNECT_REQUEST, NEW_TXN, ADD_PARTITION_TO_TXN, ADD_SUBSCRIPTION_TO_TXN and END_TXN.
//! Each has its own response, which also carries errors.
//!
//! While transactions are off, clients can still abort those that are left. Expectation: a library sends
//! END_TXN only after its coordinator has accepted it, so one with unfinished transactions does that.

use super::parse_topic;
use crate::authorization::{Action, Principal, Resource};
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use crate::{CloseReason, error_responses};
use hulse_events::transaction_reports::{TxnQuery, TxnReport};
use hulse_events::transactions::{
    Actor, COORDINATOR_TOPIC, Participant, TxnId, TxnReply, TxnRequest, TxnUse, coordinator_topic,
};
use hulse_events::{AdminOp, AdminResult, BrokerError, ErrorCode, TopicCommand};
use hulse_model::{Domain, RequestId, TopicName};
use hulse_pulsar_wire::proto::base_command::{Cmd, Type};
use hulse_pulsar_wire::proto::{self, TxnAction};

/// What the response to a request to a coordinator needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct PendingTransaction {
    command: Type,
    request_id: RequestId,
    id: TxnId,
}

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: Cmd) {
    if let Err(error) = session.authorize(Action::Transact, Resource::Broker) {
        return session.reject(ctx, error_responses::for_command(&command, error));
    }
    let (request_id, coordinator, sequence) = match &command {
        Cmd::TcClientConnectRequest(c) => (c.request_id(), c.tc_id(), 0),
        Cmd::NewTxn(c) => (c.request_id(), c.tc_id(), 0),
        Cmd::AddPartitionToTxn(c) => (c.request_id(), c.txnid_most_bits(), c.txnid_least_bits()),
        Cmd::AddSubscriptionToTxn(c) => (c.request_id(), c.txnid_most_bits(), c.txnid_least_bits()),
        Cmd::EndTxn(c) => (c.request_id(), c.txnid_most_bits(), c.txnid_least_bits()),
        other => unreachable!("{other:?} is not for a coordinator"),
    };
    let id = TxnId {
        coordinator,
        sequence,
    };
    let pending = PendingTransaction {
        command: command.command_type(),
        request_id,
        id,
    };
    let parsed = parse(session, id, &command);
    if !session.settings.transactions_enabled {
        return handle_while_off(session, ctx, pending, parsed);
    }
    match parsed {
        Ok((topic, request)) => {
            if request == (TxnRequest::Connect { watch: true }) {
                session.coordinators.insert(topic.clone());
            }
            forward(session, ctx, pending, &topic, AdminOp::Transaction(request));
        }
        Err(error) => respond(session, ctx, pending, Err(error)),
    }
}

fn handle_while_off(
    session: &mut Session,
    ctx: &mut Context<'_>,
    pending: PendingTransaction,
    parsed: Result<(TopicName, TxnRequest), BrokerError>,
) {
    match parsed {
        Ok((topic, TxnRequest::Connect { .. })) => {
            let unfinished = AdminOp::QueryTransactions(TxnQuery::OlderThan(0));
            forward(session, ctx, pending, &topic, unfinished);
        }
        Ok((topic, abort @ TxnRequest::End { commit: false, .. })) => {
            forward(session, ctx, pending, &topic, AdminOp::Transaction(abort));
        }
        // Expectation: once a coordinator has accepted the Java client, that ignores ERROR.
        Ok((topic, _)) if session.coordinators.contains(&topic) => {
            respond(session, ctx, pending, Err(not_enabled()));
        }
        _ => session.send_error(ctx, pending.request_id, not_enabled()),
    }
}

fn forward(
    session: &mut Session,
    ctx: &mut Context<'_>,
    pending: PendingTransaction,
    coordinator: &TopicName,
    op: AdminOp,
) {
    let request_id = session.add_pending(PendingRequest::Transaction(pending));
    let op = Box::new(op);
    session.send_to_topic(ctx, coordinator, TopicCommand::Admin { request_id, op });
}

fn parse(
    session: &Session,
    id: TxnId,
    command: &Cmd,
) -> Result<(TopicName, TxnRequest), BrokerError> {
    let topic = coordinator_topic(id.coordinator).ok_or_else(|| {
        not_allowed(format!(
            "There is no transaction coordinator {}",
            id.coordinator
        ))
    })?;
    session.authorize(Action::Lookup, Resource::Topic(&topic))?;
    let add = |given: Vec<(&str, Option<&str>)>| {
        let participants = given
            .iter()
            .map(|(topic, name)| participant(session, topic, *name));
        let short_names = given
            .iter()
            .map(|(topic, _)| *topic)
            .filter(|it| !it.contains("://"));
        Ok::<_, BrokerError>(TxnRequest::Add {
            id,
            actor: actor(session),
            participants: participants.collect::<Result<_, BrokerError>>()?,
            short_names: short_names.map(str::to_owned).collect(),
        })
    };
    let request = match command {
        Cmd::TcClientConnectRequest(c) if !c.scalable() => TxnRequest::Connect {
            watch: !session.peer.follows_coordinators(),
        },
        Cmd::NewTxn(c) if !c.scalable() => TxnRequest::Begin {
            owner: role(session).cloned(),
            timeout_ms: super::non_negative(c.txn_ttl_millis()).unwrap_or(0),
        },
        Cmd::AddPartitionToTxn(c) if !c.scalable() => {
            add(c.partitions.iter().map(|it| (&**it, None)).collect())?
        }
        Cmd::AddSubscriptionToTxn(c) if !c.scalable() => add(c
            .subscription
            .iter()
            .map(|it| (it.topic(), Some(it.subscription())))
            .collect())?,
        Cmd::EndTxn(c) if !c.scalable() => {
            let action = c
                .txn_action
                .and_then(|action| TxnAction::try_from(action).ok());
            let action = action.ok_or_else(|| not_allowed("END_TXN must commit or abort"))?;
            TxnRequest::End {
                id,
                actor: actor(session),
                commit: action == TxnAction::Commit,
            }
        }
        _ => {
            return Err(not_allowed(
                "Transactions on scalable topics are not supported",
            ));
        }
    };
    Ok((topic, request))
}

fn participant(
    session: &Session,
    topic: &str,
    subscription: Option<&str>,
) -> Result<Participant, BrokerError> {
    let topic = parse_topic(topic)?;
    match subscription {
        Some(name) => session.authorize(Action::Subscribe, Resource::Subscription(&topic, name))?,
        None => session.authorize(Action::OpenProducer, Resource::Topic(&topic))?,
    }
    check_topic(&topic)?;
    Ok((topic, subscription.map(str::to_owned)))
}

/// The transaction of a SEND or an ACK on this topic.
pub(super) fn use_on(
    session: &Session,
    topic: &TopicName,
    id: TxnId,
    is_untagged: bool,
) -> Result<TxnUse, BrokerError> {
    if !session.settings.transactions_enabled {
        return Err(not_enabled());
    }
    check_topic(topic)?;
    Ok(TxnUse {
        id,
        actor: actor(session),
        is_untagged,
    })
}

fn not_enabled() -> BrokerError {
    not_allowed("Transactions are not enabled.")
}

fn check_topic(topic: &TopicName) -> Result<(), BrokerError> {
    match topic.domain() == Domain::NonPersistent || topic.base() == COORDINATOR_TOPIC {
        true => Err(not_allowed(format!(
            "{topic} does not support transactions"
        ))),
        false => Ok(()),
    }
}

fn role(session: &Session) -> Option<&String> {
    match &session.peer.principal {
        Principal::Anonymous => None,
        Principal::Role(role) | Principal::Proxied { original: role, .. } => Some(role),
    }
}

fn actor(session: &Session) -> Actor {
    let role = role(session).filter(|_| {
        session
            .authorize(Action::UseAnyTransaction, Resource::Broker)
            .is_err()
    });
    role.cloned().map_or(Actor::Unrestricted, Actor::Role)
}

pub(crate) fn on_done(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    result: Result<AdminResult, BrokerError>,
) {
    if let Some(PendingRequest::Transaction(pending)) = session.take_pending(op_id) {
        respond(session, ctx, pending, result);
    }
}

pub(crate) fn respond(
    session: &mut Session,
    ctx: &mut Context<'_>,
    pending: PendingTransaction,
    result: Result<AdminResult, BrokerError>,
) {
    let PendingTransaction {
        command,
        request_id,
        mut id,
    } = pending;
    if command == Type::TcClientConnectRequest && !session.settings.transactions_enabled {
        match &result {
            Ok(AdminResult::TxnReport(TxnReport::Unfinished(left))) if !left.is_empty() => {
                session
                    .coordinators
                    .extend(coordinator_topic(id.coordinator));
            }
            _ => return session.send_error(ctx, request_id, not_enabled()),
        }
    }
    if let Ok(AdminResult::Transaction(TxnReply::Begun(begun))) = result {
        id = begun;
    }
    let failure = result.err().map(|error| BrokerError {
        code: match error.code {
            // The outcome is unknown, and this is the error after which clients send it again.
            ErrorCode::ServiceNotReady | ErrorCode::PersistenceError => {
                ErrorCode::TransactionCoordinatorNotFound
            }
            ErrorCode::TopicNotFound
                if !matches!(command, Type::TcClientConnectRequest | Type::NewTxn) =>
            {
                ErrorCode::TransactionNotFound
            }
            code => code,
        },
        ..error
    });
    let is_elsewhere = failure
        .as_ref()
        .is_some_and(|error| error.code == ErrorCode::TransactionCoordinatorNotFound);
    if is_elsewhere
        && command != Type::TcClientConnectRequest
        && !session.peer.follows_coordinators()
    {
        return on_coordinator_closed(session, ctx);
    }
    // Expectation: the Java client finds the request by the id's coordinator, also for an error.
    macro_rules! response {
        ($variant:ident, $message:ident) => {
            Cmd::$variant(proto::$message {
                request_id: Some(request_id),
                txnid_most_bits: Some(id.coordinator),
                txnid_least_bits: Some(id.sequence),
                error: failure.as_ref().map(|error| error.code as i32),
                message: failure.map(|error| error.message),
            })
        };
    }
    let response = match command {
        Type::NewTxn => response!(NewTxnResponse, CommandNewTxnResponse),
        Type::AddPartitionToTxn => {
            response!(AddPartitionToTxnResponse, CommandAddPartitionToTxnResponse)
        }
        Type::AddSubscriptionToTxn => response!(
            AddSubscriptionToTxnResponse,
            CommandAddSubscriptionToTxnResponse
        ),
        Type::EndTxn => response!(EndTxnResponse, CommandEndTxnResponse),
        _ => match failure {
            // Expectation: the Go client ignores an error in the response.
            Some(error) => return session.send_error(ctx, request_id, error),
            None => Cmd::TcClientConnectResponse(proto::CommandTcClientConnectResponse {
                request_id: Some(request_id),
                ..Default::default()
            }),
        },
    };
    session.send(ctx, response);
}

pub(crate) fn on_coordinator_closed(session: &mut Session, ctx: &mut Context<'_>) {
    session.close(
        ctx,
        CloseReason::CloseUnsupported("a transaction coordinator"),
    );
}

fn not_allowed(text: impl Into<String>) -> BrokerError {
    BrokerError::new(ErrorCode::NotAllowedError, text)
}
