//! GET requests to a broker's web service. Each has a connection of its own.

use super::transport::{Connector, open};
use crate::service_url::ServiceUrl;
use crate::{Credentials, Error, ErrorKind, Result};
use hyper::body::Body;
use hyper::client::conn::http1;
use hyper::header::{ACCEPT, HOST, LOCATION};
use hyper::{Request, Response, Uri};
use hyper_util::rt::TokioIo;
use std::future::poll_fn;
use std::pin::Pin;

/// As in the Java client.
const REDIRECTS_MAX: usize = 20;

/// The size limit of a response. The largest is the list of a namespace's topics.
const BODY_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The caller limits the time of a request.
pub(super) struct Http {
    pub tls: Option<Connector>,
    pub credentials: Credentials,
}

impl Http {
    /// One request to a `host:port`.
    pub async fn get(&self, address: &str, path: &str) -> Result<Response<Vec<u8>>> {
        let mut request = Request::get(path).header(HOST, address);
        for (name, value) in self.credentials.http_headers().await? {
            request = request.header(name, value);
        }
        let request = request.header(ACCEPT, "application/json");
        let request = request.body(String::new()).map_err(Error::invalid)?;
        let stream = TokioIo::new(open(address, self.tls.as_ref()).await?);
        let failed = |error: hyper::Error| {
            let cause = std::error::Error::source(&error).map(|it| format!(": {it}"));
            let cause = cause.unwrap_or_default();
            unavailable(format!(
                "no HTTP response from {address} ({error}{cause}); is this the web port?"
            ))
        };
        let (mut sender, connection) = http1::handshake(stream).await.map_err(failed)?;
        let exchange = async move {
            let response = sender.send_request(request).await.map_err(failed)?;
            let (head, mut incoming) = response.into_parts();
            let mut body = Vec::new();
            while let Some(frame) = poll_fn(|cx| Pin::new(&mut incoming).poll_frame(cx)).await {
                let data = frame.map_err(failed)?.into_data().unwrap_or_default();
                if body.len() + data.len() > BODY_BYTES_MAX {
                    let text = format!("the response of {address} exceeds {BODY_BYTES_MAX} bytes");
                    return Err(Error::new(ErrorKind::NotAllowed, text));
                }
                body.extend_from_slice(&data);
            }
            Ok(Response::from_parts(head, body))
        };
        // The exchange reports the errors of the connection.
        let driving = async {
            let _ = connection.await;
            std::future::pending().await
        };
        tokio::select! {
            result = exchange => result,
            never = driving => never,
        }
    }

    /// Follows redirects, starting with a response from `address`. The credentials go along, because
    /// a broker redirects to a topic's owner. The scheme therefore must not change.
    pub async fn follow(
        &self,
        address: &str,
        mut response: Response<Vec<u8>>,
    ) -> Result<Response<Vec<u8>>> {
        let (mut address, mut redirects) = (address.to_owned(), 0);
        while matches!(response.status().as_u16(), 301..=303 | 307 | 308) {
            redirects += 1;
            if redirects > REDIRECTS_MAX {
                let text = format!("the lookup was redirected more than {REDIRECTS_MAX} times");
                return Err(unavailable(text));
            }
            let location = response.headers().get(LOCATION);
            let location = location.and_then(|it| it.to_str().ok()).unwrap_or_default();
            let (next, path) = self.target(&address, location).ok_or_else(|| {
                let text = format!(
                    "{address} redirects to {location:?}, which is not a URL with the scheme of \
                     the service URL"
                );
                Error::new(ErrorKind::NotAllowed, text)
            })?;
            response = self.get(&next, &path).await?;
            address = next;
        }
        Ok(response)
    }

    /// The address and path of a redirect.
    fn target(&self, current: &str, location: &str) -> Option<(String, String)> {
        let uri: Uri = location.parse().ok()?;
        let path = uri.path_and_query()?.to_string();
        if uri.scheme().is_none() {
            let is_path = path.starts_with('/') && !path.starts_with("//");
            return is_path.then(|| (current.to_owned(), path));
        }
        let url = ServiceUrl::parse(location).ok()?;
        let [address] = url.addresses.try_into().ok()?;
        (url.is_http && url.is_tls == self.tls.is_some()).then_some((address, path))
    }
}

fn unavailable(text: String) -> Error {
    Error::new(ErrorKind::Unavailable, text)
}
