//! A partitioned topic that grows.

use super::unfinished::is_changing;
use crate::http::Pages;
use crate::http::admin::refused;
use crate::http::answer::Answer;
use hulse_events::{SeekTarget, TopicTask};
use hulse_model::{Domain, Position, TopicName};
use hulse_resources::Question;

impl Pages {
    /// Adds partitions. Whoever has a subscription on the first one has it on the new ones too, from their first message
    /// on: consumers hear of new partitions later than producers do.
    pub(crate) async fn grow(&self, topic: TopicName, partitions: u32) -> Answer {
        let Some(_claim) = self.claims.claim(&topic) else {
            return is_changing(&topic);
        };
        let most = self.house.settings.partitions_per_topic_max;
        let grown = self.grow_claimed(&topic, partitions, most).await;
        grown.map_or_else(|answer| answer, |()| Answer::nothing(204))
    }

    /// The partitions come first, then their subscriptions, then everybody hears of them. What stops in between is noted: the
    /// next try goes on, or the next start.
    pub(super) async fn grow_claimed(
        &self,
        topic: &TopicName,
        partitions: u32,
        most: u32,
    ) -> Result<(), Answer> {
        let prepare = Question::PreparePartitions {
            topic: topic.clone(),
            partitions,
            most,
        };
        let update = Question::UpdatePartitions {
            topic: topic.clone(),
            partitions,
        };
        self.house
            .clerk
            .ask(prepare)
            .await
            .map_err(|no| refused(&no))?;
        if topic.domain() == Domain::Persistent {
            self.copy_subscriptions(topic, partitions).await?;
        }
        self.house
            .clerk
            .ask(update)
            .await
            .map_err(|no| refused(&no))?;
        self.forget_note(topic).await;
        Ok(())
    }

    /// The durable subscriptions of the first partition, on all that do not have them (also on old ones, as with Pulsar).
    async fn copy_subscriptions(&self, topic: &TopicName, partitions: u32) -> Result<(), Answer> {
        let named = |index| {
            let name = topic.partition_name(index);
            name.map_err(|error| Answer::refused(412, &error.to_string()))
        };
        let figures = self.close_figures(&named(0)?).await?;
        let closely = figures.details.subscriptions;
        let kept = figures.stats.subscriptions.into_iter().zip(closely);
        let kept: Vec<_> = kept.filter(|(stats, _)| stats.is_durable).collect();
        for index in 1..partitions {
            for (stats, details) in &kept {
                let task = TopicTask::Subscribe {
                    subscription: stats.name.clone(),
                    start: SeekTarget::Id(Position::EARLIEST, None),
                    properties: details.properties.clone(),
                    is_replicated: details.is_replicated,
                };
                self.task(&named(index)?, task).await?;
            }
        }
        Ok(())
    }
}
