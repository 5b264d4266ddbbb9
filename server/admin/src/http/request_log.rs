//! Logs admin changes and refused requests, one line each, with control characters escaped.

use super::connections::ActiveRequests;
use super::error::{ApiError, shorten};
use crate::facade::{BrokerFacade, FORWARDED_PATH};
use axum::extract::{ConnectInfo, Request, State};
use axum::http::{StatusCode, Uri};
use axum::middleware::Next;
use axum::response::Response;
use hulse_auth::TOKEN_PARAMETER;
use hulse_broker::handle::LogLimiter;
use hulse_session::Principal;
use std::iter::once;
use std::sync::{Arc, Mutex, PoisonError};

/// What precedes a configuration key and its value.
const CONFIGURATION_PATH: &str = "/brokers/configuration/";

/// Changes and refusals are limited separately, so that a flood of refusals hides no change.
pub struct RequestLog {
    broker: BrokerFacade,
    changes: Mutex<LogLimiter>,
    refusals: Mutex<LogLimiter>,
}

impl RequestLog {
    pub fn new(broker: BrokerFacade) -> Arc<RequestLog> {
        Arc::new(RequestLog {
            broker,
            changes: Mutex::default(),
            refusals: Mutex::default(),
        })
    }

    fn write(&self, limiter: &Mutex<LogLimiter>, line: String, emit: fn(&str)) {
        let escape = |character: char| match character.is_control() {
            true => character.escape_default().to_string(),
            false => character.to_string(),
        };
        let line = shorten(line).chars().map(escape).collect();
        let mut limiter = limiter.lock().unwrap_or_else(PoisonError::into_inner);
        limiter.log(self.broker.now().instant, once(line), emit);
    }
}

/// Runs the request in its own task, so that a client disconnect can neither cancel an operation such
/// as a deletion halfway nor keep it out of the log.
pub async fn log_request(
    State(log): State<Arc<RequestLog>>,
    ConnectInfo(connection): ConnectInfo<ActiveRequests>,
    request: Request,
    next: Next,
) -> Result<Response, ApiError> {
    let task = tokio::spawn(async move {
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let response = next.run(request).await;
        let (status, peer) = (response.status(), connection.peer());
        let call = || match response.extensions().get::<Principal>() {
            None | Some(Principal::Anonymous) => format!("{method} {} from {peer}", loggable(&uri)),
            // First, so that it is kept when a long line is shortened.
            Some(principal) => format!("{principal}: {method} {} from {peer}", loggable(&uri)),
        };
        match response.extensions().get::<ApiError>() {
            // Tools routinely ask whether something exists.
            Some(_) if method.is_safe() && status == StatusCode::NOT_FOUND => {}
            Some(reason) => {
                // The reason may quote the path.
                let reason = match uri.path().contains(CONFIGURATION_PATH)
                    && !matches!(status.as_u16(), 401 | 403 | 412)
                {
                    true => "the reason is not logged",
                    false => reason.reason(),
                };
                let line = format!("refused {} with {}: {reason}", call(), status.as_u16());
                log.write(&log.refusals, line, |line| tracing::warn!("{line}"));
            }
            // The broker that forwarded it logs the change.
            None if uri.path() == FORWARDED_PATH => {}
            // REST produce.
            None if uri.path().starts_with("/topics/") => {}
            None if !method.is_safe() && status.is_success() => {
                let line = format!("admin change: {}", call());
                log.write(&log.changes, line, |line| tracing::info!("{line}"));
            }
            None => {}
        }
        response
    });
    let failed = |error| ApiError::new(500, format!("the request handler failed: {error}"));
    task.await.map_err(failed)
}

/// Leaves out tokens, and configuration values, which may be secrets.
fn loggable(uri: &Uri) -> String {
    match uri.path().split_once(CONFIGURATION_PATH) {
        Some((start, rest)) => {
            let key = rest.split('/').next().unwrap_or_default();
            format!("{start}{CONFIGURATION_PATH}{key}")
        }
        None => match uri
            .query()
            .and_then(|query| query.split_once(TOKEN_PARAMETER))
        {
            Some((start, _)) => format!("{}?{start}{TOKEN_PARAMETER}...", uri.path()),
            None => uri.to_string(),
        },
    }
}
