//! Deleting topics. What a crash interrupts is finished at the next start (`unfinished.rs`).

use super::unfinished::is_changing;
use crate::http::Pages;
use crate::http::admin::{Call, is_forced, refused};
use crate::http::answer::Answer;
use hulse_events::{Refusal, RefusalCode, SchemaAsk, schema_home};
use hulse_model::{Domain, TopicName};
use hulse_resources::Question;
use serde_json::Value;
use std::fmt::Display;

impl Pages {
    /// Deletes a topic, or one with all its partitions; one that has producers or consumers only if that is forced.
    pub(crate) async fn delete_topic(
        &self,
        topic: TopicName,
        with_partitions: bool,
        call: &Call<'_>,
    ) -> Answer {
        let force = is_forced(call);
        let Some(_claim) = self.claims.claim(&topic) else {
            return is_changing(&topic);
        };
        // Of a topic that is not stored nothing is left by a crash.
        let is_stored = with_partitions || topic.domain() == Domain::Persistent;
        let noted = match is_stored {
            true => self.note(&topic).await,
            false => Ok(false),
        };
        let is_first = match noted {
            Ok(is_first) => is_first,
            Err(no) => return refused(&no),
        };
        let result = match with_partitions {
            true => {
                let deleted = self.delete_partitioned(&topic, force).await;
                // What belonged to it went before its record.
                deleted.map(|()| Left::Nothing)
            }
            false => self.delete_plain(&topic, force).await,
        };
        match result {
            Ok(left) => {
                self.end_deletion(&topic, left).await;
                Answer::nothing(204)
            }
            Err(Stopped::Untouched(answer)) => {
                self.forget_own_note(&topic, is_first).await;
                answer
            }
            // Its schemas may be there all the same; they go, as in Pulsar.
            Err(Stopped::Missing(answer)) => {
                self.end_deletion(&topic, Left::Belongings).await;
                answer
            }
            Err(Stopped::Halfway(answer)) => answer,
        }
    }

    async fn delete_plain(&self, topic: &TopicName, force: bool) -> Result<Left, Stopped> {
        let expected = Question::ExpectPlain {
            topic: topic.clone(),
        };
        let expected = self.house.clerk.ask(expected).await;
        expected.map_err(|no| Stopped::Untouched(refused(&no)))?;
        // Its shard forgets the schemas as soon as the log is gone: before anybody can bring new ones.
        let deleted = self.finder.delete(topic.clone(), force).await;
        match deleted {
            Ok(()) if topic.domain() == Domain::Persistent => Ok(Left::Policies),
            Ok(()) => Ok(Left::Belongings),
            Err(refusal) if refusal.code == RefusalCode::TopicNotFound => {
                Err(Stopped::Missing(Answer::refusal(&refusal)))
            }
            Err(refusal) => Err(stopped(&refusal)),
        }
    }

    /// In two phases: the mark keeps clients that come back from making partitions again while the others are deleted. It is
    /// only taken away where all of them are there still; otherwise the next try, or the next start, goes on.
    pub(super) async fn delete_partitioned(
        &self,
        topic: &TopicName,
        force: bool,
    ) -> Result<(), Stopped> {
        if !force {
            // Also before the mark: the next start goes on where it finds one, and then nobody is here who would be asked.
            let partitions = match self.finder.find(topic.clone(), false).await {
                Ok(count) => count,
                // Or one that is marked already, whose deletion goes on.
                Err(no) if no.is_missing_topic() => 0,
                Err(no) => return Err(Stopped::Untouched(Answer::of_topic(topic, &no))),
            };
            let partitions: Vec<TopicName> = topic.partitions(partitions).collect();
            self.expect_all_unused(&partitions).await?;
        }
        let mark = |deleted| Question::MarkPartitioned {
            topic: topic.clone(),
            deleted,
        };
        let known = self.house.clerk.ask(mark(true)).await;
        let known = known.map_err(|no| Stopped::Untouched(refused(&no)))?;
        // Partitions that are not stored end with their last user.
        let kept = match topic.domain() {
            Domain::Persistent => known.get("partitions").and_then(Value::as_u64),
            Domain::NonPersistent => None,
        };
        let kept = kept.and_then(|count| u32::try_from(count).ok());
        let kept = topic.partitions(kept.unwrap_or_default());
        let was_marked = known.get("wasMarked") == Some(&Value::Bool(true));
        match self.delete_all(kept.collect(), force).await {
            Ok(()) => {}
            Err(Stopped::Untouched(answer)) if !was_marked => {
                if let Err(no) = self.house.clerk.ask(mark(false)).await {
                    tracing::warn!(
                        "{topic} stays marked as being deleted, though it is in use: {no}. Nobody new finds it until it is \
                         deleted and made again"
                    );
                }
                return Err(Stopped::Untouched(answer));
            }
            Err(
                Stopped::Untouched(answer) | Stopped::Missing(answer) | Stopped::Halfway(answer),
            ) => {
                return Err(Stopped::Halfway(answer));
            }
        }
        // As long as the record refuses newcomers: what they bring must not be forgotten.
        let forgotten = match (topic.domain(), self.forget_policies(topic).await) {
            (Domain::Persistent, Ok(())) => self.forget_schemas(topic).await,
            (Domain::NonPersistent, Ok(())) => self.forget_unused_schemas(topic).await,
            (_, problem) => problem,
        };
        if let Err(problem) = forgotten {
            return Err(Stopped::Halfway(Answer::refused(503, &problem)));
        }
        let forgetting = Question::ForgetPartitioned {
            topic: topic.clone(),
        };
        let forgotten = self.house.clerk.ask(forgetting).await;
        forgotten.map_err(|no| Stopped::Halfway(refused(&no)))?;
        Ok(())
    }

    /// All of these partitions, or none if one is in use.
    async fn delete_all(&self, partitions: Vec<TopicName>, force: bool) -> Result<(), Stopped> {
        if !force {
            self.expect_all_unused(&partitions).await?;
        }
        let mut is_touched = false;
        for partition in partitions {
            match self.finder.delete(partition, force).await {
                Ok(()) => is_touched = true,
                Err(refusal) if refusal.code == RefusalCode::TopicNotFound => {}
                Err(refusal) if is_touched => {
                    return Err(Stopped::Halfway(Answer::refusal(&refusal)));
                }
                Err(refusal) => return Err(stopped(&refusal)),
            }
        }
        Ok(())
    }

    async fn expect_all_unused(&self, partitions: &[TopicName]) -> Result<(), Stopped> {
        for partition in partitions {
            let unused = self.expect_unused(partition).await;
            unused.map_err(|refusal| Stopped::Untouched(Answer::refusal(&refusal)))?;
        }
        Ok(())
    }

    /// Refuses a topic that has clients, in the words of the topic itself. One that sleeps has none, and sleeps on.
    async fn expect_unused(&self, topic: &TopicName) -> Result<(), Refusal> {
        let figures = self.figures_awake(topic).await;
        let figures = figures.ok_or_else(|| {
            let text = format!("the desk of {topic} does not answer in time; try again");
            Refusal::new(RefusalCode::ServiceNotReady, text)
        })?;
        let is_used = figures.is_some_and(|figures| {
            let stats = &figures.stats;
            let mut subscriptions = stats.subscriptions.iter();
            !stats.producers.is_empty()
                || stats.newcomers > 0
                || subscriptions.any(|subscription| !subscription.consumers.is_empty())
        });
        match is_used {
            true => {
                let text = "Topic has active producers/subscriptions";
                Err(Refusal::new(RefusalCode::NotAllowedError, text))
            }
            false => Ok(()),
        }
    }

    /// The topic is gone, and with it what belongs to it. Where that fails, the note stays, and the next start does it.
    async fn end_deletion(&self, topic: &TopicName, left: Left) {
        let forgotten = match left {
            Left::Nothing => Ok(()),
            Left::Policies => self.forget_policies(topic).await,
            Left::Belongings => self.forget_belongings(topic).await,
        };
        match forgotten {
            Ok(()) => self.forget_note(topic).await,
            Err(problem) => tracing::warn!("{problem}"),
        }
    }

    async fn forget_policies(&self, topic: &TopicName) -> Result<(), String> {
        let forgetting = Question::ForgetTopicPolicies {
            topic: topic.clone(),
        };
        let forgotten = self.house.clerk.ask(forgetting).await;
        let not_yet = |no| format!("{topic} is deleted, its policies are not yet: {no}");
        forgotten.map(drop).map_err(not_yet)
    }

    /// The policies of a topic that is gone and the history of its schemas. A partition shares both with the others, and one that
    /// somebody made anew has its own.
    pub(crate) async fn forget_belongings(&self, topic: &TopicName) -> Result<(), String> {
        if topic.partition().is_some() {
            return Ok(());
        }
        if topic.domain() == Domain::Persistent && self.is_stored(topic).await? {
            return Ok(());
        }
        self.forget_policies(topic).await?;
        self.forget_unused_schemas(topic).await
    }

    /// A non-persistent topic shares them with a persistent one of its name; and somebody may have made the topic anew.
    async fn forget_unused_schemas(&self, topic: &TopicName) -> Result<(), String> {
        let home = schema_home(topic).map_err(|error| schemas_left(topic, error))?;
        match self.is_stored(&home).await? {
            true => Ok(()),
            false => self.forget_schemas(topic).await,
        }
    }

    async fn is_stored(&self, topic: &TopicName) -> Result<bool, String> {
        let asked = Question::IsStored {
            topic: topic.clone(),
        };
        let stored = self.house.clerk.ask(asked).await;
        let stored = stored.map_err(|no| schemas_left(topic, no))?;
        Ok(stored == Value::Bool(true))
    }

    async fn forget_schemas(&self, topic: &TopicName) -> Result<(), String> {
        let ask = SchemaAsk::Delete { forget: true };
        let forgotten = self.finder.schema(topic, ask).await;
        forgotten.map_err(|refusal| schemas_left(topic, refusal.message))?;
        Ok(())
    }
}

fn schemas_left(topic: &TopicName, problem: impl Display) -> String {
    format!("{topic} is deleted, its schemas are not yet: {problem}")
}

/// What is still to be forgotten of a topic that is deleted.
enum Left {
    Nothing,
    Policies,
    /// Its schemas too.
    Belongings,
}

/// Why a deletion ended early.
pub(super) enum Stopped {
    /// Nothing of the topic was touched.
    Untouched(Answer),
    /// There is no such topic.
    Missing(Answer),
    /// Perhaps something is gone already.
    Halfway(Answer),
}

fn stopped(refusal: &Refusal) -> Stopped {
    let answer = Answer::refusal(refusal);
    match refusal.code {
        // In use.
        RefusalCode::NotAllowedError => Stopped::Untouched(answer),
        _ => Stopped::Halfway(answer),
    }
}
