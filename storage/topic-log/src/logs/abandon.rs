//! Stops logs without using storage, when the broker has lost the right to write them.

use super::{Effect, TopicLogs};
use hulse_events::LogError;
use hulse_model::{Now, TopicName};

impl TopicLogs {
    /// Fails all pending requests of the matching topics and closes their logs, which reply with
    /// `Lost`. The next owner recovers them as after a crash.
    pub fn abandon(
        &mut self,
        now: Now,
        predicate: impl Fn(&TopicName) -> bool,
        effects: &mut Vec<Effect>,
    ) {
        let matching = self.logs.iter().filter(|(_, log)| predicate(&log.topic));
        let mut numbers: Vec<u32> = matching.map(|(number, _)| *number).collect();
        numbers.sort_unstable();
        for number in numbers {
            self.drive(number, effects, |machine, out| machine.on_fenced(now, out));
        }
        for (_, find) in self.finds.extract_if(.., |_, find| predicate(&find.topic)) {
            let reply = find.failed(LogError::Fenced(find.topic.to_string()));
            effects.push(Effect::Reply(find.topic, reply));
        }
    }
}
