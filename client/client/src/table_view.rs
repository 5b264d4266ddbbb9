//! Table views.

use crate::client::BACKOFF_MAX;
use crate::driver::Reply;
use crate::schema::{Raw, Schema};
use crate::util::call_hook;
use crate::{Client, Error, KeyReader, Message, Position, Reader, ReaderBuilder, Result};
use bytes::Bytes;
use hulse_model::ConsumerId;
use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::{Instant, sleep_until};

/// The refreshes in the queue of a view, also those whose caller has stopped waiting.
const REFRESHES_MAX: usize = 16;

/// The latest value of each key in a topic, kept in memory and up to date; see
/// [`Client::table_view`]. A [tombstone](Message::is_tombstone) removes its key, and messages
/// without a key are ignored.
///
/// If the topic can no longer be read, or a message cannot be decrypted or decompressed, every call
/// returns that error rather than an outdated value. The view closes when its last clone is
/// dropped.
///
/// ```no_run
/// # async fn example(client: hulse_client::Client) -> hulse_client::Result<()> {
/// use hulse_client::schema::Utf8;
///
/// let mut prices = client.table_view("prices").schema(Utf8).open().await?;
/// while prices.get("coffee")?.is_none() {
///     prices.changed().await?;
/// }
/// # Ok(()) }
/// ```
pub struct TableView<S: Schema = Raw> {
    table: watch::Receiver<Result<Table<S>>>,
    requests: mpsc::UnboundedSender<Request<S>>,
    refreshes: Arc<Semaphore>,
}

enum Request<S: Schema> {
    Refresh(Reply<()>, OwnedSemaphorePermit),
    Listen(Listener<S>),
}

type Listener<S> = Box<dyn FnMut(&str, Result<Option<<S as Schema>::Value>>) + Send>;

type Table<S> = HashMap<String, Row<S>>;

struct Row<S: Schema> {
    /// One that does not decode is kept as its error.
    value: Result<S::Value>,
    /// The partition and its generation.
    source: (ConsumerId, u64),
}

/// The options of a [`TableView`].
#[derive(Debug)]
#[must_use]
pub struct TableViewBuilder<S = Raw>(Client, ReaderBuilder<S>);

impl TableViewBuilder {
    pub(crate) fn new(client: Client, topic: String) -> TableViewBuilder {
        let reader = client.reader(topic).start(Position::Earliest);
        TableViewBuilder(client, reader.read_compacted(true))
    }
}

impl<S: Schema> TableViewBuilder<S> {
    /// The schema that decodes values. Default: [`Raw`].
    pub fn schema<T: Schema>(self, schema: T) -> TableViewBuilder<T> {
        TableViewBuilder(self.0, self.1.schema(schema))
    }

    /// The source of the private keys for encrypted messages.
    pub fn decryption(self, keys: impl KeyReader + 'static) -> Self {
        TableViewBuilder(self.0, self.1.decryption(keys))
    }

    /// Opens the view and reads the messages that are stored.
    pub async fn open(self) -> Result<TableView<S>>
    where
        S::Value: Clone + Send + Sync,
    {
        let reader = self.1.open().await?;
        let (sender, table) = watch::channel(Ok(HashMap::new()));
        let (requests, mut receiver) = crate::channel::unbounded();
        let reconnects = self.0.driver().reconnects();
        self.0.spawn(async move {
            let follower = Follower {
                reader,
                table: &sender,
                listeners: Vec::new(),
                switches: BTreeMap::new(),
                retry_at: None,
            };
            let run = follower.run(&mut receiver, reconnects);
            tokio::select! {
                () = sender.closed() => {}
                error = run => sender.send_modify(|table| *table = Err(error)),
            }
        });
        let mut view = TableView {
            table,
            requests,
            refreshes: Arc::new(Semaphore::new(REFRESHES_MAX)),
        };
        view.refresh().await?;
        view.table.mark_unchanged();
        Ok(view)
    }
}

impl<S: Schema<Value: Clone>> TableView<S> {
    /// The value of a key. It is an error if that value does not decode.
    pub fn get(&self, key: &str) -> Result<Option<S::Value>> {
        self.read(|table| table.get(key).map(|it| it.value.clone()).transpose())
    }

    /// A copy of all keys and values. It is an error if any value does not decode.
    pub fn snapshot(&self) -> Result<HashMap<String, S::Value>> {
        let copy = |(key, row): (&String, &Row<S>)| Ok((key.clone(), row.value.clone()?));
        self.read(|table| table.iter().map(copy).collect())
    }

    /// Waits until the view includes all messages that are stored now, also on partitions that were just added.
    /// Cancel safe.
    pub async fn refresh(&self) -> Result<()> {
        let (reply, result) = Reply::new();
        if let Ok(permit) = self.refreshes.clone().acquire_owned().await {
            // If the task has ended, the reply is dropped.
            let _ = self.requests.send(Request::Refresh(reply, permit));
        }
        result.await.unwrap_or_else(|| Err(self.end_error()))
    }

    /// Calls `listener` with each key and value that the view has, and then with each change, in order and
    /// for as long as the view is open: Java's `forEachAndListen`. The value is what [`TableView::get`]
    /// returns after the change.
    ///
    /// It runs on the view's task, so it must not block, and a panic in it is logged. Once
    /// [`refresh`](TableView::refresh) has returned, it has had all that the view has. A clone of the view
    /// that it holds keeps the view open until the client closes.
    pub fn listen(
        &self,
        listener: impl FnMut(&str, Result<Option<S::Value>>) + Send + 'static,
    ) -> Result<()> {
        let sent = self.requests.send(Request::Listen(Box::new(listener)));
        sent.map_err(|_| self.end_error())
    }

    /// Waits until a key has been set or removed since the view was opened or this method last
    /// returned. Cancel safe.
    pub async fn changed(&mut self) -> Result<()> {
        match self.table.changed().await {
            Ok(()) => self.read(|_| Ok(())),
            Err(_) => Err(self.end_error()),
        }
    }

    fn read<T>(&self, read: impl FnOnce(&Table<S>) -> Result<T>) -> Result<T> {
        let table = self.table.borrow();
        let table = table.as_ref().map_err(Error::clone)?;
        // The task is dropped with its runtime, and leaves no error.
        if self.requests.is_closed() {
            return Err(Error::closed("client"));
        }
        read(table)
    }

    fn end_error(&self) -> Error {
        let error = self.read(|_| Ok(())).err();
        error.unwrap_or_else(|| Error::closed("client"))
    }
}

/// The task of a view.
struct Follower<'a, S: Schema> {
    reader: Reader<S>,
    table: &'a watch::Sender<Result<Table<S>>>,
    listeners: Vec<Listener<S>>,
    /// Those whose outdated keys are removed.
    switches: BTreeMap<ConsumerId, u64>,
    /// When to try again to catch up after a switch.
    retry_at: Option<Instant>,
}

impl<S: Schema<Value: Clone>> Follower<'_, S> {
    async fn run(
        mut self,
        requests: &mut mpsc::UnboundedReceiver<Request<S>>,
        mut reconnects: watch::Receiver<()>,
    ) -> Error {
        loop {
            let result = tokio::select! {
                biased;
                Some(request) = requests.recv() => self.serve(request).await,
                Ok(()) = reconnects.changed() => self.follow_switches().await,
                () = wait_until(self.retry_at) => self.follow_switches().await,
                message = self.reader.receive() => message.map(|it| self.apply(&it)),
            };
            if let Err(error) = result {
                return error;
            }
        }
    }

    async fn serve(&mut self, request: Request<S>) -> Result<()> {
        match request {
            Request::Listen(mut listener) => {
                for (key, row) in self.table.borrow().iter().flatten() {
                    call_hook(|| listener(key, row.value.clone().map(Some)));
                }
                self.listeners.push(listener);
            }
            Request::Refresh(reply, _) if reply.is_unwanted() => {}
            Request::Refresh(reply, _permit) => {
                let result = self.refresh().await;
                reply.send(result.clone());
                return unless_repeated(result);
            }
        }
        Ok(())
    }

    async fn follow_switches(&mut self) -> Result<()> {
        self.retry_at = None;
        if self.switches == self.reader.switches() {
            return Ok(());
        }
        let result = self.refresh().await;
        if result.is_err() {
            self.retry_at = Some(Instant::now() + BACKOFF_MAX);
        }
        unless_repeated(result)
    }

    /// Afterwards, a key that is still from before a switch of clusters is not in the topic.
    async fn refresh(&mut self) -> Result<()> {
        let switches = self.reader.switches();
        let mut ends = self.reader.ends().await?;
        while let Some(message) = self.reader.receive_until(&mut ends).await? {
            self.apply(&message);
        }
        if switches != self.switches {
            let is_outdated =
                |(id, generation)| switches.get(&id).is_some_and(|it| generation < *it);
            let outdated: Vec<String> = (self.table.borrow().iter().flatten())
                .filter(|(_, row)| is_outdated(row.source))
                .map(|(key, _)| key.clone())
                .collect();
            outdated.iter().for_each(|key| self.set(key, None));
            self.switches = switches;
        }
        Ok(())
    }

    fn apply(&mut self, message: &Message<S>) {
        let Some(key) = message.key() else { return };
        let row = (!message.is_tombstone()).then(|| Row {
            // A value that shared its batch would keep all of it in memory.
            value: message.decode(&Bytes::copy_from_slice(message.payload())),
            source: message.envelope.delivery.source(),
        });
        self.set(key, row);
    }

    fn set(&mut self, key: &str, row: Option<Row<S>>) {
        let copy = || row.as_ref().map(|it| it.value.clone()).transpose();
        let copy = (!self.listeners.is_empty()).then(copy);
        let has_changed = self.table.send_if_modified(|table| match (table, row) {
            (Ok(table), Some(row)) => {
                table.insert(key.to_owned(), row);
                true
            }
            (Ok(table), None) => table.remove(key).is_some(),
            (Err(_), _) => false,
        });
        if let Some(value) = copy.filter(|_| has_changed) {
            for listener in &mut self.listeners {
                call_hook(|| listener(key, value.clone()));
            }
        }
    }
}

async fn wait_until(deadline: Option<Instant>) {
    match deadline {
        Some(deadline) => sleep_until(deadline).await,
        None => std::future::pending().await,
    }
}

/// Keeps only the error of a message. The next receive returns any other that ends the view.
fn unless_repeated(result: Result<()>) -> Result<()> {
    result.or_else(|it| it.message_id().map_or(Ok(()), |_| Err(it)))
}

impl<S: Schema> Clone for TableView<S> {
    fn clone(&self) -> TableView<S> {
        TableView {
            table: self.table.clone(),
            requests: self.requests.clone(),
            refreshes: self.refreshes.clone(),
        }
    }
}

impl<S: Schema> fmt::Debug for TableView<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("TableView").finish_non_exhaustive()
    }
}
