//! The five commands, as steps between the phases of [`Phase`].

use crate::change_log::ChangeLog;
use crate::context::{Mode, Pass, Takeover, Target};
use crate::ledgers::Writer;
use crate::report::Summary;
use crate::state::{State, StateNode};
use crate::{policies, walk};
use anyhow::{Context, Result, bail, ensure};
use hulse_model::NamespaceName;
use hulse_model::paths::cluster::BROKERS;
use hulse_model::paths::{CLUSTER_MARKER, MANAGED_LEDGERS, TOPIC_POLICIES};
use hulse_resources::takeover::Phase;

const NO_BROKER_HAS_RUN: &str = "no broker has run since the takeover: start Hulse's brokers first";
use std::time::Instant;

/// For the expected time: what a cluster on two cores does in a second.
const CHANGES_PER_SECOND: u64 = 8000;
const LEDGERS_PER_SECOND: u64 = 1000;

/// A command of `hulse takeover`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Command {
    /// Reports on the next conversion, and changes nothing.
    Check,
    /// Converts for Hulse's brokers.
    Run,
    /// Restores the nodes of before the last conversion.
    Undo,
    /// Converts for Apache Pulsar's brokers.
    HandBack,
    /// Ends the hold, and deletes the leftovers.
    Finish,
}

impl Target {
    /// The phase during a conversion, and after it.
    fn phases(self) -> (Phase, Phase) {
        match self {
            Target::Hulse => (Phase::TakingOver, Phase::Converted),
            Target::Pulsar => (Phase::HandingBack, Phase::HandedBack),
        }
    }

    fn command(self) -> &'static str {
        match self {
            Target::Hulse => "'hulse takeover run'",
            Target::Pulsar => "'hulse takeover hand-back'",
        }
    }

    fn brokers(self) -> &'static str {
        match self {
            Target::Hulse => "Hulse's brokers",
            Target::Pulsar => "Apache Pulsar's brokers",
        }
    }
}

impl Takeover {
    /// Runs a command. It can be repeated after any error or kill.
    ///
    /// # Errors
    /// A store has failed, or the command does not fit the cluster's phase. Refusals are findings instead.
    pub async fn execute(&self, command: Command) -> Result<Summary> {
        let (mut node, mut summary) = (StateNode::read(self).await?, Summary::default());
        let next = match node.phase() {
            None if self.metadata.get(CLUSTER_MARKER).await?.is_some() => Target::Pulsar,
            None | Some(Phase::TakingOver | Phase::HandedBack) => Target::Hulse,
            Some(_) => Target::Pulsar,
        };
        summary.text = match command {
            Command::Check => self.check(&node, next, &mut summary).await?,
            Command::Run => {
                self.convert(&mut node, Target::Hulse, next, &mut summary)
                    .await?
            }
            Command::HandBack => {
                self.convert(&mut node, Target::Pulsar, next, &mut summary)
                    .await?
            }
            Command::Undo => self.undo(&mut node).await?,
            Command::Finish => self.finish(&mut node).await?,
        };
        summary.phase = node.phase();
        Ok(summary)
    }

    /// Ends the hold in some namespaces. [`Command::Finish`] is still due afterwards.
    ///
    /// # Errors
    /// A store has failed, no topics are held, or a namespace has none of them.
    pub async fn finish_namespaces(&self, namespaces: &[NamespaceName]) -> Result<Summary> {
        let node = StateNode::read(self).await?;
        ensure!(node.phase() != Some(Phase::Converted), NO_BROKER_HAS_RUN);
        ensure!(
            node.phase() == Some(Phase::Held),
            "no takeover holds any topic"
        );
        let known = walk::namespaces_below(&self.metadata, MANAGED_LEDGERS).await?;
        let names = Vec::from_iter(namespaces.iter().map(ToString::to_string));
        for name in &names {
            ensure!(known.contains(name), "{name} has no topics in this cluster");
        }
        policies::release(self, &node, &names).await?;
        Ok(Summary {
            text: format!("the hold has ended in {}", names.join(", ")),
            phase: node.phase(),
            ..Summary::default()
        })
    }

    async fn check(
        &self,
        node: &StateNode<'_>,
        target: Target,
        summary: &mut Summary,
    ) -> Result<String> {
        if node
            .state()
            .is_some_and(|it| it.phase == target.phases().0 && it.change_log.is_some())
        {
            bail!(
                "a conversion is unfinished: run {} or 'hulse takeover undo'",
                target.command()
            );
        }
        let (mut pass, started) = (Pass::new(self, target, Mode::Check), Instant::now());
        pass.reports_expiry =
            target == Target::Hulse || matches!(node.phase(), Some(Phase::Converted | Phase::Held));
        walk::run(&pass, Writer::discarding(), summary).await?;
        // The conversion reads everything twice.
        let writing = pass.counts.changes.get() / CHANGES_PER_SECOND
            + pass.counts.ledgers.get() / LEDGERS_PER_SECOND;
        let seconds = (2 * started.elapsed()).as_secs() + writing + 1;
        summary.expected_seconds = Some(seconds);
        Ok(match summary.refusals {
            0 => format!(
                "{} would convert the cluster for {} in about {seconds} s",
                target.command(),
                target.brokers()
            ),
            _ => format!("{} would refuse", target.command()),
        })
    }

    async fn convert(
        &self,
        node: &mut StateNode<'_>,
        target: Target,
        next: Target,
        summary: &mut Summary,
    ) -> Result<String> {
        let (during, after) = target.phases();
        if target != next {
            ensure!(
                node.phase() != Some(next.phases().0),
                "a conversion is unfinished: run {} or 'hulse takeover undo'",
                next.command()
            );
            if node.phase() == Some(Phase::Converted) {
                walk::check_all_converted(self).await?;
            }
            return Ok(format!(
                "the cluster is already stored for {}",
                target.brokers()
            ));
        }
        let brokers = self.metadata.children(BROKERS).await?;
        if !brokers.is_empty() {
            let pass = Pass::new(self, target, Mode::Survey);
            for broker in brokers {
                pass.refuse(
                    format_args!("broker {broker}"),
                    "it is registered: stop it, or wait for its session to expire",
                );
            }
            summary.refusals = pass.counts.refusals.get();
            return Ok("refused; nothing was changed".to_owned());
        }
        let mut state = match node.state().cloned() {
            Some(state) if state.phase == during => state,
            before => State {
                phase: during,
                previous: node.phase(),
                id: uuid::Uuid::new_v4().simple().to_string(),
                attempt: 0,
                change_log: None,
                earlier_change_logs: before
                    .into_iter()
                    .flat_map(|it| it.earlier_change_logs.into_iter().chain(it.change_log))
                    .collect(),
            },
        };
        if state.change_log.is_none() {
            let prepared = self.prepare(node, &mut state, target, summary).await;
            if !matches!(prepared, Ok(true)) && node.phase() == Some(during) {
                let discarded = self.discard(node, state.clone()).await;
                prepared.and(discarded)?;
            } else {
                prepared?;
            }
            if summary.refusals > 0 {
                return Ok("refused; no topic was changed".to_owned());
            }
        }
        node.write(Some(state.clone()), true).await?;
        self.change_log_of(&state)
            .await?
            .replay(node, false)
            .await?;
        if target == Target::Hulse {
            walk::check_all_converted(self).await?;
        }
        node.write(
            Some(State {
                phase: after,
                ..state
            }),
            true,
        )
        .await?;
        Ok(format!("converted; start {}", target.brokers()))
    }

    /// Writes the change log. Returns false after a refusal.
    async fn prepare(
        &self,
        node: &mut StateNode<'_>,
        state: &mut State,
        target: Target,
        summary: &mut Summary,
    ) -> Result<bool> {
        let mut survey = Pass::new(self, target, Mode::Survey);
        survey.reports_expiry = target == Target::Hulse;
        walk::run(&survey, Writer::discarding(), summary).await?;
        if summary.refusals > 0 {
            return Ok(false);
        }
        state.attempt += 1;
        node.write(Some(state.clone()), true).await?;
        if state.attempt > 1 {
            self.ledgers
                .delete_tagged(|tag| state.has_abandoned(tag))
                .await?;
        }
        let pass = Pass::new(self, target, Mode::Convert(state.tag()));
        let writer = pass
            .create_ledger(None, true)
            .await
            .context("the change log")?;
        state.change_log = Some(walk::run(&pass, writer, summary).await?);
        Ok(summary.refusals == 0)
    }

    async fn change_log_of(&self, state: &State) -> Result<ChangeLog<'_>> {
        let ledger = state.change_log.context("there is no change log")?;
        ChangeLog::open(self, ledger)
            .await?
            .with_context(|| format!("the change log, ledger {ledger}, has been deleted"))
    }

    /// Deletes the ledgers of a conversion whose nodes all have their old values, and returns to the phase before.
    async fn discard(&self, node: &mut StateNode<'_>, state: State) -> Result<()> {
        let state = State {
            attempt: state.attempt + 1,
            change_log: None,
            ..state
        };
        node.write(Some(state.clone()), false).await?;
        self.ledgers
            .delete_tagged(|tag| state.has_abandoned(tag))
            .await?;
        // Without its change log, a takeover can no longer be undone.
        let previous = state.previous.map(|it| {
            if it == Phase::Converted {
                Phase::Held
            } else {
                it
            }
        });
        node.write(
            previous.map(|phase| State {
                phase,
                previous: None,
                ..state
            }),
            false,
        )
        .await
    }

    async fn undo(&self, node: &mut StateNode<'_>) -> Result<String> {
        let Some(state) = node.state().cloned() else {
            return Ok("there is nothing to undo".to_owned());
        };
        let (phase, owner) = match state.phase {
            Phase::TakingOver | Phase::Converted => (Phase::TakingOver, Target::Pulsar),
            Phase::HandingBack => (Phase::HandingBack, Target::Hulse),
            Phase::Held | Phase::Finished => {
                bail!(
                    "Hulse's brokers have run, so the saved nodes lack their messages and acks: use 'hulse takeover hand-back'"
                )
            }
            Phase::HandedBack => bail!(
                "the cluster is stored for Apache Pulsar's brokers: to return to Hulse, use 'hulse takeover run'"
            ),
        };
        let state = State { phase, ..state };
        if state.change_log.is_some() {
            let change_log = self.change_log_of(&state).await?;
            node.write(Some(state.clone()), true).await?;
            change_log.replay(node, true).await?;
        }
        self.discard(node, state).await?;
        Ok(format!("undone; start {}", owner.brokers()))
    }

    async fn finish(&self, node: &mut StateNode<'_>) -> Result<String> {
        let mut state = node
            .state()
            .cloned()
            .context("the cluster has not been taken over or handed back")?;
        match state.phase {
            Phase::Converted => bail!(NO_BROKER_HAS_RUN),
            Phase::TakingOver | Phase::HandingBack => {
                state.phase.check_serving().map_err(anyhow::Error::msg)?
            }
            Phase::Held => {
                node.write(Some(state.clone()), false).await?;
                let all = walk::namespaces_below(&self.metadata, TOPIC_POLICIES).await?;
                policies::release(self, node, &all).await?;
                state.phase = Phase::Finished;
            }
            Phase::Finished | Phase::HandedBack => {}
        }
        let mut deleted = 0;
        for ledger in std::mem::take(&mut state.earlier_change_logs)
            .into_iter()
            .chain(state.change_log.take())
        {
            if let Some(change_log) = ChangeLog::open(self, ledger).await? {
                change_log.delete(&mut deleted).await?;
            }
        }
        node.write(Some(state), false).await?;
        Ok(format!("finished; leftover ledgers deleted: {deleted}"))
    }
}
