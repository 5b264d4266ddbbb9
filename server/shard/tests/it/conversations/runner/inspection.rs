//! Transcript lines that inspect broker state without changing it.

use super::clients::describe;
use super::lines::topic_name;
use super::{RunResult, TranscriptRunner};
use hulse_pulsar_wire::proto::base_command::Cmd;

impl TranscriptRunner {
    pub(super) fn show_cursor(&mut self, subscription: &str, topic: &str) -> RunResult<()> {
        let name = topic_name(topic)?;
        let stats = self.broker.topic(&name).ok_or("not in memory")?.stats();
        let found = stats
            .subscriptions
            .into_iter()
            .find(|s| s.name == subscription);
        let found = found.ok_or("no such subscription")?;
        let mark_delete = self.name_of(&name, found.mark_delete);
        let on_disk = self.name_of(&name, found.persisted_mark_delete);
        let mut text = format!(
            "cursor of {subscription} on {topic}: mark {mark_delete}, acked ahead {}, left {}",
            found.individually_acked_entries, found.backlog_entries
        );
        if mark_delete != on_disk {
            text += &format!("; mark on disk {on_disk}");
        }
        self.notes.push(text);
        Ok(())
    }

    pub(super) fn show_consumers(&mut self, subscription: &str, topic: &str) -> RunResult<()> {
        let name = topic_name(topic)?;
        let stats = self.broker.topic(&name).ok_or("not in memory")?.stats();
        let found = stats
            .subscriptions
            .into_iter()
            .find(|s| s.name == subscription);
        for consumer in found.ok_or("no such subscription")?.consumers {
            let handle = self.by_id(consumer.consumer_id)?.name.clone();
            let mut text = format!(
                "{handle}: permits {}, holds {} unacked",
                consumer.permits, consumer.unacked_messages
            );
            if consumer.blocked_on_unacked {
                text += &format!(
                    ", blocked, {} permits put by",
                    consumer.permits_while_blocked
                );
            }
            self.notes.push(text);
        }
        Ok(())
    }

    pub(super) fn show_memory(&mut self, topic: &str) -> RunResult<()> {
        let name = topic_name(topic)?;
        let text = match self.broker.topic(&name) {
            Some(_) => "is in memory",
            None => "is not in memory",
        };
        self.notes.push(format!("{topic} {text}"));
        Ok(())
    }

    pub(super) fn show_socket(&mut self, name: &str) -> RunResult<()> {
        let connection = self.handle(name)?.connection.clone();
        let session = self
            .connections
            .get(&connection)
            .ok_or("not connected")?
            .session;
        let mut names = Vec::new();
        for (command, entry) in self.broker.waiting_in_socket(session) {
            if let Some(Cmd::Message(message)) = &command.cmd {
                names.push(describe(message, &entry).0);
            }
        }
        self.notes
            .push(format!("in the socket of {name} wait {}", names.join(", ")));
        Ok(())
    }
}
