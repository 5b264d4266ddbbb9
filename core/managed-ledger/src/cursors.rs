//! Routes cursor operations and storage replies to the cursor writers.

use crate::context::{Context, Effect};
use crate::cursor_writer::{CursorOp, CursorWriter, WriterStatus};
use crate::state_machine::{ManagedLedger, Phase};
use crate::store::StoreReply;
use hulse_events::{LogError, LogReply};
use hulse_model::name::url_encode;
use hulse_model::{Now, paths};
use std::sync::Arc;

impl ManagedLedger {
    pub(crate) fn submit_cursor_op(
        &mut self,
        now: Now,
        name: &str,
        op: CursorOp,
        effects: &mut Vec<Effect>,
    ) {
        self.note_write(now);
        let birth = self.birth();
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        if !matches!(self.phase, Phase::Open) {
            return reject(
                &mut ctx,
                name,
                op,
                &LogError::Io(format!("the log of {} is not open", self.topic)),
            );
        }
        if !self.cursors.contains_key(name) {
            if !matches!(op, CursorOp::Create { .. }) {
                return self.handle_unknown_cursor(now, name, op, effects);
            }
            let path = paths::cursor(&self.path, &url_encode(name));
            let name: Arc<str> = name.into();
            let writer = CursorWriter::new(
                name.clone(),
                path,
                self.topic.clone(),
                self.settings.clone(),
                birth,
            );
            self.cursors.insert(name, Box::new(writer));
        }
        let Some(writer) = self.cursors.get_mut(name) else {
            return;
        };
        let status = writer.submit(&mut ctx, op);
        self.apply_writer_status(now, name, status, effects);
    }

    fn handle_unknown_cursor(
        &mut self,
        now: Now,
        name: &str,
        op: CursorOp,
        effects: &mut Vec<Effect>,
    ) {
        let mut ctx = Context {
            now,
            calls: &mut self.calls,
            effects,
        };
        match op {
            CursorOp::Delete { op_id } => {
                ctx.reply(LogReply::CursorDeleted {
                    op_id,
                    name: name.to_owned(),
                    result: Ok(()),
                });
            }
            op => reject(
                &mut ctx,
                name,
                op,
                &LogError::Io(format!("cursor {name} does not exist: create it first")),
            ),
        }
    }

    pub(crate) fn handle_cursor_reply(
        &mut self,
        now: Now,
        name: &str,
        reply: StoreReply,
        effects: &mut Vec<Effect>,
    ) {
        let Some(writer) = self.cursors.get_mut(name) else {
            return;
        };
        let status = writer.handle_reply(
            &mut Context {
                now,
                calls: &mut self.calls,
                effects,
            },
            reply,
        );
        self.apply_writer_status(now, name, status, effects);
    }

    fn apply_writer_status(
        &mut self,
        now: Now,
        name: &str,
        status: WriterStatus,
        effects: &mut Vec<Effect>,
    ) {
        match status {
            WriterStatus::Active => {}
            WriterStatus::Finished => {
                self.cursors.remove(name);
                self.advance(now, effects);
            }
            WriterStatus::Fenced => self.on_fenced(now, effects),
        }
    }
}

fn reject(ctx: &mut Context, name: &str, op: CursorOp, error: &LogError) {
    match op {
        CursorOp::Create { op_id, .. } | CursorOp::Save { op_id, .. } => {
            ctx.reply_cursor_saved(op_id, name, Err(error.clone()))
        }
        CursorOp::Delete { op_id } => {
            ctx.reply(LogReply::CursorDeleted {
                op_id,
                name: name.to_owned(),
                result: Err(error.clone()),
            });
        }
        CursorOp::Close => {}
    }
}
