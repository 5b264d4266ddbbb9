//! Transactions. A site always has a few open ones, which its producers and consumers join at random,
//! so that each spans several topics and subscriptions.

use super::connection::{Client, Failure, Result};
use super::library::Library;
use crate::dice;
use crate::world::{Phase, World, eventually};
use hulse_pulsar_wire::proto::base_command::Cmd;
use hulse_pulsar_wire::proto::*;
use hulse_reference_model::Log;
use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::Duration;
use tokio::time::{sleep, timeout};

/// The transactions that can be joined.
#[derive(Default)]
pub struct Pool(RefCell<Vec<Rc<Transaction>>>);

pub struct Transaction {
    /// The model's number for it.
    pub number: usize,
    pub id: (u64, u64),
    client: Rc<Client>,
    site: usize,
    unfinished_parts: Cell<usize>,
    has_failed: Cell<bool>,
    /// Set when the application is done with it.
    is_committed: Cell<Option<bool>>,
}

/// A send or an ack in a transaction. Unless it succeeds, the transaction is aborted.
pub struct Part {
    pub transaction: Rc<Transaction>,
    has_succeeded: bool,
}

impl Part {
    pub fn succeed(mut self) {
        self.has_succeeded = true;
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        self.transaction.unfinished_parts.update(|it| it - 1);
        self.transaction
            .has_failed
            .update(|it| it || !self.has_succeeded);
    }
}

impl Pool {
    pub async fn run(self: Rc<Self>, client: Rc<Client>, site: usize) {
        while client.world.phase() <= Phase::Faults {
            if site > 0 || client.world.may_begin_transactions.get() {
                client
                    .world
                    .spawn_application(site, Rc::clone(&self).run_one(Rc::clone(&client), site));
            }
            dice::pause(
                client
                    .world
                    .plan
                    .choose("transaction interval", &[150, 900, 900]),
            )
            .await;
        }
    }

    /// Sometimes registers a log, or its subscription, with an open transaction.
    pub async fn join(
        &self,
        library: Library,
        log: Log,
        subscription: Option<&str>,
    ) -> Option<Part> {
        let open = Vec::from_iter(
            self.0
                .borrow()
                .iter()
                .filter(|it| it.site == log.site)
                .cloned(),
        );
        if open.is_empty() || !library.has_transactions() || dice::one_in(2) {
            return None;
        }
        let transaction = dice::pick(&open);
        transaction.unfinished_parts.update(|it| it + 1);
        let part = Part {
            transaction,
            has_succeeded: false,
        };
        let (topic, (most, least)) = (format!("persistent://{}", log.name()), part.transaction.id);
        let command = |id| match subscription {
            None => Cmd::AddPartitionToTxn(CommandAddPartitionToTxn {
                request_id: Some(id),
                txnid_most_bits: Some(most),
                txnid_least_bits: Some(least),
                partitions: vec![topic],
                scalable: None,
            }),
            Some(name) => Cmd::AddSubscriptionToTxn(CommandAddSubscriptionToTxn {
                request_id: Some(id),
                txnid_most_bits: Some(most),
                txnid_least_bits: Some(least),
                subscription: vec![Subscription {
                    topic: Some(topic),
                    subscription: Some(name.to_owned()),
                }],
                scalable: None,
            }),
        };
        let asked = ask(&part.transaction.client, log.site, most, command);
        timeout(Duration::from_secs(1), asked).await.ok()?.ok()?;
        Some(part)
    }

    async fn run_one(self: Rc<Self>, client: Rc<Client>, site: usize) {
        let world = client.world;
        let _busy = world.busy_with_transaction(site);
        let time_limit = Duration::from_millis(dice::pick(&[500, 2000, 6000]));
        let coordinator = dice::below(Transaction::coordinators(world, site) as usize) as u64;
        let Ok(transaction) = Transaction::begin(client, site, coordinator, time_limit).await
        else {
            return;
        };
        self.0.borrow_mut().push(Rc::clone(&transaction));
        dice::pause(700).await;
        self.0
            .borrow_mut()
            .retain(|it| !Rc::ptr_eq(it, &transaction));
        let (is_abandoned, is_hasty) = (dice::one_in(12), dice::one_in(10));
        let parts_done = async {
            while transaction.unfinished_parts.get() > 0 && !is_hasty {
                sleep(Duration::from_millis(20)).await;
            }
        };
        let is_whole =
            timeout(time_limit, parts_done).await.is_ok() && !transaction.has_failed.get();
        if is_abandoned {
            trace!("transaction {} is abandoned", transaction.number);
            sleep(time_limit).await;
            return transaction.is_committed.set(Some(false));
        }
        let commits = is_whole && !is_hasty && !dice::one_in(5);
        let ended = eventually(60, async || transaction.end(commits).await).await;
        transaction.is_committed.set(Some(ended == Ok(true)));

        if ended.is_ok() && dice::one_in(5) {
            let _ = transaction.end(dice::one_in(2)).await;
        }
    }
}

impl Transaction {
    pub fn coordinators(world: &World, site: usize) -> u64 {
        1 + u64::from(world.sites[site].metadata.is_some())
    }

    pub async fn begin(
        client: Rc<Client>,
        site: usize,
        coordinator: u64,
        time_limit: Duration,
    ) -> Result<Rc<Transaction>> {
        let asked_at = client.world.now();
        let command = |id| {
            Cmd::NewTxn(CommandNewTxn {
                request_id: Some(id),
                txn_ttl_millis: Some(time_limit.as_millis() as u64),
                tc_id: Some(coordinator),
                scalable: None,
            })
        };
        let Cmd::NewTxnResponse(response) = ask(&client, site, coordinator, command).await? else {
            return Err(Failure::NoAnswer);
        };
        let id = (response.txnid_most_bits(), response.txnid_least_bits());
        let number = client
            .world
            .model(|it| it.begin_transaction(site, id, asked_at, time_limit));
        trace!("transaction {number} is {id:?}, for {time_limit:?}");
        Ok(Rc::new(Transaction {
            number,
            id,
            client,
            site,
            unfinished_parts: Cell::new(0),
            has_failed: Cell::new(false),
            is_committed: Cell::new(None),
        }))
    }

    /// Returns whether it is known to be committed.
    pub async fn end(&self, commits: bool) -> Result<bool> {
        let command = |id| {
            self.client
                .world
                .model(|it| it.ask_to_end(self.number, commits));
            Cmd::EndTxn(CommandEndTxn {
                request_id: Some(id),
                txnid_most_bits: Some(self.id.0),
                txnid_least_bits: Some(self.id.1),
                txn_action: Some(if commits {
                    TxnAction::Commit
                } else {
                    TxnAction::Abort
                } as i32),
                scalable: None,
            })
        };
        let answer = ask(&self.client, self.site, self.id.0, command)
            .await
            .map(drop);
        let evidence = format!("the end (commit: {commits}) gets {answer:?}");
        trace!("transaction {}: {evidence}", self.number);
        let is_committed = match answer {
            Ok(()) => commits,
            Err(error) if error.is(ServerError::TransactionNotFound) => {
                if self
                    .client
                    .world
                    .model(|it| it.may_have_lost_outcome(self.number))
                {
                    return Ok(false);
                }
                false
            }
            Err(error) if error.is(ServerError::InvalidTxnStatus) => true,
            Err(error) => return Err(error),
        };
        (self.client.world).model(|it| it.see_outcome(self.number, is_committed, &evidence));
        Ok(is_committed)
    }

    /// `None` while the application has not ended it.
    pub fn is_committed(&self) -> Option<bool> {
        self.is_committed.get()
    }
}

/// Its name after `persistent://`.
pub fn coordinator_topic(coordinator: u64) -> String {
    format!("pulsar/system/transaction_coordinator_assign-partition-{coordinator}")
}

async fn ask(
    client: &Client,
    site: usize,
    coordinator: u64,
    command: impl FnOnce(u64) -> Cmd,
) -> Result<Cmd> {
    let connection = client
        .look_up(site, &coordinator_topic(coordinator))
        .await?;
    let connected = connection.request(|id| {
        Cmd::TcClientConnectRequest(CommandTcClientConnectRequest {
            request_id: Some(id),
            tc_id: Some(coordinator),
            scalable: None,
        })
    });
    connected.await?;
    connection.request(command).await
}
