//! Whether a topic is there, asked before its log is opened.

use super::{Effect, TopicLogs, join};
use crate::find::{self, Find};
use hulse_events::log::Ticket;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::TopicName;

impl TopicLogs {
    pub(super) fn find(&mut self, topic: &TopicName, ticket: Ticket, effects: &mut Vec<Effect>) {
        let number = self.next_find;
        self.next_find = (number + 1) & (u32::MAX >> 2);
        for (which, path) in (0..).zip(find::paths(topic)) {
            let ticket = join(0, (number << 2) | which);
            effects.push(Effect::Metadata(MetadataRequest::Get { ticket, path }));
        }
        self.finds.insert(number, Find::new(topic.clone(), ticket));
    }

    pub(super) fn found(&mut self, tag: u32, reply: MetadataReply, effects: &mut Vec<Effect>) {
        let MetadataReply::Got { path, result, .. } = reply else {
            return;
        };
        let (number, which) = (tag >> 2, tag & 3);
        let Some(find) = self.finds.get_mut(&number) else {
            return;
        };
        if let Some(reply) = find.answered(which, &path, result) {
            effects.push(Effect::Reply(find.topic.clone(), reply));
            self.finds.remove(&number);
        }
    }
}
