//! Sends header names in an exact case. Pulsar's Java admin client finds a message's properties only
//! under the spelling `X-Pulsar-PROPERTY`.
//!
//! hyper writes names in lowercase unless the response carries a record of their spelling. That
//! record is private: only hyper's parser creates it, for proxies. So the names are parsed as the
//! headers of an in-memory request, whose extensions are then given to the response.

use axum::http::{Extensions, Request, Response};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::io::Cursor;
use std::sync::OnceLock;

/// The response extensions that make hyper spell header names as given, at most 100 of them.
pub async fn extensions(names: impl IntoIterator<Item = &str>) -> Extensions {
    let lines: String = names.into_iter().flat_map(|name| [name, ":\r\n"]).collect();
    let request = Cursor::new(format!("GET / HTTP/1.0\r\n{lines}\r\n"));
    let connection = TokioIo::new(tokio::io::join(request, tokio::io::sink()));
    let parsed = OnceLock::new();
    let service = service_fn(|request: Request<_>| {
        parsed.get_or_init(|| request.extensions().clone());
        std::future::ready(Ok::<_, Infallible>(Response::new(String::new())))
    });
    let mut server = http1::Builder::new();
    server.preserve_header_case(true).half_close(true);
    // After an error the names stay in lowercase.
    drop(server.serve_connection(connection, service).await);
    parsed.into_inner().unwrap_or_default()
}
