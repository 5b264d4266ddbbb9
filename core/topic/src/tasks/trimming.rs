//! The task of trimming at once; a topic trims by itself whenever it may.

use super::unreadable;
use crate::Topic;
use crate::turn::{Asker, Quest, Turn};
use hulse_events::{LogError, LogRequest, TaskResult};
use hulse_model::Position;

impl Topic {
    /// What no durable subscription needs may go; without any, everything, dead letters only if that is meant.
    pub(super) fn trim_for(&mut self, asker: Asker, regardless: bool, turn: &mut Turn<'_>) {
        let up_to = match self.unclaimed_after() {
            Some(_) if regardless => Position::LATEST,
            _ => self.needed_by_nobody(),
        };
        let ticket = turn.ticket();
        turn.errands.quests.insert(ticket, Quest::Trim(asker));
        turn.ask(LogRequest::TrimNow {
            ticket,
            up_to,
            regardless,
            open_too: false,
        });
    }

    /// What may go has gone.
    pub(crate) fn trim_done(
        &mut self,
        ticket: u64,
        result: Result<(), LogError>,
        turn: &mut Turn<'_>,
    ) {
        if let Some(Quest::Trim(asker)) = turn.errands.quests.remove(&ticket) {
            let result = result.map(|()| TaskResult::Done);
            asker.end_task(result.map_err(|error| unreadable(&error)), turn);
        }
    }
}
