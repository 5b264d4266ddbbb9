//! The four markers of replicated subscriptions, in the format of Pulsar's `Markers`.

use bytes::Bytes;
use hulse_model::{Position, WallTime};
use hulse_pulsar_wire::Message;
use hulse_pulsar_wire::entry::{EntryHeaders, encode_entry};
use hulse_pulsar_wire::peek::peek;
use hulse_pulsar_wire::proto::{
    ClusterMessageId, MarkerType, MarkersMessageIdData, MessageMetadata,
    ReplicatedSubscriptionsSnapshot, ReplicatedSubscriptionsSnapshotRequest,
    ReplicatedSubscriptionsSnapshotResponse, ReplicatedSubscriptionsUpdate,
};
use std::collections::BTreeMap;

const PRODUCER_NAME: &str = "pulsar.marker";

/// A position in each of several clusters.
pub type ClusterPositions = BTreeMap<String, Position>;

/// The content of a marker.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum Marker {
    /// Asks every other cluster for its last position.
    Request { id: String, source: String },
    /// The answer to the cluster that asked.
    Response {
        id: String,
        cluster: String,
        position: Position,
    },
    /// Every message up to these remote positions is stored here, up to `local`. It is not
    /// replicated.
    Snapshot {
        id: String,
        local: Position,
        remote: ClusterPositions,
    },
    /// A subscription has acknowledged everything up to these positions.
    Update {
        subscription: String,
        positions: ClusterPositions,
    },
}

impl Marker {
    /// Encodes an entry that is replicated to all clusters, or only to `recipient`.
    pub fn encode(self, recipient: Option<&str>, now: WallTime) -> Bytes {
        let (kind, payload) = match self {
            Marker::Request { id, source } => (
                MarkerType::ReplicatedSubscriptionSnapshotRequest,
                ReplicatedSubscriptionsSnapshotRequest {
                    snapshot_id: Some(id),
                    source_cluster: Some(source),
                }
                .encode_to_vec(),
            ),
            Marker::Response {
                id,
                cluster,
                position,
            } => (
                MarkerType::ReplicatedSubscriptionSnapshotResponse,
                ReplicatedSubscriptionsSnapshotResponse {
                    snapshot_id: Some(id),
                    cluster: Some(encode_cluster((cluster, position))),
                }
                .encode_to_vec(),
            ),
            Marker::Snapshot { id, local, remote } => (
                MarkerType::ReplicatedSubscriptionSnapshot,
                ReplicatedSubscriptionsSnapshot {
                    snapshot_id: Some(id),
                    local_message_id: Some(encode_position(local)),
                    clusters: remote.into_iter().map(encode_cluster).collect(),
                }
                .encode_to_vec(),
            ),
            Marker::Update {
                subscription,
                positions,
            } => (
                MarkerType::ReplicatedSubscriptionUpdate,
                ReplicatedSubscriptionsUpdate {
                    subscription_name: Some(subscription),
                    clusters: positions.into_iter().map(encode_cluster).collect(),
                }
                .encode_to_vec(),
            ),
        };
        let metadata = MessageMetadata {
            producer_name: Some(PRODUCER_NAME.to_owned()),
            sequence_id: Some(0),
            publish_time: Some(now.0),
            marker_type: Some(kind as i32),
            replicate_to: recipient.map(str::to_owned).into_iter().collect(),
            ..MessageMetadata::default()
        };
        encode_entry(&metadata, &payload)
    }

    /// Returns `None` if the entry is not one of these markers, or is incomplete.
    pub fn decode(entry: &[u8]) -> Option<Marker> {
        let EntryHeaders {
            metadata, payload, ..
        } = EntryHeaders::parse(entry).ok()?;
        let kind = MarkerType::try_from(peek(metadata).ok()?.marker_type?).ok()?;
        let decode_all = |all: Vec<_>| all.into_iter().map(decode_cluster).collect::<Option<_>>();
        Some(match kind {
            MarkerType::ReplicatedSubscriptionSnapshotRequest => {
                let request = ReplicatedSubscriptionsSnapshotRequest::decode(payload).ok()?;
                Marker::Request {
                    id: request.snapshot_id?,
                    source: request.source_cluster?,
                }
            }
            MarkerType::ReplicatedSubscriptionSnapshotResponse => {
                let response = ReplicatedSubscriptionsSnapshotResponse::decode(payload).ok()?;
                let (cluster, position) = decode_cluster(response.cluster?)?;
                Marker::Response {
                    id: response.snapshot_id?,
                    cluster,
                    position,
                }
            }
            MarkerType::ReplicatedSubscriptionSnapshot => {
                let snapshot = ReplicatedSubscriptionsSnapshot::decode(payload).ok()?;
                Marker::Snapshot {
                    id: snapshot.snapshot_id?,
                    local: decode_position(snapshot.local_message_id?)?,
                    remote: decode_all(snapshot.clusters)?,
                }
            }
            MarkerType::ReplicatedSubscriptionUpdate => {
                let update = ReplicatedSubscriptionsUpdate::decode(payload).ok()?;
                Marker::Update {
                    subscription: update.subscription_name?,
                    positions: decode_all(update.clusters)?,
                }
            }
            _ => return None,
        })
    }
}

fn encode_position(position: Position) -> MarkersMessageIdData {
    let (ledger, entry) = position.to_wire();
    MarkersMessageIdData {
        ledger_id: Some(ledger),
        entry_id: Some(entry),
    }
}

fn decode_position(id: MarkersMessageIdData) -> Option<Position> {
    Some(Position::from_wire(id.ledger_id?, id.entry_id?))
}

fn encode_cluster((cluster, position): (String, Position)) -> ClusterMessageId {
    ClusterMessageId {
        cluster: Some(cluster),
        message_id: Some(encode_position(position)),
    }
}

fn decode_cluster(id: ClusterMessageId) -> Option<(String, Position)> {
    Some((id.cluster?, decode_position(id.message_id?)?))
}
