//! Handles `Find`: checks whether a topic exists before its log is opened.

use super::{Effect, TopicLogs, pack_op_id};
use crate::find::{self, Find};
use hulse_events::log::OpId;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::TopicName;

impl TopicLogs {
    pub(super) fn find(&mut self, topic: &TopicName, op_id: OpId, effects: &mut Vec<Effect>) {
        let number = self.next_find;
        self.next_find = (number + 1) & (u32::MAX >> 2);
        for (index, path) in (0..).zip(find::paths(topic)) {
            let op_id = pack_op_id(0, (number << 2) | index);
            effects.push(Effect::Metadata(MetadataRequest::Get { op_id, path }));
        }
        self.finds.insert(number, Find::new(topic.clone(), op_id));
    }

    pub(super) fn handle_find_reply(
        &mut self,
        call_id: u32,
        reply: MetadataReply,
        effects: &mut Vec<Effect>,
    ) {
        let MetadataReply::Got { path, result, .. } = reply else {
            return;
        };
        let (number, index) = (call_id >> 2, call_id & 3);
        let Some(find) = self.finds.get_mut(&number) else {
            return;
        };
        if let Some(reply) = find.handle_reply(index, &path, result) {
            effects.push(Effect::Reply(find.topic.clone(), reply));
            self.finds.remove(&number);
        }
    }
}
