//! A proxy that counts the traffic of one process with etcd or ZooKeeper.
//!
//! Each read in a batch counts as a request, and on etcd each write too, so that the counts depend little
//! on timing. Heartbeats count as well.

use crate::support::cluster::Store;
use anyhow::Result;
use bytes::{Buf, BytesMut};
use hulse_model::varint;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};

const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HTTP2_DATA: u8 = 0;
/// `TxnRequest.success` and `WatchResponse.events`.
const ETCD_OPERATIONS: u64 = 2;
const ETCD_EVENTS: u64 = 11;
const ZOOKEEPER_EVENT_XID: i32 = -1;
const ZOOKEEPER_MULTI_READ: i32 = 22;

/// Forwards for the life of its runtime.
pub struct Meter {
    address: String,
    counts: Arc<[AtomicUsize; 3]>,
}

impl Meter {
    pub async fn start(store: Store, target: &str) -> Result<Meter> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let meter = Meter {
            address: listener.local_addr()?.to_string(),
            counts: Arc::default(),
        };
        let (target, counts) = (target.to_owned(), Arc::clone(&meter.counts));
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(serve(store, client, target.clone(), Arc::clone(&counts)));
            }
        });
        Ok(meter)
    }

    pub fn address(&self) -> &str {
        &self.address
    }

    /// The requests, watch events and received bytes since the last call.
    pub fn take(&self) -> [usize; 3] {
        self.counts.each_ref().map(|count| count.swap(0, Relaxed))
    }
}

async fn serve(
    store: Store,
    mut client: TcpStream,
    target: String,
    counts: Arc<[AtomicUsize; 3]>,
) -> Result<()> {
    let mut server = TcpStream::connect(target).await?;
    let ((from_client, to_client), (from_server, to_server)) = (client.split(), server.split());
    let [requests, events, bytes] = &*counts;
    let on_request = |message: &[u8]| {
        let count = match store {
            Store::Etcd => count_fields(message, ETCD_OPERATIONS),
            Store::Zookeeper => count_reads(message),
        };
        requests.fetch_add(count.max(1), Relaxed);
    };
    let on_response = |message: &[u8]| {
        let count = match store {
            Store::Etcd => count_fields(message, ETCD_EVENTS),
            Store::Zookeeper => message
                .starts_with(&ZOOKEEPER_EVENT_XID.to_be_bytes())
                .into(),
        };
        events.fetch_add(count, Relaxed);
        bytes.fetch_add(message.len(), Relaxed);
    };
    tokio::select! {
        result = forward(store, from_client, to_server, on_request) => result,
        result = forward(store, from_server, to_client, on_response) => result,
    }
}

async fn forward(
    store: Store,
    mut from: ReadHalf<'_>,
    mut to: WriteHalf<'_>,
    on_message: impl Fn(&[u8]),
) -> Result<()> {
    to.as_ref().set_nodelay(true)?;
    let (mut input, mut streams) = (BytesMut::new(), BTreeMap::<u32, BytesMut>::new());
    loop {
        let start = input.len();
        input.reserve(16 * 1024);
        if from.read_buf(&mut input).await? == 0 {
            return Ok(());
        }
        to.write_all(&input[start..]).await?;
        if store == Store::Zookeeper {
            while let Some(packet) = take_frame(&mut input, 0..4, 4) {
                on_message(&packet[4..]);
            }
            continue;
        }
        if input.starts_with(HTTP2_PREFACE) {
            input.advance(HTTP2_PREFACE.len());
        }
        while let Some(frame) = take_frame(&mut input, 0..3, 9) {
            if frame[3] == HTTP2_DATA {
                let stream = streams.entry((&frame[5..]).get_u32()).or_default();
                stream.extend_from_slice(&frame[9..]);
                while let Some(message) = take_frame(stream, 1..5, 5) {
                    on_message(&message[5..]);
                }
            }
        }
        streams.retain(|_, rest| !rest.is_empty());
    }
}

/// Removes a whole frame, in whose header the bytes at `length` give the size of the rest.
fn take_frame(
    input: &mut BytesMut,
    length: std::ops::Range<usize>,
    header_bytes: usize,
) -> Option<BytesMut> {
    let size = header_bytes + input.get(length.clone())?.get_uint(length.len()) as usize;
    (input.len() >= size).then(|| input.split_to(size))
}

/// How often a protobuf message has a field. etcd's fields are all varints or have a length.
fn count_fields(message: &[u8], field: u64) -> usize {
    let (mut bytes, mut count) = (message.iter().copied(), 0);
    while let Some(tag) = varint::decode(|| bytes.next()) {
        if let (2, Some(length @ 1..)) = (tag & 7, varint::decode(|| bytes.next())) {
            bytes.nth(length as usize - 1);
        }
        count += usize::from(tag >> 3 == field);
    }
    count
}

/// The reads in a ZooKeeper request. Each has a header of 9 bytes, a path and a flag.
fn count_reads(request: &[u8]) -> usize {
    if (&request[4..]).get_i32() != ZOOKEEPER_MULTI_READ {
        return 0;
    }
    let mut rest = BytesMut::from(&request[8..]);
    std::iter::from_fn(|| take_frame(&mut rest, 9..13, 14)).count()
}
