//! Answers the LOOKUP commands of sessions.

use super::ClusterHandle;
use hulse_events::{BrokerError, ErrorCode, OwnerRequest, SessionEvent, TopicOwner};
use hulse_ownership::{Assign, BrokerAddress, ClusterError, Route, Target};
use hulse_session::listeners::no_such_listener;

/// The event that completes a session's request.
pub(crate) async fn answer_lookup(cluster: &ClusterHandle, request: OwnerRequest) -> SessionEvent {
    let assign = match request.authoritative {
        true => Assign::Authoritative,
        false => Assign::Yes,
    };
    let listener = request.listener.as_deref();
    let result = match cluster.lookup(Target::Topic(request.topic), assign).await {
        Ok(Route::Local) => Ok(None),
        Ok(Route::Owner(broker)) => remote(&broker, listener, false, true),
        Ok(Route::Redirect {
            broker,
            authoritative,
        }) => remote(&broker, listener, true, authoritative),
        Ok(Route::PeerCluster(cluster)) => remote(&cluster, None, true, false),
        Ok(Route::Unowned) => unreachable!("this lookup assigns the bundle"),
        Err(error) => {
            let code = match error {
                ClusterError::NotFound(_) => ErrorCode::TopicNotFound,
                ClusterError::TooManyRequests(_) => ErrorCode::TooManyRequests,
                _ => ErrorCode::MetadataError,
            };
            Err(BrokerError::new(code, error.to_string()))
        }
    };
    let request_id = request.request_id;
    SessionEvent::OwnerFound { request_id, result }
}

fn remote(
    broker: &BrokerAddress,
    listener: Option<&str>,
    is_redirect: bool,
    authoritative: bool,
) -> Result<Option<Box<TopicOwner>>, BrokerError> {
    let (url, url_tls) = match listener {
        None => (&broker.binary_url, &broker.binary_url_tls),
        Some(name) => match broker.listeners.get(name) {
            Some(urls) => (&urls.binary, &urls.binary_tls),
            None => return Err(no_such_listener(name)),
        },
    };
    if url.is_none() && url_tls.is_none() {
        let text = format!("{} has no broker service URL", broker.id);
        return Err(BrokerError::new(ErrorCode::MetadataError, text));
    }
    Ok(Some(Box::new(TopicOwner {
        url: url.clone(),
        url_tls: url_tls.clone(),
        is_redirect,
        authoritative,
    })))
}
