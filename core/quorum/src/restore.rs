//! Reports evidence that the metadata store was restored from a backup. The restore key suspends
//! all clients, and this one stays suspended until it has written the key.

use hulse_bookkeeper_wire::recovery_keys::restore_path;
use hulse_model::metadata::{Expect, KeyKind, MetadataError, MetadataReply};

use crate::context::{Caller, Context};

#[derive(Debug, Default)]
pub(crate) struct RestoreReport {
    /// What the metadata store has not recorded yet.
    evidence: Option<String>,
    is_writing: bool,
}

impl RestoreReport {
    pub(crate) fn is_pending(&self) -> bool {
        self.evidence.is_some()
    }

    pub(crate) fn start(&mut self, ctx: &mut Context, evidence: String) {
        tracing::error!("the metadata store is older than the ledgers: {evidence}");
        self.evidence = Some(evidence);
        self.write(ctx);
    }

    /// Writes the key, unless that is done or under way.
    pub(crate) fn write(&mut self, ctx: &mut Context) {
        if let Some(evidence) = &self.evidence
            && !std::mem::replace(&mut self.is_writing, true)
        {
            let (path, kind) = (
                restore_path(&ctx.settings.ledgers_root),
                KeyKind::Persistent,
            );
            let value = evidence.clone().into();
            ctx.put(Caller::Restore, path, value, Expect::Absent, kind);
        }
    }

    pub(crate) fn on_reply(&mut self, reply: &MetadataReply) {
        self.is_writing = false;
        if let MetadataReply::Put {
            result: Ok(_) | Err(MetadataError::BadVersion(..)),
            ..
        } = reply
        {
            self.evidence = None;
        }
    }
}
