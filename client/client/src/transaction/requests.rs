//! The commands for a coordinator, and their responses.

use super::TransactionId;
use crate::requests::unexpected;
use crate::{Error, Result};
use hulse_model::{RequestId, TopicName};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{self, TxnAction};

/// A partition that is sent to, or one of its subscriptions.
pub(super) type Participant = (TopicName, Option<String>);

#[derive(Clone)]
pub(super) enum Request {
    Connect,
    Open { timeout_ms: u64 },
    Add(Participant),
    End(TxnAction),
}

impl Request {
    /// `Connect` and `Open` use only the coordinator of `id`.
    pub fn command(self, id: TransactionId, request_id: Option<RequestId>) -> Cmd {
        let (txnid_most_bits, txnid_least_bits) = (Some(id.coordinator()), Some(id.sequence()));
        match self {
            Request::Connect => Cmd::TcClientConnectRequest(proto::CommandTcClientConnectRequest {
                request_id,
                tc_id: txnid_most_bits,
                ..Default::default()
            }),
            Request::Open { timeout_ms } => Cmd::NewTxn(proto::CommandNewTxn {
                request_id,
                tc_id: txnid_most_bits,
                txn_ttl_millis: Some(timeout_ms),
                ..Default::default()
            }),
            Request::Add((topic, None)) => {
                Cmd::AddPartitionToTxn(proto::CommandAddPartitionToTxn {
                    request_id,
                    txnid_most_bits,
                    txnid_least_bits,
                    partitions: vec![topic.to_string()],
                    ..Default::default()
                })
            }
            Request::Add((topic, subscription)) => {
                let topic = Some(topic.to_string());
                Cmd::AddSubscriptionToTxn(proto::CommandAddSubscriptionToTxn {
                    request_id,
                    txnid_most_bits,
                    txnid_least_bits,
                    subscription: vec![proto::Subscription {
                        topic,
                        subscription,
                    }],
                    ..Default::default()
                })
            }
            Request::End(action) => Cmd::EndTxn(proto::CommandEndTxn {
                request_id,
                txnid_most_bits,
                txnid_least_bits,
                txn_action: Some(action as i32),
                ..Default::default()
            }),
        }
    }
}

/// Returns a response unless it carries an error.
pub(crate) fn check(response: Cmd) -> Result<Cmd> {
    let (code, text) = match &response {
        Cmd::TcClientConnectResponse(it) => (it.error, it.message()),
        Cmd::NewTxnResponse(it) => (it.error, it.message()),
        Cmd::AddPartitionToTxnResponse(it) => (it.error, it.message()),
        Cmd::AddSubscriptionToTxnResponse(it) => (it.error, it.message()),
        Cmd::EndTxnResponse(it) => (it.error, it.message()),
        Cmd::AckResponse(it) => (it.error, it.message()),
        other => return Err(unexpected(other)),
    };
    match code {
        Some(_) => Err(Error::from_broker(code, text)),
        None => Ok(response),
    }
}
