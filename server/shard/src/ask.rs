//! Questions about a shard itself: what people and dashboards want to know, and the farewell.

use crate::{Shard, ShardOutputs, Work};
use hulse_managed_ledger::LogDetails;
use hulse_model::{NamespaceName, Now, TopicName};
use hulse_topic::{Topic, TopicDetails, TopicStats};
use hulse_topic_log::Stats as TopicLogStats;
use hulse_topic_manager::{DeskInput, TopicFigures};

/// Topics, subscriptions, producers and consumers that are described in one turn: nobody is served meanwhile, and each takes
/// a microsecond or two.
const DESCRIBED_AT_ONCE: usize = 400;

/// Names that are told in one turn.
const NAMED_AT_ONCE: usize = 4000;

/// A question. `id` is echoed.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum ShardAsk {
    /// Are you taking turns? Answer: `Here`.
    Ping { id: u64 },
    /// The figures of some topics, awake or asleep: the first ones whose names come after `last`. Answer: `Figures`.
    Figures { id: u64, last: Option<TopicName> },
    /// The same of these topics, as far as one turn goes: who asks goes on after the last one told. Those of which there is
    /// nothing to say are left out. Answer: `Figures`.
    FiguresOf { id: u64, topics: Vec<TopicName> },
    /// The names of the topics that `Figures` tells of: the first ones after `last`. Answer: `Known`.
    Known { id: u64, last: Option<TopicName> },
    /// The names of all topics in memory. Answer: `Awake`.
    Awake { id: u64 },
    /// The figures of one topic. Answer: `Topic`.
    Topic { id: u64, topic: TopicName },
    /// The names of the namespace's non-persistent topics that have producers or consumers. Answer: `Passing`.
    Passing { id: u64, namespace: NamespaceName },
    /// How many messages do consumers hold unacknowledged? Answer: `Unacked`.
    Unacked { id: u64 },
    /// Hold all topics to their backlog quotas now. Answer: `Here`, when that was begun.
    CheckBacklogs { id: u64 },
    /// The process is about to end: tell everyone, save everything. No answer; [`Shard::is_idle`] tells when.
    Shutdown,
}

/// An answer.
#[derive(Clone, Debug)]
#[expect(missing_docs, reason = "each variant's text explains its fields")]
pub enum ShardAnswer {
    /// To `Ping` and `CheckBacklogs`.
    Here { id: u64 },
    /// To `Figures`, in the order of their names. With the last ones come those of the logs; without them there may be more
    /// topics.
    Figures {
        id: u64,
        topics: Vec<TopicFigures>,
        logs: Option<TopicLogStats>,
    },
    /// To `Known`, sorted. None: there are no more.
    Known { id: u64, topics: Vec<TopicName> },
    /// To `Awake`, sorted.
    Awake { id: u64, topics: Vec<TopicName> },
    /// To `Topic`; `None` if it is not in memory.
    Topic {
        id: u64,
        figures: Option<Box<CloseFigures>>,
    },
    /// To `Passing`, sorted.
    Passing { id: u64, topics: Vec<String> },
    /// To `Unacked`.
    Unacked { id: u64, messages: u64 },
}

/// One topic's figures, seen closely.
#[derive(Clone, Debug)]
pub struct CloseFigures {
    /// What its own room counts.
    pub stats: TopicStats,
    /// More of that.
    pub details: TopicDetails,
    /// What its log knows.
    pub log: LogDetails,
}

impl Shard {
    /// True when nothing is in memory that is not saved: after `Shutdown`, the time to go.
    #[must_use]
    pub fn is_idle(&self) -> bool {
        self.desk.is_idle() && self.schemas.is_idle()
    }

    pub(crate) fn asked(&mut self, now: Now, ask: ShardAsk, outputs: &mut ShardOutputs) {
        match ask {
            ShardAsk::Ping { id } => outputs.answers.push(ShardAnswer::Here { id }),
            ShardAsk::Figures { id, last } => {
                let (topics, are_all) = some_of(self.desk.figures(now, last.as_ref()));
                let logs = are_all.then(|| self.logs.stats());
                let answer = ShardAnswer::Figures { id, topics, logs };
                outputs.answers.push(answer);
            }
            ShardAsk::FiguresOf { id, topics } => {
                let all = topics
                    .iter()
                    .filter_map(|one| self.desk.figures_of(now, one));
                let (topics, _) = some_of(all);
                let logs = None;
                let answer = ShardAnswer::Figures { id, topics, logs };
                outputs.answers.push(answer);
            }
            ShardAsk::Known { id, last } => {
                let some = self.desk.known(last.as_ref()).take(NAMED_AT_ONCE);
                let topics = some.cloned().collect();
                outputs.answers.push(ShardAnswer::Known { id, topics });
            }
            ShardAsk::Awake { id } => {
                let names = self.desk.topics().map(|topic| topic.name().clone());
                let mut topics: Vec<TopicName> = names.collect();
                topics.sort_unstable();
                outputs.answers.push(ShardAnswer::Awake { id, topics });
            }
            ShardAsk::Topic { id, topic } => {
                let figures = self.desk.topic(&topic).map(|found| {
                    Box::new(CloseFigures {
                        stats: found.stats_at(now),
                        details: found.details(),
                        log: self.logs.details(&topic).unwrap_or_default(),
                    })
                });
                outputs.answers.push(ShardAnswer::Topic { id, figures });
            }
            ShardAsk::Passing { id, namespace } => {
                let here = self.desk.topics().filter(|topic| topic.passes_now());
                let here = here.filter(|topic| topic.name().namespace() == &namespace);
                let mut topics: Vec<String> = here.map(|topic| topic.name().to_string()).collect();
                topics.sort();
                outputs.answers.push(ShardAnswer::Passing { id, topics });
            }
            ShardAsk::Unacked { id } => {
                let messages = self.desk.topics().map(Topic::unacked).sum();
                outputs.answers.push(ShardAnswer::Unacked { id, messages });
            }
            ShardAsk::CheckBacklogs { id } => {
                self.work.push_back(Work::Desk(DeskInput::BacklogsToCheck));
                outputs.answers.push(ShardAnswer::Here { id });
            }
            ShardAsk::Shutdown => self.work.push_back(Work::Desk(DeskInput::ShutdownBegan)),
        }
    }
}

/// As many as others can wait for, and whether none come after them.
fn some_of(all: impl Iterator<Item = TopicFigures>) -> (Vec<TopicFigures>, bool) {
    let (mut topics, mut described) = (Vec::new(), 0);
    for figures in all {
        let subscriptions = &figures.stats.subscriptions;
        let consumers = subscriptions.iter().map(|one| one.consumers.len());
        described += 1 + subscriptions.len() + consumers.sum::<usize>();
        described += figures.stats.producers.len();
        topics.push(figures);
        if described >= DESCRIBED_AT_ONCE {
            return (topics, false);
        }
    }
    (topics, true)
}
