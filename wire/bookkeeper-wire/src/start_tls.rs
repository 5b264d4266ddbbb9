//! The exchange that switches a connection to TLS.
//!
//! Protocol version 2 has no such request, so this one is a version 3 frame: a 32-bit length and a
//! protobuf message. A bookie accepts version 2 frames after it.

use prost::Message;

const VERSION_THREE: i32 = 3;
const START_TLS: i32 = 9;
const OK: i32 = 0;

/// The size limit of a response, which has about twenty bytes.
pub const RESPONSE_BYTES_MAX: u32 = 1024;

/// `BKPacketHeader`.
#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(int32, required, tag = "1")]
    version: i32,
    #[prost(int32, required, tag = "2")]
    operation: i32,
    #[prost(uint64, required, tag = "3")]
    transaction_id: u64,
}

#[derive(Clone, PartialEq, Message)]
struct Request {
    #[prost(message, required, tag = "1")]
    header: Header,
    #[prost(message, required, tag = "106")]
    start_tls: (),
}

#[derive(Clone, PartialEq, Message)]
struct Response {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(int32, optional, tag = "2")]
    status: Option<i32>,
}

/// The request, with its length.
#[must_use]
pub fn request() -> Vec<u8> {
    let header = Header {
        version: VERSION_THREE,
        operation: START_TLS,
        transaction_id: 0,
    };
    let body = Request {
        header,
        start_tls: (),
    }
    .encode_to_vec();
    [&(body.len() as u32).to_be_bytes()[..], &body].concat()
}

/// Whether a response, without its length, tells the client to begin the handshake.
#[must_use]
pub fn is_accepted(response: &[u8]) -> bool {
    Response::decode(response).is_ok_and(|response| {
        let operation = response.header.map(|header| header.operation);
        (operation, response.status) == (Some(START_TLS), Some(OK))
    })
}
