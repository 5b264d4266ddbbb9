//! A JSON response with an object for each partition.
//!
//! Such a response can have gigabytes, but repeats the same field names. So it is kept compressed, and
//! expanded while it is sent. Sending each partition at once would turn a later one's error into a broken 200.

use super::error::{ApiError, ApiResult};
use super::fair_share::Grant;
use super::response::JSON_CONTENT_TYPE;
use super::response_memory::{ResponseMemory, Streamed};
use axum::Extension;
use axum::body::{Body, Bytes};
use axum::response::{IntoResponse, Response};
use flate2::Compression;
use flate2::bufread::DeflateDecoder;
use flate2::write::DeflateEncoder;
use http_body::{Frame, SizeHint};
use hulse_model::TopicName;
use serde::Serialize;
use serde_json::{Map, Value};
use std::io::{self, Chain, Cursor, Read, Write};
use std::pin::Pin;
use std::task::{Context, Poll};

const CHUNK_BYTES: u64 = 64 * 1024;

/// The decoder's state and the chunks that wait for the socket.
const SENDING_BYTES: u64 = 4 * CHUNK_BYTES;

/// The value of the field `partitions`, as far as it is known.
pub struct PartitionsJson {
    compressed: DeflateEncoder<Vec<u8>>,
    /// The length of the text so far.
    length: u64,
    grant: Grant,
}

struct ExpandingBody {
    text: Chain<Cursor<Vec<u8>>, DeflateDecoder<Cursor<Vec<u8>>>>,
    remaining: u64,
    _grant: Grant,
}

impl PartitionsJson {
    pub fn new(memory: &ResponseMemory) -> PartitionsJson {
        PartitionsJson {
            compressed: DeflateEncoder::new(Vec::new(), Compression::fast()),
            length: 0,
            grant: memory.grant_for_stream(),
        }
    }

    /// Fails with 503 once the response no longer fits the caller's share of memory.
    pub fn add(&mut self, partition: &TopicName, value: &impl Serialize) -> ApiResult<()> {
        let mut text = Vec::new();
        if self.length > 0 {
            text.push(b',');
        }
        serde_json::to_writer(&mut text, partition).map_err(failed)?;
        text.push(b':');
        serde_json::to_writer(&mut text, value).map_err(failed)?;
        self.write(&text)?;
        let held = self.compressed.get_ref().capacity();
        self.grant.resize(held as u64)
    }

    /// The response: an object with these fields, and then `partitions`.
    pub fn into_response(mut self, fields: Map<String, Value>) -> ApiResult<Response> {
        let mut start = Vec::from(b"{");
        for (name, value) in fields {
            write!(start, "{}:{value},", Value::String(name)).map_err(failed)?;
        }
        start.extend_from_slice(br#""partitions":{"#);
        self.write(b"}}")?;
        let mut rest = self.compressed.finish().map_err(failed)?;
        rest.shrink_to_fit();
        let held = (start.capacity() + rest.len()) as u64;
        let remaining = start.len() as u64 + self.length;
        self.grant.resize(held + SENDING_BYTES)?;
        let body = ExpandingBody {
            remaining,
            text: Cursor::new(start).chain(DeflateDecoder::new(Cursor::new(rest))),
            _grant: self.grant,
        };
        Ok((JSON_CONTENT_TYPE, Extension(Streamed), Body::new(body)).into_response())
    }

    fn write(&mut self, text: &[u8]) -> ApiResult<()> {
        self.length += text.len() as u64;
        self.compressed.write_all(text).map_err(failed)
    }
}

fn failed(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(500, format!("cannot write the response: {error}"))
}

impl http_body::Body for ExpandingBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        _: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.remaining == 0 {
            return Poll::Ready(None);
        }
        let length = self.remaining.min(CHUNK_BYTES);
        self.remaining -= length;
        let mut chunk = vec![0; length as usize];
        let read = self.text.read_exact(&mut chunk);
        Poll::Ready(Some(read.map(|()| Frame::data(chunk.into()))))
    }

    fn size_hint(&self) -> SizeHint {
        SizeHint::with_exact(self.remaining)
    }
}
