//! Registers schemas with the remote. Entries wait meanwhile.

use crate::Context;
use crate::links::{Links, failure, refused};
use crate::replicator::Replicator;
use crate::replicator::schema_history::{Request, SchemaHistory};
use crate::schemas::{from_wire, to_wire};
use bytes::Bytes;
use hulse_events::replication::EDGE_REMOTE;
use hulse_events::{
    BrokerError, SchemaData, SchemaRequest, TopicCommand, VersionedSchema, schema_owner,
};
use hulse_pulsar_wire::client::ClientError;
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::{CommandGetOrCreateSchema, ServerError};

impl Replicator {
    /// Starts to copy the schema history, at least up to `version`.
    pub fn copy_schemas(
        &mut self,
        version: i64,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        let Some(sending) = self.sending().filter(|_| links.remote != EDGE_REMOTE) else {
            return Ok(());
        };
        sending.schemas.cancel();
        let request = sending.history.start(version);
        self.continue_copying(request, links, ctx)
    }

    fn running_history(&mut self) -> Option<&mut SchemaHistory> {
        Some(&mut self.sending()?.history).filter(|it| it.is_running())
    }

    fn continue_copying(
        &mut self,
        request: Request,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        match request {
            Request::Local(version) => self.read_schema(version, ctx),
            Request::RemoteLatest => self.fetch_remote_schema(links, ctx),
            Request::Register(schema) => self.register_schema(schema, links, ctx),
            Request::Done => self.send_queued(links, ctx),
        }
    }

    pub(super) fn read_schema(
        &self,
        version: Option<i64>,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        let owner = schema_owner(&self.topic).map_err(|it| it.to_string())?;
        let (request_id, request) = (self.id, SchemaRequest::Get { version });
        ctx.command(
            owner,
            TopicCommand::Schema {
                request_id,
                request,
            },
        );
        Ok(())
    }

    pub fn on_local_schema(
        &mut self,
        result: Result<Option<VersionedSchema>, BrokerError>,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        if let Some(history) = self.running_history() {
            let request = match result {
                Ok(found) => history.on_local(found),
                Err(_) => history.stop(),
            };
            return self.continue_copying(request, links, ctx);
        }
        match result.map_err(|it| format!("cannot read a schema: {}", it.message))? {
            Some(found) => self.register_schema(found.schema, links, ctx),
            // It was deleted, and its version could mean another schema on the remote.
            None => {
                links.schema_denials.confirm(&self.topic, ctx.now.instant)?;
                self.resolve_schema(None, links, ctx)
            }
        }
    }

    fn register_schema(
        &mut self,
        schema: SchemaData,
        links: &mut Links,
        ctx: &Context<'_>,
    ) -> Result<(), String> {
        let request = CommandGetOrCreateSchema {
            request_id: None,
            topic: Some(self.target.to_string()),
            schema: Some(to_wire(&self.target, schema)),
            producer_name: self.sending().map(|it| it.producer_name.clone()),
        };
        let build = |request_id| {
            Cmd::GetOrCreateSchema(CommandGetOrCreateSchema {
                request_id: Some(request_id),
                ..request
            })
        };
        let called = (links.pool).call_for_producer(ctx.now, self.producer_id(), self.id, build);
        called.map_err(|error| error.message)
    }

    pub fn on_remote_schema(
        &mut self,
        result: Result<Box<Cmd>, ClientError>,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        let result = result.map(|response| *response);
        if let Some(history) = self.running_history() {
            let request = match result {
                Ok(Cmd::GetSchemaResponse(it))
                    if it.schema.is_some() || it.error_code() == ServerError::TopicNotFound =>
                {
                    history.on_remote(it.schema.map(from_wire))
                }
                Ok(Cmd::GetOrCreateSchemaResponse(it)) if it.error_code.is_none() => {
                    history.on_remote(None)
                }
                _ => history.stop(),
            };
            return self.continue_copying(request, links, ctx);
        }
        match result {
            Ok(Cmd::GetOrCreateSchemaResponse(response)) => match response.error_code {
                None => self.resolve_schema(response.schema_version, links, ctx),
                Some(_) => Err(refused("a schema", response.error_message())),
            },
            other => Err(failure("a schema", other)),
        }
    }

    fn resolve_schema(
        &mut self,
        version: Option<Bytes>,
        links: &mut Links,
        ctx: &mut Context<'_>,
    ) -> Result<(), String> {
        if let Some(sending) = self.sending() {
            sending.schemas.resolve(version);
        }
        self.send_queued(links, ctx)
    }
}
