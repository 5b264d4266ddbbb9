//! The handshakes for a WebSocket and for Pulsar's binary protocol. An upgraded connection leaves HTTP's limits and timeouts.

use super::caller::connection_of;
use super::connections::HttpConnection;
use super::error::{ApiError, ApiResult};
use super::origin;
use super::redirect::OverTls;
use super::transport::Transport;
use crate::Api;
use crate::facade::BrokerFacade;
use axum::extract::FromRequestParts;
use axum::http::header::{
    CONNECTION, SEC_WEBSOCKET_ACCEPT, SEC_WEBSOCKET_KEY, SEC_WEBSOCKET_VERSION, UPGRADE,
};
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use hulse_broker::handle::{check_descriptor, configure_socket};
use hulse_gateway::{Session, accept_key};
use hulse_util::tls::Stream;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use std::net::SocketAddr;

/// A request to leave HTTP for another protocol.
struct Upgrade {
    connection: OnUpgrade,
    peer: SocketAddr,
    protocol: &'static str,
}

impl Upgrade {
    /// `None` unless the request asks for this protocol.
    fn take(parts: &mut Parts, protocol: &'static str) -> ApiResult<Option<Upgrade>> {
        let is_asked = parts.method == Method::GET && has(&parts.headers, UPGRADE, protocol);
        let Some(connection) = parts.extensions.remove().filter(|_| is_asked) else {
            return Ok(None);
        };
        let http = connection_of(&parts.extensions)?;
        check_descriptor(http.descriptor()).map_err(|reason| ApiError::new(503, reason))?;
        let peer = http.peer();
        Ok(Some(Upgrade {
            connection,
            peer,
            protocol,
        }))
    }

    /// Hands the connection to `serve` once the response is sent.
    fn accept<F: Future<Output = ()> + Send>(
        self,
        serve: impl FnOnce(Stream, SocketAddr) -> F + Send + 'static,
    ) -> Response {
        tokio::spawn(async move {
            let upgraded = self.connection.await.ok()?;
            let parts = upgraded
                .downcast::<TokioIo<HttpConnection<Transport>>>()
                .ok();
            // A client must not send before it has the response.
            let connection = parts.filter(|it| it.read_buf.is_empty())?.io.into_inner();
            if let Transport::Open(stream) = connection.into_socket() {
                configure_socket(stream.tcp(), self.peer);
                serve(stream, self.peer).await;
            }
            Some(())
        });
        let headers = [(CONNECTION, "Upgrade"), (UPGRADE, self.protocol)];
        (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
    }
}

fn has(headers: &HeaderMap, name: HeaderName, value: &str) -> bool {
    (headers.get(name)).is_some_and(|it| it.as_bytes().eq_ignore_ascii_case(value.as_bytes()))
}

/// A valid request for a WebSocket.
pub struct WebSocketUpgrade {
    upgrade: Upgrade,
    accept_key: String,
}

impl FromRequestParts<Api> for WebSocketUpgrade {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> ApiResult<WebSocketUpgrade> {
        let (settings, headers) = (&api.broker.settings().websocket, &parts.headers);
        if !settings.is_enabled {
            return Err(ApiError::new(
                404,
                "the WebSocket API is off; set webSocketServiceEnabled=true",
            ));
        }
        origin::check_websocket(headers, &settings.allowed_origins)?;
        let key =
            (headers.get(SEC_WEBSOCKET_KEY)).filter(|_| has(headers, SEC_WEBSOCKET_VERSION, "13"));
        let key = key.map(|key| accept_key(key.as_bytes()));
        let (Some(accept_key), Some(upgrade)) = (key, Upgrade::take(parts, "websocket")?) else {
            return Err(ApiError::new(
                400,
                "this path takes only a WebSocket handshake of version 13",
            ));
        };
        Ok(WebSocketUpgrade {
            upgrade,
            accept_key,
        })
    }
}

impl WebSocketUpgrade {
    pub fn accept(self, session: Session) -> Response {
        let response = (self.upgrade).accept(|stream, _| session.serve(Box::new(stream)));
        ([(SEC_WEBSOCKET_ACCEPT, self.accept_key)], response).into_response()
    }
}

/// A request for Pulsar's binary protocol. No web page can make one.
pub struct PulsarUpgrade(Upgrade);

impl FromRequestParts<Api> for PulsarUpgrade {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, api: &Api) -> ApiResult<PulsarUpgrade> {
        // A broker whose only binary port has TLS must not serve that protocol without.
        let (plain, tls) = api.broker.service_urls("")?;
        let (url, scheme) = match OverTls::of(&parts.extensions).is_true() {
            true => (tls, "pulsar+ssl"),
            false => (plain, "pulsar"),
        };
        url.ok_or_else(|| ApiError::new(412, format!("this broker has no {scheme}:// URL")))?;
        let missing = || ApiError::new(400, "this path needs the header Upgrade: pulsar");
        Upgrade::take(parts, "pulsar")?
            .map(PulsarUpgrade)
            .ok_or_else(missing)
    }
}

impl PulsarUpgrade {
    pub fn accept(self, broker: BrokerFacade) -> Response {
        (self.0).accept(async move |stream, peer| broker.serve_upgraded(peer, stream))
    }
}
