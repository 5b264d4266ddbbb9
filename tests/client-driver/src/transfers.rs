//! Workers turn each numbered transfer into a debit and a credit, in the transaction that
//! acknowledges it. An auditor expects each of these once, and none from an aborted transaction.
//!
//! The commands are `start INPUT OUTPUT`, `progress` and `finish`. The input must deduplicate.

use anyhow::{Context, Result, bail, ensure};
use hulse_client::schema::Utf8;
use hulse_client::{Client, Consumer, ErrorKind, MessageId, Producer, SubscriptionType};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};

const ACCOUNTS: u64 = 7;
const WORKERS: u32 = 2;
const PACE: Duration = Duration::from_millis(100);
const UNAUDITED_MAX: u64 = 30;
const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(15);
const COMMAND_TIMEOUT: Duration = Duration::from_secs(120);

#[derive(Default)]
struct Books {
    transfers: u64,
    /// By transfer, and whether it is the credit.
    postings: BTreeMap<(u64, bool), MessageId>,
    balances: BTreeMap<u64, i64>,
    /// The transactions of the postings.
    delivered: BTreeSet<String>,
    committed: BTreeSet<String>,
    aborted: u64,
    is_finishing: bool,
    stopped_workers: u32,
    ended_partitions: BTreeSet<Option<u32>>,
}

impl Books {
    fn unaudited(&self) -> u64 {
        self.transfers - self.postings.len() as u64 / 2
    }

    fn is_complete(&self) -> bool {
        self.is_finishing && self.unaudited() == 0
    }
}

type SharedBooks = Arc<watch::Sender<Books>>;

#[derive(Default)]
struct Load {
    books: SharedBooks,
    tasks: JoinSet<Result<()>>,
    output: Option<Producer<Utf8>>,
}

pub fn serve(runtime: &Runtime, url: &str) -> Result<()> {
    let client = Client::builder(url).keepalive_interval(Duration::from_secs(2));
    let (client, mut load) = (runtime.block_on(client.connect())?, Load::default());
    for line in std::io::stdin().lines() {
        let result =
            runtime.block_on(async { timeout(COMMAND_TIMEOUT, load.run(&client, &line?)).await? });
        let books = load.books.borrow();
        let counts = format!(
            "{} transfers, {} waiting, {} commits, {} aborts",
            books.transfers,
            books.unaudited(),
            books.committed.len(),
            books.aborted
        );
        match result {
            Ok(()) => println!("ok {counts}"),
            Err(error) => println!("FAILED {error:#} ({counts})"),
        }
    }
    Ok(())
}

impl Load {
    async fn run(&mut self, client: &Client, line: &str) -> Result<()> {
        match Vec::from_iter(line.split(' '))[..] {
            ["start", input, output] => self.start(client, input, output).await,
            ["progress"] => {
                let before = self.books.borrow().committed.len();
                self.wait_for(|it| it.committed.len() > before).await
            }
            ["finish"] => self.finish().await,
            _ => bail!("unknown command"),
        }
    }

    async fn start(&mut self, client: &Client, input: &str, output: &str) -> Result<()> {
        let consumer = |topic: &str| client.consumer("s").topic(topic).schema(Utf8);
        let producer = |topic: &str| {
            client
                .producer(topic)
                .schema(Utf8)
                .send_timeout(None)
                .create()
        };
        self.tasks.spawn(audit(
            consumer(output).subscribe().await?,
            self.books.clone(),
        ));
        for _ in 0..WORKERS {
            let input = consumer(input).subscription_type(SubscriptionType::Shared);
            let (input, output) = (input.subscribe().await?, producer(output).await?);
            self.output = Some(output.clone());
            self.tasks
                .spawn(work(client.clone(), input, output, self.books.clone()));
        }
        self.tasks
            .spawn(feed(producer(input).await?, self.books.clone()));
        Ok(())
    }

    async fn wait_for(&mut self, condition: impl Fn(&Books) -> bool) -> Result<()> {
        let mut books = self.books.subscribe();
        loop {
            tokio::select! {
                biased;
                Some(ended) = self.tasks.join_next() => ended??,
                _ = books.wait_for(&condition) => return Ok(()),
            }
        }
    }

    async fn finish(&mut self) -> Result<()> {
        self.books.send_modify(|it| it.is_finishing = true);
        self.wait_for(|it| it.stopped_workers == WORKERS).await?;
        let output = self.output.take().context("not started")?;
        for partition in 0..output.partitions() {
            output.message("end").partition(partition).send().await?;
        }
        self.wait_for(|it| it.ended_partitions.len() == output.partitions() as usize)
            .await?;
        let (books, mut expected) = (self.books.borrow(), BTreeMap::new());
        for (account, amount) in (0..books.transfers).flat_map(postings) {
            *expected.entry(account).or_default() += amount;
        }
        ensure!(
            books.balances == expected,
            "wrong balances: {:?}",
            books.balances
        );
        let odd = Vec::from_iter(books.delivered.symmetric_difference(&books.committed));
        ensure!(odd.is_empty(), "only delivered or only committed: {odd:?}");
        Ok(())
    }
}

/// The accounts and amounts of a transfer's debit and credit.
fn postings(transfer: u64) -> [(u64, i64); 2] {
    let amount = transfer.cast_signed() + 1;
    [
        (transfer % ACCOUNTS, -amount),
        (transfer / 3 % ACCOUNTS, amount),
    ]
}

async fn feed(input: Producer<Utf8>, books: SharedBooks) -> Result<()> {
    loop {
        let mut batch = 0..0;
        books.send_modify(|it| {
            if !it.is_finishing && it.unaudited() < UNAUDITED_MAX {
                batch = it.transfers..it.transfers + 3;
                it.transfers = batch.end;
            }
        });
        for transfer in batch {
            drop(input.message(transfer.to_string()).enqueue().await?);
        }
        input.flush().await?;
        sleep(PACE).await;
    }
}

async fn work(
    client: Client,
    input: Consumer<Utf8>,
    output: Producer<Utf8>,
    books: SharedBooks,
) -> Result<()> {
    let mut round = 0;
    while !books.borrow().is_complete() {
        // Transactions split the batches of three.
        let messages = input.receive_batch(2, PACE).await?;
        if messages.is_empty() {
            continue;
        }
        let transaction = insist(|| client.transaction(TRANSACTION_TIMEOUT)).await?;
        let id = transaction.id().to_string();
        // The commit must notice any failure here.
        for message in &messages {
            let transfer = message.value()?.parse()?;
            for (account, amount) in postings(transfer) {
                let posting = output.message(format!("{transfer} {account} {amount} {id}"));
                let _ = posting
                    .key(account.to_string())
                    .transaction(&transaction)
                    .enqueue()
                    .await;
            }
            let _ = input.ack_in(message, &transaction).await;
        }
        round += 1;
        let is_committed = match round % 8 {
            0 => insist(|| transaction.abort()).await.map(|()| false),
            _ => insist(|| transaction.commit()).await.map(|()| true),
        };
        match is_committed {
            Ok(true) => books.send_modify(|it| it.committed.extend([id])),
            Err(error) if !matches!(error.kind(), ErrorKind::Aborted | ErrorKind::NotFound) => {
                bail!("transaction {id}: {error}")
            }
            _ => books.send_modify(|it| it.aborted += 1),
        }
    }
    books.send_modify(|it| it.stopped_workers += 1);
    Ok(())
}

async fn insist<T, F: Future<Output = hulse_client::Result<T>>>(
    call: impl Fn() -> F,
) -> hulse_client::Result<T> {
    loop {
        match call().await {
            Err(error) if error.is_retryable() => {}
            result => return result,
        }
    }
}

async fn audit(output: Consumer<Utf8>, books: SharedBooks) -> Result<()> {
    loop {
        let message = output.receive().await?;
        let (id, text) = (message.id(), message.value()?);
        output.ack(&message)?;
        let [transfer, account, amount, transaction] = Vec::from_iter(text.split(' '))[..] else {
            books.send_modify(|it| it.ended_partitions.extend([id.partition()]));
            continue;
        };
        let (account, amount): (u64, i64) = (account.parse()?, amount.parse()?);
        let key = (transfer.parse()?, amount > 0);
        let earlier = books.borrow().postings.get(&key).copied();
        match earlier {
            Some(earlier) => ensure!(earlier == id, "{text:?} at {id} repeats {earlier}"),
            None => books.send_modify(|it| {
                it.postings.insert(key, id);
                *it.balances.entry(account).or_default() += amount;
                it.delivered.insert(transaction.to_owned());
            }),
        }
    }
}
