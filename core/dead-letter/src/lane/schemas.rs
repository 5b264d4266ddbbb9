//! Schema versions are per topic, so a lane registers each schema at its target to get the version there.

use super::{LaneKey, Output};
use bytes::Bytes;
use hulse_events::{
    BrokerError, CompatibilityStrategy, SchemaPurpose, SchemaRequest, TopicCommand,
    VersionedSchema, schema_owner,
};
use hulse_model::TopicName;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub(super) struct Schemas {
    /// By the version at the source. `None` if the schema has been deleted there.
    at_target: BTreeMap<i64, Option<Bytes>>,
    awaited: Option<Awaited>,
}

#[derive(Debug)]
struct Awaited {
    request_id: u64,
    source_version: i64,
    /// The source has answered, and the target has been asked.
    is_read: bool,
}

impl Schemas {
    pub fn at_target(&self, source_version: i64) -> Option<Option<Bytes>> {
        self.at_target.get(&source_version).cloned()
    }

    pub fn is_waiting(&self) -> bool {
        self.awaited.is_some()
    }

    pub fn awaits(&self, request_id: u64) -> bool {
        let awaited = self.awaited.as_ref();
        awaited.is_some_and(|awaited| awaited.request_id == request_id)
    }

    pub fn ask(
        &mut self,
        source_version: i64,
        request_id: u64,
        lane: &LaneKey,
        out: &mut Output<'_>,
    ) {
        self.awaited = Some(Awaited {
            request_id,
            source_version,
            is_read: false,
        });
        let request = SchemaRequest::Get {
            version: Some(source_version),
        };
        send(&lane.source, request_id, request, out);
    }

    /// `next_id` is for the next request, if there is one.
    pub fn on_response(
        &mut self,
        result: Result<Option<VersionedSchema>, BrokerError>,
        next_id: u64,
        lane: &LaneKey,
        out: &mut Output<'_>,
    ) -> Result<(), BrokerError> {
        let Some(awaited) = self.awaited.take() else {
            return Ok(());
        };
        match result? {
            Some(found) if !awaited.is_read => {
                self.awaited = Some(Awaited {
                    request_id: next_id,
                    is_read: true,
                    ..awaited
                });
                // Messages fail in any order, and topics can share a dead-letter topic, so that takes
                // every schema. A redrive finds the schema that the message had.
                let strategy =
                    (!lane.is_redrive).then_some(CompatibilityStrategy::AlwaysCompatible);
                let request = SchemaRequest::Check {
                    schema: found.schema,
                    purpose: SchemaPurpose::Register,
                    strategy,
                };
                send(&lane.target, next_id, request, out);
            }
            found => {
                let version = found.map(|found| found.version.to_be_bytes());
                let version = version.map(|bytes| Bytes::copy_from_slice(&bytes));
                self.at_target.insert(awaited.source_version, version);
            }
        }
        Ok(())
    }
}

fn send(topic: &TopicName, request_id: u64, request: SchemaRequest, out: &mut Output<'_>) {
    let owner = schema_owner(topic).unwrap_or_else(|_| topic.clone());
    let command = TopicCommand::Schema {
        request_id,
        request,
    };
    out.command(&owner, command);
}
