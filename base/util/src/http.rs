//! The HTTP client of brokers and tools. Start with [`builder`].

pub use reqwest;

use reqwest::header::LOCATION;
use reqwest::{ClientBuilder, Response, Url, redirect};
use rustls::ClientConfig;
use std::error::Error;

/// The most redirects of one request.
pub const REDIRECTS_MAX: usize = 10;

/// A client that uses no proxy, as the binary protocol does not. It follows no redirect, because the
/// library would drop the credentials: see [`redirect_of`].
pub fn builder(tls: &ClientConfig) -> ClientBuilder {
    proxied_builder(tls).no_proxy()
}

/// The same, with the proxy that the environment names.
pub fn proxied_builder(tls: &ClientConfig) -> ClientBuilder {
    reqwest::Client::builder()
        .tls_backend_preconfigured(tls.clone())
        .user_agent(concat!("hulse/", env!("CARGO_PKG_VERSION")))
        .redirect(redirect::Policy::none())
        .http1_only()
}

/// Where a response redirects to, if it does.
///
/// # Errors
/// The request would repeat its credentials without TLS.
pub fn redirect_of(response: &Response) -> Result<Option<Url>, String> {
    let (url, location) = (response.url(), response.headers().get(LOCATION));
    let location = location.filter(|_| response.status().is_redirection());
    match location.and_then(|it| url.join(it.to_str().ok()?).ok()) {
        Some(next) if url.scheme() == "https" && next.scheme() != "https" => {
            let origin = url.origin().ascii_serialization();
            Err(format!("{origin} redirects to {next}, without TLS"))
        }
        next => Ok(next),
    }
}

/// Reads a body. `None` if it has more than `bytes_max`.
pub async fn body(response: &mut Response, bytes_max: usize) -> reqwest::Result<Option<Vec<u8>>> {
    let mut body = Vec::new();
    while let Some(chunk) = response.chunk().await? {
        if body.len() + chunk.len() > bytes_max {
            return Ok(None);
        }
        body.extend_from_slice(&chunk);
    }
    Ok(Some(body))
}

/// An error and its causes, outermost first.
pub fn causes<'a>(
    error: &'a (dyn Error + 'static),
) -> impl Iterator<Item = &'a (dyn Error + 'static)> {
    std::iter::successors(Some(error), |&error| error.source())
}

/// The innermost cause, which unlike the library's own text says what went wrong.
pub fn root_cause(error: &(dyn Error + 'static)) -> String {
    causes(error).last().unwrap_or(error).to_string()
}
