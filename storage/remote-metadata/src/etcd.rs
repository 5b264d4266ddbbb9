//! A connection to one etcd server.
//!
//! As in Pulsar, a key is its full path, parents are not stored, a version is etcd's minus one, an
//! ephemeral key is attached to the session's lease, and keys have no timestamps.

mod transaction;

mod proto {
    include!(concat!(env!("OUT_DIR"), "/etcd.rs"));
}

use crate::connection::{Changes, Failure, Server};
use crate::tls::Tls;
use bytes::Bytes;
use futures_util::{Stream, StreamExt, stream};
use hulse_metadata_store::{MetadataError, Stat, path};
use prost::Message;
use proto::{
    KeyValue, LeaseGrantRequest, LeaseRequest, LeaseResponse, RangeRequest, RangeResponse,
    WatchCreateRequest, WatchRequest, WatchResponse,
};
use std::collections::BTreeSet;
use std::error::Error;
use std::time::Duration;
use tonic::client::Grpc;
use tonic::metadata::MetadataValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Request, Status, Streaming};
use tonic_prost::ProstCodec;

/// Keys per page of a listing.
const PAGE_KEYS: i64 = 2000;
/// The largest response. A watch response holds the values of up to 1000 revisions; a larger one
/// causes a reconnect, after which caches reload.
const MAX_RESPONSE_BYTES: usize = 64 << 20;

pub(crate) struct Connection {
    grpc: Grpc<Channel>,
    lease: i64,
    session_timeout: Duration,
}

pub(crate) async fn revoke(server: Server<'_>, lease: i64) -> Result<(), Failure> {
    let connection = Connection::connect(server, lease).await?;
    let request = LeaseRequest { id: lease };
    let _: LeaseResponse = connection.call("Lease/LeaseRevoke", "/", request).await?;
    Ok(())
}

impl Connection {
    async fn connect(server: Server<'_>, lease: i64) -> Result<Connection, Failure> {
        let connect = async {
            // With `https`, tonic would start TLS itself.
            let endpoint = Endpoint::from_shared(format!("http://{}", server.address))?;
            match server.tls.and_then(Tls::etcd) {
                Some(connector) => endpoint.connect_with_connector(connector).await,
                None => endpoint.connect().await,
            }
        };
        let channel = connect.await.map_err(|error| {
            let causes = std::iter::successors(Some::<&dyn Error>(&error), |&error| error.source());
            Failure::Unavailable(causes.last().unwrap_or(&error).to_string())
        })?;
        Ok(Connection {
            grpc: Grpc::new(channel).max_decoding_message_size(MAX_RESPONSE_BYTES),
            lease,
            session_timeout: Duration::ZERO,
        })
    }

    pub async fn open(server: Server<'_>, timeout: Duration) -> Result<Connection, Failure> {
        let mut connection = Connection::connect(server, 0).await?;
        // Leases have whole seconds. Rounding down keeps a failover within the timeout.
        let request = LeaseGrantRequest {
            ttl: timeout.as_secs().max(1).cast_signed(),
        };
        let lease: LeaseResponse = connection.call("Lease/LeaseGrant", "/", request).await?;
        connection.lease = lease.id;
        connection.session_timeout = time_to_live(&lease)?;
        Ok(connection)
    }

    pub async fn resume(server: Server<'_>, lease: i64) -> Result<Connection, Failure> {
        let mut connection = Connection::connect(server, lease).await?;
        connection.session_timeout = connection.heartbeat().await?;
        Ok(connection)
    }

    pub fn lease(&self) -> i64 {
        self.lease
    }

    pub fn session_timeout(&self) -> Duration {
        self.session_timeout
    }

    /// Renews the lease and returns its time to live.
    pub async fn heartbeat(&self) -> Result<Duration, Failure> {
        let request = LeaseRequest { id: self.lease };
        time_to_live(&self.call("Lease/LeaseKeepAlive", "/", request).await?)
    }

    pub async fn watch(&self, prefix: &str) -> Result<Changes, Failure> {
        let request = WatchRequest {
            create_request: Some(WatchCreateRequest {
                key: key(prefix),
                range_end: path::subtree_end(prefix).into(),
            }),
        };
        let requests = stream::iter([request]).chain(stream::pending());
        let mut responses = self.stream("Watch/Watch", prefix, requests).await?;
        // The first response confirms the watch.
        next_changes(&mut responses).await?;
        let batches = stream::unfold(responses, async |mut responses| {
            let changes = match next_changes(&mut responses).await {
                Ok(paths) => paths.into_iter().map(Ok).collect(),
                Err(failure) => vec![Err(failure)],
            };
            Some((stream::iter(changes), responses))
        });
        Ok(batches.flatten().boxed_local())
    }

    pub async fn get(&self, path: &str) -> Result<Option<(Bytes, Stat)>, Failure> {
        let request = RangeRequest {
            key: key(path),
            ..RangeRequest::default()
        };
        let mut response: RangeResponse = self.call("KV/Range", path, request).await?;
        Ok(response.kvs.pop().map(|kv| (kv.value.clone(), stat(&kv))))
    }

    /// All pages are read at the revision of the first.
    pub async fn children(&self, path: &str) -> Result<Vec<String>, Failure> {
        let prefix = path::subtree_prefix(path);
        let mut request = RangeRequest {
            limit: PAGE_KEYS,
            ..first_key_below(path)
        };
        let mut names = BTreeSet::new();
        loop {
            let page: RangeResponse = self.call("KV/Range", path, request.clone()).await?;
            for kv in &page.kvs {
                let relative = kv.key.get(prefix.len()..).unwrap_or_default();
                let name = relative.split(|byte| *byte == b'/').next();
                let name = name.unwrap_or_default();
                // The next page starts after this key, or after the child's whole subtree.
                let successor: &[u8] = match name.len() == relative.len() {
                    true => b"\0",
                    false => b"0",
                };
                request.key = [prefix.as_bytes(), name, successor].concat().into();
                if !name.is_empty() {
                    names.insert(String::from_utf8_lossy(name).into_owned());
                }
            }
            if !page.more {
                return Ok(names.into_iter().collect());
            }
            if request.revision == 0 {
                request.revision = page.header.map_or(0, |header| header.revision);
            }
        }
    }

    /// Sends one message and returns the response. `path` is named in errors.
    async fn call<Response: Message + Default + 'static>(
        &self,
        method: &str,
        path: &str,
        request: impl Message + 'static,
    ) -> Result<Response, Failure> {
        let mut responses = self.stream(method, path, stream::iter([request])).await?;
        let response = next(&mut responses, path).await?;
        // Reading the trailers ends the call without a stream reset.
        let _ = responses.message().await;
        Ok(response)
    }

    async fn stream<Response: Message + Default + 'static>(
        &self,
        method: &str,
        path: &str,
        requests: impl Stream<Item: Message + 'static> + Send + 'static,
    ) -> Result<Streaming<Response>, Failure> {
        let mut request = Request::new(requests);
        // A member without a leader then fails calls and ends watches instead of stalling them.
        let required = MetadataValue::from_static("true");
        request.metadata_mut().insert("hasleader", required);
        let method = format!("/etcdserverpb.{method}").parse();
        let method = method.map_err(unavailable)?;
        let mut grpc = self.grpc.clone();
        grpc.ready().await.map_err(unavailable)?;
        let response = grpc.streaming(request, method, ProstCodec::default()).await;
        Ok(response
            .map_err(|status| failure(path, &status))?
            .into_inner())
    }
}

async fn next<T>(responses: &mut Streaming<T>, path: &str) -> Result<T, Failure> {
    let response = responses.message().await;
    let response = response.map_err(|status| failure(path, &status))?;
    response.ok_or_else(|| unavailable("the server ended the call"))
}

async fn next_changes(responses: &mut Streaming<WatchResponse>) -> Result<Vec<String>, Failure> {
    let response = next(responses, "/").await?;
    if response.canceled {
        let reason = response.cancel_reason;
        return Err(unavailable(format!("a watch was cancelled: {reason}")));
    }
    let keys = response.events.into_iter().filter_map(|event| event.kv);
    let paths = keys.filter_map(|kv| String::from_utf8(kv.key.into()).ok());
    Ok(paths.collect())
}

fn time_to_live(lease: &LeaseResponse) -> Result<Duration, Failure> {
    match lease.ttl {
        ..=0 => Err(Failure::Expired),
        seconds => Ok(Duration::from_secs(seconds.unsigned_abs())),
    }
}

fn key(path: &str) -> Bytes {
    Bytes::copy_from_slice(path.as_bytes())
}

fn first_key_below(path: &str) -> RangeRequest {
    RangeRequest {
        key: path::subtree_prefix(path).into(),
        range_end: path::subtree_end(path).into(),
        limit: 1,
        revision: 0,
        keys_only: true,
    }
}

fn stat(kv: &KeyValue) -> Stat {
    Stat {
        version: kv.version - 1,
        created_ms: 0,
        modified_ms: 0,
        ephemeral: kv.lease != 0,
    }
}

fn unavailable(reason: impl ToString) -> Failure {
    Failure::Unavailable(reason.to_string())
}

fn failure(path: &str, status: &Status) -> Failure {
    match status.code() {
        // Only a lease can be "not found".
        Code::NotFound => Failure::Expired,
        // A status with a source comes from the transport and is no answer of the server.
        Code::InvalidArgument
        | Code::OutOfRange
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::Unauthenticated
        | Code::Unimplemented
            if status.source().is_none() =>
        {
            MetadataError::Io(path.to_owned(), status.message().to_owned()).into()
        }
        _ => unavailable(status.message()),
    }
}
