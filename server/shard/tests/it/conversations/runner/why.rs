//! Transcript lines that show the output of `hulse why`.

use super::lines::topic_name;
use super::{RunResult, TranscriptRunner};
use hulse_events::{AdminOp, AdminResult, Explanation};
use hulse_model::{Position, TopicName};

impl TranscriptRunner {
    /// The response may arrive after a later line.
    pub(super) fn request_explanation(
        &mut self,
        topic: &str,
        subscription: Option<&str>,
        label: Option<&str>,
    ) -> RunResult<()> {
        let topic = topic_name(topic)?;
        let message = label
            .map(|label| self.position_of(&topic, label))
            .transpose()?;
        let op = AdminOp::Explain {
            subscription: subscription.map(str::to_owned),
            message: message.map(|position| (position, None)),
        };
        self.explained_topics.push(topic.clone());
        self.broker
            .submit_admin_op(self.explained_topics.len() as u64, topic, op);
        Ok(())
    }

    fn position_of(&self, topic: &TopicName, label: &str) -> RunResult<Position> {
        let mut known = self.labels.iter();
        let found = known
            .find(|((entry_topic, _), entry_label)| entry_topic == topic && *entry_label == label);
        let ((_, position), _) = found.ok_or(format!("unknown message {label}"))?;
        Ok(*position)
    }

    pub(super) fn record_explanations(&mut self) {
        for (request_id, response) in self.broker.take_admin_responses() {
            let Some(topic) = (request_id as usize)
                .checked_sub(1)
                .and_then(|at| self.explained_topics.get(at))
            else {
                continue;
            };
            let lines = match response {
                Ok(AdminResult::Explanations(all)) if all.is_empty() => {
                    vec!["nobody waits for anything".to_owned()]
                }
                Ok(AdminResult::Explanations(all)) => all
                    .iter()
                    .map(|explanation| self.line_of(topic, explanation))
                    .collect(),
                other => vec![format!("nobody knows why: {other:?}")],
            };
            self.notes.extend(lines);
        }
    }

    fn line_of(&self, topic: &TopicName, explanation: &Explanation) -> String {
        let suffix = explanation.position.map(|position| {
            let key = (topic.clone(), position);
            let label = self.labels.get(&key).map_or("a message", String::as_str);
            format!(", {label}")
        });
        let words = explanation.text.split(' ');
        let words = words.map(|word| self.label_of(topic, word).unwrap_or(word));
        format!(
            "{}{}: {} ({})",
            explanation.about,
            suffix.unwrap_or_default(),
            words.collect::<Vec<_>>().join(" "),
            explanation.reason
        )
    }

    /// The entry label, if `word` is a known position.
    fn label_of(&self, topic: &TopicName, word: &str) -> Option<&str> {
        let mut known = self.labels.iter();
        let found =
            known.find(|((entry_topic, at), _)| entry_topic == topic && at.to_string() == word);
        found.map(|(_, label)| label.as_str())
    }
}
