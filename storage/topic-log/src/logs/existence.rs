//! Handles `Find`: checks whether a topic exists before its log is opened.

use super::{Effect, TopicLogs, pack_op_id};
use crate::find::{self, Find};
use hulse_events::log::OpId;
use hulse_metadata_store::{MetadataReply, MetadataRequest};
use hulse_model::{TopicName, paths};

impl TopicLogs {
    pub(super) fn find(
        &mut self,
        topic: &TopicName,
        op_id: OpId,
        counts: bool,
        effects: &mut Vec<Effect>,
    ) {
        let number = self.next_find;
        self.next_find = (number + 1) & (u32::MAX >> 2);
        for (index, path) in (0..).zip(find::paths(topic)) {
            let op_id = pack_op_id(0, (number << 2) | index);
            effects.push(Effect::Metadata(MetadataRequest::Get { op_id, path }));
        }
        self.finds
            .insert(number, Find::new(topic.clone(), op_id, counts));
    }

    pub(super) fn handle_find_reply(
        &mut self,
        call_id: u32,
        reply: MetadataReply,
        effects: &mut Vec<Effect>,
    ) {
        let (number, index) = (call_id >> 2, call_id & 3);
        let Some(find) = self.finds.get_mut(&number) else {
            return;
        };
        let reply = match reply {
            MetadataReply::Got { path, result, .. } => find.handle_reply(index, &path, result),
            MetadataReply::Children { result, .. } => find.handle_listing(result),
            _ => None,
        };
        let Some(reply) = reply else {
            return;
        };
        if find.start_listing() {
            let op_id = pack_op_id(0, call_id);
            let path = paths::logs_of(find.topic.namespace());
            return effects.push(Effect::Metadata(MetadataRequest::Children { op_id, path }));
        }
        effects.push(Effect::Reply(find.topic.clone(), reply));
        self.finds.remove(&number);
    }
}
