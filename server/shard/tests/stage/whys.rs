//! What `hulse why` says, in the middle of a conversation.

use super::lines::topic_name;
use super::{Played, Stage};
use hulse_events::{TaskResult, TopicTask, Why};
use hulse_model::{Position, TopicName};

impl Stage {
    /// The answer may come later.
    pub(super) fn ask_why(
        &mut self,
        topic: &str,
        subscription: Option<&str>,
        label: Option<&str>,
    ) -> Played<()> {
        let topic = topic_name(topic)?;
        let message = label
            .map(|label| self.place_of(&topic, label))
            .transpose()?;
        let task = TopicTask::Explain {
            subscription: subscription.map(str::to_owned),
            message: message.map(|position| (position, None)),
        };
        self.asked_why.push(topic.clone());
        self.house
            .give_task(self.asked_why.len() as u64, topic, task);
        Ok(())
    }

    fn place_of(&self, topic: &TopicName, label: &str) -> Played<Position> {
        let mut known = self.places.iter();
        let found = known.find(|((of, _), there)| of == topic && *there == label);
        let ((_, position), _) = found.ok_or(format!("nobody has {label}"))?;
        Ok(*position)
    }

    pub(super) fn note_why(&mut self) {
        for (request_id, answer) in self.house.take_answers() {
            let Some(topic) = (request_id as usize)
                .checked_sub(1)
                .and_then(|at| self.asked_why.get(at))
            else {
                continue;
            };
            let lines = match answer {
                Ok(TaskResult::Why(all)) if all.is_empty() => {
                    vec!["nobody waits for anything".to_owned()]
                }
                Ok(TaskResult::Why(all)) => {
                    all.iter().map(|why| self.line_of(topic, why)).collect()
                }
                other => vec![format!("nobody knows why: {other:?}")],
            };
            self.notes.extend(lines);
        }
    }

    fn line_of(&self, topic: &TopicName, why: &Why) -> String {
        let of = why.position.map(|position| {
            let place = (topic.clone(), position);
            let label = self.places.get(&place).map_or("a message", String::as_str);
            format!(", {label}")
        });
        let words = why.text.split(' ');
        let words = words.map(|word| self.label_of(topic, word).unwrap_or(word));
        format!(
            "{}{}: {} ({})",
            why.about,
            of.unwrap_or_default(),
            words.collect::<Vec<_>>().join(" "),
            why.reason
        )
    }

    /// Of a word that is the position of a message.
    fn label_of(&self, topic: &TopicName, word: &str) -> Option<&str> {
        let mut known = self.places.iter();
        let found = known.find(|((of, at), _)| of == topic && at.to_string() == word);
        found.map(|(_, label)| label.as_str())
    }
}
