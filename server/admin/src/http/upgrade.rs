//! The WebSocket handshake. An upgraded connection leaves HTTP's limits and timeouts.

use super::caller::connection_of;
use super::connections::HttpConnection;
use super::error::{ApiError, ApiResult};
use super::origin;
use super::transport::Transport;
use crate::Api;
use axum::extract::FromRequestParts;
use axum::http::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use axum::http::request::Parts;
use axum::http::{Method, StatusCode};
use axum::response::{IntoResponse, Response};
use hulse_broker::handle::{check_descriptor, configure_socket};
use hulse_gateway::{Session, accept_key};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto::upgrade::downcast;
use std::net::SocketAddr;

/// A valid request for a WebSocket.
pub struct Upgrade {
    connection: OnUpgrade,
    peer: SocketAddr,
    accept_key: String,
}

impl FromRequestParts<Api> for Upgrade {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> ApiResult<Upgrade> {
        let (settings, headers) = (&api.broker.settings().websocket, &parts.headers);
        if !settings.is_enabled {
            return Err(ApiError::new(
                404,
                "the WebSocket API is off; set webSocketServiceEnabled=true",
            ));
        }
        origin::check_websocket(headers, &settings.allowed_origins)?;
        let has = |name, value: &str| {
            headers
                .get(name)
                .is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(value.as_bytes()))
        };
        let is_valid = parts.method == Method::GET
            && has(UPGRADE, "websocket")
            && has(SEC_WEBSOCKET_VERSION, "13");
        let (true, Some(key), Some(connection)) = (
            is_valid,
            headers.get(SEC_WEBSOCKET_KEY),
            parts.extensions.remove(),
        ) else {
            return Err(ApiError::new(
                400,
                "this path takes only a WebSocket handshake of version 13",
            ));
        };
        let http = connection_of(&parts.extensions)?;
        check_descriptor(http.descriptor()).map_err(|reason| ApiError::new(503, reason))?;
        Ok(Upgrade {
            connection,
            peer: http.peer(),
            accept_key: accept_key(key.as_bytes()),
        })
    }
}

impl Upgrade {
    /// Hands the connection to `session` once the response is sent.
    pub fn accept(self, session: Session) -> Response {
        tokio::spawn(async move {
            let parts =
                downcast::<TokioIo<HttpConnection<Transport>>>(self.connection.await.ok()?).ok();
            // A client must not send before it has the response.
            let connection = parts.filter(|it| it.read_buf.is_empty())?.io.into_inner();
            if let Transport::Open(stream) = connection.into_socket() {
                configure_socket(stream.tcp(), self.peer);
                session.serve(Box::new(stream)).await;
            }
            Some(())
        });
        let headers = [
            (CONNECTION, "Upgrade"),
            (UPGRADE, "websocket"),
            (SEC_WEBSOCKET_ACCEPT, &self.accept_key),
        ];
        (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
    }
}
