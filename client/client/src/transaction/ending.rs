//! Ends a transaction. One task does that for all callers, and goes on until it knows the outcome,
//! because only then may the consumers go back.

use super::Progress;
use super::requests::Request;
use crate::client::{BACKOFF_MAX, CloseSignal};
use crate::util::lock;
use crate::{Client, Error, ErrorKind, Result};
use futures_util::future::join_all;
use hulse_pulsar_wire::proto::TxnAction;
use std::sync::{Arc, Mutex, Weak};
use tokio::time::{Instant, sleep, sleep_until};

#[derive(Clone)]
pub(super) struct Ending {
    pub client: Client,
    pub progress: Arc<Progress>,
}

impl Ending {
    /// Starts the task, unless it runs. `is_expected` tells that the application discards its work if
    /// this aborts.
    pub fn start(&self, action: TxnAction, is_expected: bool) {
        // Listed before it counts as ending itself, so that no two commits wait for each other.
        let earlier = self.progress.earlier_endings();
        if self.progress.ask_for(action, is_expected) {
            let run = self.clone().run(earlier, self.client.close_signal());
            self.client.spawn(run);
        }
    }

    /// Aborts at the deadline, so that the consumers go back before they receive later messages.
    pub fn watch_deadline(&self) {
        let (this, deadline) = (self.clone(), self.progress.deadline());
        self.client.spawn(async move {
            tokio::select! {
                () = expiry(deadline) => if !this.progress.is_ending() {
                    this.progress.time_out();
                    this.start(TxnAction::Abort, false);
                },
                _ = this.progress.ended() => {}
                () = this.client.driver().stopped() => {}
            }
        });
    }

    async fn run(self, earlier: Vec<Arc<Progress>>, mut client_close: CloseSignal) {
        let given_up = async {
            client_close.wait().await;
            sleep(self.client.operation_timeout()).await;
        };
        let result = tokio::select! {
            result = self.decide(&earlier) => result,
            () = given_up => Err(Error::closed("client")),
        };
        self.progress.conclude(result).await;
    }

    /// Waits for an abort to be asked for, or for the deadline.
    async fn must_abort(&self) {
        tokio::select! {
            () = self.progress.asked_to_abort() => {}
            () = expiry(self.progress.deadline()) => self.progress.time_out(),
        }
    }

    async fn decide(&self, earlier: &[Arc<Progress>]) -> Result<TxnAction> {
        let (client, progress) = (&self.client, &self.progress);
        // See `Operation::check` for why an abort waits too.
        let aborting = async {
            self.must_abort().await;
            sleep(client.operation_timeout() / 2).await;
        };
        tokio::select! {
            biased;
            _ = progress.settle() => {}
            () = aborting => {}
        }
        // An earlier commit can still fail, and then this one must too.
        tokio::select! {
            biased;
            _ = join_all(earlier.iter().map(|it| it.ended())) => {}
            () = self.must_abort() => {}
        }
        let mut is_abort_refused = false;
        loop {
            let attempt = || async {
                let action = match is_abort_refused {
                    true => TxnAction::Commit,
                    false => progress.next_attempt(),
                };
                let request = Request::End(action);
                let response = client.ask_once(progress.cluster(), progress.id(), request);
                response.await.map(|_| action)
            };
            let started = Instant::now();
            match client.retry(attempt).await {
                Err(error) if error.is_retryable() && self.is_wanted() => {
                    sleep_until(started + client.operation_timeout().min(BACKOFF_MAX)).await;
                }
                // The commit has won, which the coordinator confirms if it is repeated.
                Err(error)
                    if error.kind() == ErrorKind::NotAllowed
                        && !is_abort_refused
                        && progress.is_abort_late() =>
                {
                    is_abort_refused = true
                }
                result => return result,
            }
        }
    }

    /// Without a handle, the timeout can have the last word.
    fn is_wanted(&self) -> bool {
        let is_open = self
            .progress
            .deadline()
            .is_some_and(|it| Instant::now() < it);
        !self.client.driver().has_stopped() && (is_open || !self.progress.is_dropped())
    }
}

/// The transactions of a client, for its close.
#[derive(Default)]
pub(crate) struct Transactions(Mutex<Vec<Weak<Progress>>>);

impl Transactions {
    pub(super) fn add(&self, progress: &Arc<Progress>) {
        let mut all = lock(&self.0);
        if all.len() == all.capacity() {
            all.retain(|it| it.strong_count() > 0);
        }
        all.push(Arc::downgrade(progress));
    }

    /// Does what dropping their handles would, which comes too late after the close.
    pub fn abort_open(&self, client: &Client) {
        let all = std::mem::take(&mut *lock(&self.0));
        for progress in all
            .iter()
            .filter_map(Weak::upgrade)
            .filter(|it| it.needs_end())
        {
            let client = client.clone();
            Ending { client, progress }.start(TxnAction::Abort, true);
        }
    }
}

async fn expiry(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}
