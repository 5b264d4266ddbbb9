//! LOOKUP. Response: LOOKUP_RESPONSE, which also carries errors. A standalone broker owns every
//! topic. In a cluster the answer comes from bundle ownership, without reading the topic's metadata.

use super::parse_topic;
use super::partitioned_metadata::to_lookup_error;
use crate::authorization::{Action, Resource};
use crate::error_responses;
use crate::interface::SessionEffect;
use crate::listeners::ServiceAddress;
use crate::pending::PendingRequest;
use crate::session::{Context, Session};
use hulse_events::{BrokerError, OwnerRequest, TopicCommand, TopicOwner};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::command_lookup_topic_response::LookupType;
use hulse_pulsar_wire::proto::{CommandLookupTopic, CommandLookupTopicResponse};
use std::sync::Arc;

pub(crate) fn handle(session: &mut Session, ctx: &mut Context<'_>, command: CommandLookupTopic) {
    let allowed = parse_topic(command.topic()).and_then(|topic| {
        session.authorize(Action::Lookup, Resource::Topic(&topic))?;
        let name = command.advertised_listener_name();
        let address = session.settings.listeners.address(name)?;
        Ok((topic, Arc::clone(address)))
    });
    let (topic, address) = match allowed {
        Ok(found) => found,
        Err(error) => {
            let response = error_responses::for_command(&Cmd::LookupTopic(command), error);
            return session.reject(ctx, response);
        }
    };
    session.lookup_address = Some(Arc::clone(&address));
    let request_id = session.add_pending(PendingRequest::Lookup {
        request_id: command.request_id(),
        address,
    });
    if session.settings.is_clustered {
        let listeners = &session.settings.listeners;
        let listener = listeners.selected(command.advertised_listener_name());
        return ctx.effects.push(SessionEffect::FindOwner(OwnerRequest {
            request_id,
            topic,
            authoritative: command.authoritative(),
            listener: listener.map(str::to_owned),
        }));
    }
    session.send_to_topic(
        ctx,
        &topic,
        TopicCommand::FindTopic {
            request_id,
            may_create: true,
        },
    );
}

pub(crate) fn on_owner_found(
    session: &mut Session,
    ctx: &mut Context<'_>,
    op_id: u64,
    result: Result<Option<Box<TopicOwner>>, BrokerError>,
) {
    let Some(PendingRequest::Lookup {
        request_id,
        address,
    }) = session.take_pending(op_id)
    else {
        return;
    };
    let owner = match result {
        Ok(Some(owner)) => *owner,
        local => return respond(session, ctx, request_id, local.map(|_| address)),
    };
    let kind = match owner.is_redirect {
        true => LookupType::Redirect,
        false => LookupType::Connect,
    };
    let response = CommandLookupTopicResponse {
        request_id: Some(request_id),
        response: Some(kind as i32),
        authoritative: Some(owner.authoritative),
        broker_service_url: owner.url,
        broker_service_url_tls: owner.url_tls,
        proxy_through_service_url: Some(false),
        ..Default::default()
    };
    session.send(ctx, Cmd::LookupTopicResponse(response));
}

/// Responds with this broker's address or an error.
pub(crate) fn respond(
    session: &mut Session,
    ctx: &mut Context<'_>,
    request_id: u64,
    result: Result<Arc<ServiceAddress>, BrokerError>,
) {
    let mut response = CommandLookupTopicResponse {
        request_id: Some(request_id),
        ..Default::default()
    };
    match result {
        Ok(address) => {
            response.response = Some(LookupType::Connect as i32);
            response.authoritative = Some(true);
            response.broker_service_url = address.url.clone();
            response.broker_service_url_tls = address.url_tls.clone();
            // In a cluster, the address that the client first connected to may be another broker's.
            // A client that is to use another listener must connect to it.
            let is_main = address == session.settings.listeners.main;
            let is_proxied = is_main && address.is_proxied() && !session.settings.is_clustered;
            response.proxy_through_service_url = Some(is_proxied);
        }
        Err(error) => {
            let error = to_lookup_error(error);
            response.response = Some(LookupType::Failed as i32);
            response.error = Some(error.code as i32);
            response.message = Some(error.message);
        }
    }
    session.send(ctx, Cmd::LookupTopicResponse(response));
}
