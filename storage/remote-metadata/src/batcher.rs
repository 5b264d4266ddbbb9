//! Sends concurrent requests of one kind as one request. A request on its own waits for no other.

use futures_util::FutureExt;
use futures_util::future::{LocalBoxFuture, Shared, WeakShared};
use std::cell::RefCell;
use std::rc::{Rc, Weak};
use tokio::sync::{Notify, Semaphore};

/// The default of etcd's `--max-txn-ops`.
pub(crate) const MAX_OPERATIONS: usize = 128;

/// Half of ZooKeeper's default limit for a request, and a third of etcd's. A larger one goes alone.
const MAX_BYTES: usize = 512 * 1024;

/// While this many batches are in flight, the next one takes further requests until it is full.
const MAX_PARTIAL_BATCHES: usize = 1;

/// A request that has failed this often because of others in its batch is sent alone.
const MAX_BATCHED_ATTEMPTS: usize = 3;

/// How requests of one kind are joined.
pub(crate) trait Sender: 'static {
    type Request;
    type Response;
    /// What the requests of a batch touch, as far as that can exclude others.
    type Footprint: Default;

    /// The request's operations and bytes.
    fn size(request: &Self::Request) -> (usize, usize);

    /// Adds a request to a batch's footprint. Returns false if it conflicts with an earlier one.
    fn admit(_: &mut Self::Footprint, _: &Self::Request) -> bool {
        true
    }

    /// Returns a response for each request, or `None` if it had no effect because of another one.
    async fn send(&self, batch: &[Rc<Self::Request>]) -> Vec<Option<Self::Response>>;
}

type Call = LocalBoxFuture<'static, ()>;

/// Its callers keep a batch alive, and any of them drives its call.
type WeakBatch<S> = (Weak<Batch<S>>, WeakShared<Call>);

pub(crate) struct Batcher<S: Sender> {
    sender: Rc<S>,
    operations_max: usize,
    turns: Rc<Semaphore>,
    latest: RefCell<Option<WeakBatch<S>>>,
}

struct Batch<S: Sender> {
    parts: RefCell<Parts<S>>,
    full: Notify,
}

struct Parts<S: Sender> {
    /// A request whose caller has given up is not sent.
    requests: Vec<Weak<S::Request>>,
    responses: Vec<Option<S::Response>>,
    size: (usize, usize),
    footprint: S::Footprint,
    is_closed: bool,
}

impl<S: Sender> Batcher<S> {
    pub fn new(sender: S, operations_max: usize) -> Batcher<S> {
        Batcher {
            sender: Rc::new(sender),
            operations_max,
            turns: Rc::new(Semaphore::new(MAX_PARTIAL_BATCHES)),
            latest: RefCell::default(),
        }
    }

    pub async fn run(&self, request: S::Request) -> S::Response {
        let request = Rc::new(request);
        for _ in 0..MAX_BATCHED_ATTEMPTS {
            let (batch, place, call) = self.join(&request);
            // Lets the requests that were submitted together with this one join too.
            tokio::task::yield_now().await;
            call.await;
            if let Some(response) = batch.parts.borrow_mut().responses[place].take() {
                return response;
            }
        }
        let response = self.sender.send(&[request]).await.pop().flatten();
        response.expect("Invariant: a request on its own gets a response")
    }

    fn join(&self, request: &Rc<S::Request>) -> (Rc<Batch<S>>, usize, Shared<Call>) {
        let mut latest = self.latest.borrow_mut();
        if let Some((batch, call)) = &*latest
            && let (Some(batch), Some(call)) = (batch.upgrade(), call.upgrade())
        {
            let place = batch.parts.borrow_mut().add(request, self.operations_max);
            match place {
                Some(place) => return (batch, place, call),
                None => batch.full.notify_one(),
            }
        }
        let mut footprint = S::Footprint::default();
        S::admit(&mut footprint, request);
        let batch = Rc::new(Batch {
            parts: RefCell::new(Parts {
                requests: vec![Rc::downgrade(request)],
                responses: vec![None],
                size: S::size(request),
                footprint,
                is_closed: false,
            }),
            full: Notify::new(),
        });
        let call = Rc::clone(&batch).send(Rc::clone(&self.sender), Rc::clone(&self.turns));
        let call = call.boxed_local().shared();
        *latest = Some(Rc::downgrade(&batch)).zip(call.downgrade());
        (batch, 0, call)
    }
}

impl<S: Sender> Batch<S> {
    async fn send(self: Rc<Self>, sender: Rc<S>, turns: Rc<Semaphore>) {
        let _turn = tokio::select! {
            biased;
            turn = turns.acquire() => turn.ok(),
            () = self.full.notified() => None,
        };
        let (places, requests): (Vec<usize>, Vec<_>) = {
            let mut parts = self.parts.borrow_mut();
            parts.is_closed = true;
            let all = parts.requests.iter().enumerate();
            all.filter_map(|(place, it)| Some((place, it.upgrade()?)))
                .unzip()
        };
        let responses = sender.send(&requests).await;
        let mut parts = self.parts.borrow_mut();
        for (place, response) in places.into_iter().zip(responses) {
            parts.responses[place] = response;
        }
    }
}

impl<S: Sender> Parts<S> {
    /// Returns the request's place, unless it needs another batch.
    fn add(&mut self, request: &Rc<S::Request>, operations_max: usize) -> Option<usize> {
        let (operations, bytes) = S::size(request);
        let size = (self.size.0 + operations, self.size.1 + bytes);
        if self.is_closed
            || size.0 > operations_max
            || size.1 > MAX_BYTES
            || !S::admit(&mut self.footprint, request)
        {
            return None;
        }
        self.size = size;
        self.requests.push(Rc::downgrade(request));
        self.responses.push(None);
        Some(self.requests.len() - 1)
    }
}

#[cfg(test)]
mod tests;
