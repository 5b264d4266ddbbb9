//! gRPC calls to one etcd server, with the token of a user.

use super::proto::{AuthenticateRequest, AuthenticateResponse};
use crate::Credentials;
use crate::connection::{Failure, Server};
use futures_util::{Stream, stream};
use hulse_metadata_store::MetadataError;
use prost::Message;
use std::error::Error;
use tokio::sync::Mutex;
use tonic::client::Grpc;
use tonic::metadata::{AsciiMetadataValue, MetadataValue};
use tonic::transport::Endpoint;
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// The largest response. A watch response holds the values of up to 1000 revisions; a larger one
/// causes a reconnect, after which caches reload.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

/// The reason in the error of a write that etcd refuses because of its quota. The write that
/// crosses the quota may have been applied.
pub const FULL: &str = "the metadata store is full: etcd has reached --quota-backend-bytes. Run \
    'etcdctl compact REVISION', 'etcdctl defrag --cluster' and 'etcdctl alarm disarm'";

const NO_USER: &str = "user name is empty";

/// What etcd says, before it applies a request, if a new token would help.
const TOKEN_ERRORS: [&str; 3] = [
    "invalid auth token",
    "revision of auth store is old",
    NO_USER,
];

pub(super) type Token = Option<AsciiMetadataValue>;

pub(super) struct Channel {
    grpc: Grpc<tonic::transport::Channel>,
    credentials: Option<Credentials>,
    /// Locked while it is renewed, so that concurrent calls share one renewal.
    token: Mutex<Token>,
}

impl Channel {
    pub async fn connect(server: Server<'_>) -> Result<Channel, Failure> {
        let connect = async {
            // With `https`, tonic would start TLS itself.
            let endpoint = Endpoint::from_shared(format!("http://{}", server.target.address()))?;
            match server.tls.and_then(|tls| tls.etcd(&server.target.name)) {
                Some(connector) => endpoint.connect_with_connector(connector).await,
                None => endpoint.connect().await,
            }
        };
        let channel = connect.await.map_err(|error| {
            let causes = std::iter::successors(Some::<&dyn Error>(&error), |&error| error.source());
            Failure::Unavailable(causes.last().unwrap_or(&error).to_string())
        })?;
        let mut channel = Channel {
            grpc: Grpc::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES),
            credentials: server.credentials.cloned(),
            token: Mutex::default(),
        };
        let token = channel.authenticate().await;
        *channel.token.get_mut() = token.map_err(|status| failure("/", &status))?;
        Ok(channel)
    }

    /// Sends one message and returns the response. `path` is named in errors.
    pub async fn call<Response: Message + Default + 'static>(
        &self,
        method: &str,
        path: &str,
        request: impl Message + Clone + 'static,
    ) -> Result<Response, Failure> {
        let call = async |token| self.unary(method, request.clone(), token).await;
        self.with_token(path, call).await
    }

    /// Runs a call, and once more with a new token if the server no longer accepts the last one.
    pub async fn with_token<T>(
        &self,
        path: &str,
        call: impl AsyncFn(Token) -> Result<T, Status>,
    ) -> Result<T, Failure> {
        let attempts = async {
            let used = self.token.lock().await.clone();
            match call(used.clone()).await {
                Err(status) if self.credentials.is_some() && needs_token(&status) => {}
                result => return result,
            }
            let mut token = self.token.lock().await;
            if *token == used {
                *token = self.authenticate().await?;
            }
            let renewed = token.clone();
            drop(token);
            call(renewed).await
        };
        attempts.await.map_err(|status| failure(path, &status))
    }

    async fn authenticate(&self) -> Result<Token, Status> {
        let Some(Credentials { user, password }) = self.credentials.clone() else {
            return Ok(None);
        };
        let request = AuthenticateRequest {
            name: user,
            password,
        };
        match self.unary("Auth/Authenticate", request, None).await {
            Ok(AuthenticateResponse { token }) => {
                let invalid = |_| Status::internal("the server sent an unusable token");
                let mut token: AsciiMetadataValue = token.parse().map_err(invalid)?;
                token.set_sensitive(true);
                Ok(Some(token))
            }
            // Clients get their passwords before authentication is turned on.
            Err(status) if status.message().contains("authentication is not enabled") => Ok(None),
            Err(status) => Err(status),
        }
    }

    async fn unary<Response: Message + Default + 'static>(
        &self,
        method: &str,
        request: impl Message + 'static,
        token: Token,
    ) -> Result<Response, Status> {
        let mut responses = self.stream(method, stream::iter([request]), token).await?;
        let response = next(&mut responses).await?;
        // Reading the trailers ends the call without a stream reset.
        let _ = responses.message().await;
        Ok(response)
    }

    pub async fn stream<Response: Message + Default + 'static>(
        &self,
        method: &str,
        requests: impl Stream<Item: Message + 'static> + Send + 'static,
        token: Token,
    ) -> Result<Streaming<Response>, Status> {
        let mut request = Request::new(requests);
        // A member without a leader then fails calls and ends watches instead of stalling them.
        let required = MetadataValue::from_static("true");
        request.metadata_mut().insert("hasleader", required);
        if let Some(token) = token {
            request.metadata_mut().insert("token", token);
        }
        let unavailable = |error: &dyn Error| Status::unavailable(error.to_string());
        let method = format!("/etcdserverpb.{method}").parse();
        let method = method.map_err(|error| unavailable(&error))?;
        let mut grpc = self.grpc.clone();
        grpc.ready().await.map_err(|error| unavailable(&error))?;
        let response = grpc.streaming(request, method, ProstCodec::default()).await;
        Ok(response?.into_inner())
    }
}

pub(super) async fn next<T>(responses: &mut Streaming<T>) -> Result<T, Status> {
    let response = responses.message().await?;
    response.ok_or_else(|| Status::unavailable("the server ended the call"))
}

fn needs_token(status: &Status) -> bool {
    let message = status.message();
    // etcd 3.4 cancels a watch with an invalid token as if a permission were missing.
    let is_denied_watch = status.code() == Code::Aborted && message.contains("permission denied");
    is_denied_watch || TOKEN_ERRORS.iter().any(|text| message.contains(text))
}

pub(super) fn failure(path: &str, status: &Status) -> Failure {
    let rejected = |reason: &str| MetadataError::Io(path.to_owned(), reason.to_owned()).into();
    match (status.code(), status.message()) {
        // Only a lease can be "not found".
        (Code::NotFound, _) => Failure::Expired,
        (_, message) if message.contains("database space exceeded") => rejected(FULL),
        (_, message) if message.contains(NO_USER) => rejected(
            "etcd requires a user and password; set them in the file that \
             metadataStoreConfigPath names (hulse.metadataStoreConfigPath for a bookie)",
        ),
        // A status with a source comes from the transport and is no answer of the server.
        (
            Code::InvalidArgument
            | Code::OutOfRange
            | Code::PermissionDenied
            | Code::ResourceExhausted
            | Code::Unauthenticated
            | Code::Unimplemented,
            message,
        ) if status.source().is_none() => rejected(message),
        (_, message) => Failure::Unavailable(message.to_owned()),
    }
}
