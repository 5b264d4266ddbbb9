//! The HTTP client for object stores and their credential services. Unlike `object_store`'s own, it
//! follows no redirect, limits stalls instead of a request's total time, and needs the system's
//! certificates only to verify a server.

use async_trait::async_trait;
use bytes::Bytes;
use futures_util::{StreamExt, TryStreamExt, stream};
use http_body::Frame;
use http_body_util::{BodyExt, StreamBody};
use hulse_util::tls::rustls::ClientConfig;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpRequestBody,
    HttpResponse, HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a request may go without progress.
const STALL_MAX: Duration = Duration::from_secs(60);

/// The unit of an upload's progress.
const PIECE_BYTES: usize = 64 * 1024;

/// Progress cannot be seen while the kernel's send buffer drains, so an upload gets the time that
/// this takes on a slow link.
const SEND_BUFFER_BYTES: usize = 4 * 1024 * 1024;
const DRAINED_BYTES_PER_SECOND: usize = 32 * 1024;

/// Creates the clients of one store.
#[derive(Clone, Debug)]
pub(crate) struct Connector(pub(crate) Arc<ClientConfig>);

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let builder = hulse_util::http::proxied_builder(&self.0).connect_timeout(CONNECT_TIMEOUT);
        // A proxy from the environment could read plain requests. It only tunnels TLS.
        let builder = match options
            .get_config_value(&ClientConfigKey::AllowHttp)
            .as_deref()
        {
            Some("true") => builder.no_proxy(),
            _ => builder.https_only(true),
        };
        let client = builder
            .build()
            .map_err(|error| object_store::Error::Generic {
                store: "HTTP",
                source: error.into(),
            })?;
        Ok(HttpClient::new(Service(client)))
    }
}

#[derive(Debug)]
struct Service(reqwest::Client);

#[async_trait]
impl HttpService for Service {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let buffered = request.body().content_length().min(SEND_BUFFER_BYTES);
        let limit = STALL_MAX + Duration::from_secs((buffered / DRAINED_BYTES_PER_SECOND) as u64);
        let progress = Arc::new(Notify::new());
        let request = request.map(|body| report_progress(body, Arc::clone(&progress)));
        let mut response = std::pin::pin!(self.0.execute(request.try_into().map_err(convert)?));
        loop {
            tokio::select! {
                biased;
                response = &mut response => return response.map(limit_stalls).map_err(convert),
                () = progress.notified() => {}
                () = sleep(limit) => return Err(stalled(limit)),
            }
        }
    }
}

/// `object_store` sets `Content-Length` only for the contents of objects. Other bodies are small,
/// and are passed whole so that their length is known.
fn report_progress(body: HttpRequestBody, progress: Arc<Notify>) -> reqwest::Body {
    if let Some(bytes) = body.as_bytes() {
        return bytes.clone().into();
    }
    let split = |mut rest: Bytes| {
        let pieces = 0..rest.len().div_ceil(PIECE_BYTES);
        stream::iter(
            pieces.map(move |_| Ok::<_, HttpError>(rest.split_to(rest.len().min(PIECE_BYTES)))),
        )
    };
    let pieces = body.into_data_stream().map_ok(split).try_flatten();
    reqwest::Body::wrap_stream(pieces.inspect(move |_| progress.notify_one()))
}

fn limit_stalls(mut response: reqwest::Response) -> HttpResponse {
    let (status, headers) = (response.status(), std::mem::take(response.headers_mut()));
    let frames = stream::try_unfold(response, |mut response| async move {
        let chunk = timeout(STALL_MAX, response.chunk()).await;
        let chunk = chunk.map_err(|_| stalled(STALL_MAX))?.map_err(convert)?;
        Ok(chunk.map(|chunk| (Frame::data(chunk), response)))
    });
    let mut limited = HttpResponse::new(HttpResponseBody::new(StreamBody::new(frames)));
    (*limited.status_mut(), *limited.headers_mut()) = (status, headers);
    limited
}

fn stalled(limit: Duration) -> HttpError {
    let text = format!("no progress for {} s", limit.as_secs());
    HttpError::new_boxed(HttpErrorKind::Timeout, text.into())
}

/// The kind decides whether `object_store` retries. Every request may be repeated, because a key
/// is only ever written with the same contents.
fn convert(error: reqwest::Error) -> HttpError {
    let kind = match error.is_request() {
        true => HttpErrorKind::Request,
        false => HttpErrorKind::Interrupted,
    };
    HttpError::new(kind, error.without_url())
}

#[cfg(test)]
mod tests;
