//! How the application begins and ends a transaction.

use super::library::{Call, Client};
use super::record::{Event, TransactionId};
use super::run::Run;
use anyhow::Result;
use std::time::Duration;

/// Longer than any history, so that only the application decides an outcome.
pub const TIMEOUT: Duration = Duration::from_secs(3600);

pub fn begin(run: &Run<'_>, client: &mut Client) -> Result<TransactionId> {
    let timeout_ms = TIMEOUT.as_secs() * 1000;
    let transaction = run.insist(client, &Call::Begin { timeout_ms })?;
    run.recorder.add(Event::Begun { transaction });
    Ok(transaction)
}

/// Java and Go cannot repeat a commit or an abort that a fault has broken. Another client then ends
/// the transaction by its id, as Flink does.
pub fn end(
    run: &Run<'_>,
    client: &mut Client,
    transaction: TransactionId,
    commits: bool,
) -> Result<()> {
    run.recorder.add(Event::End {
        transaction,
        commits,
    });
    let call = if commits { Call::Commit } else { Call::Abort };
    let outcome = if run.attempt(client, &call)? {
        Some(commits)
    } else {
        run.observer.end_transaction(transaction, commits)?
    };
    run.recorder.add(Event::Ended {
        transaction,
        is_committed: outcome,
    });
    Ok(())
}
