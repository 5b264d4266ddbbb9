//! Runs one handler against the metadata store.

use crate::topics;
use crate::view::{
    Halt, Handler, Outcome, ResourceError, ResourceErrorKind, Response, View, Write, respond,
};
use hulse_metadata_store::{MetadataError, MetadataReply, MetadataRequest};

/// Maximum evaluations of a request that keeps conflicting. One competing writer wins each round,
/// so this exceeds the number of operations that a broker runs concurrently.
const TRIES_MAX: u32 = 200;

/// A resource request in progress.
pub struct ResourceOp<'a, T> {
    /// Boxed, so that this code is compiled once for each type of response, and not for each caller.
    handler: Box<dyn Handler<Outcome<T>> + 'a>,
    view: View,
    tries: u32,
    state: State<T>,
    /// The partitions created by an attempt that conflicted, to be undone before the next.
    created: Vec<String>,
}

/// What the requests in flight do.
enum State<T> {
    Reading,
    Writing(Outcome<T>),
    /// Sending the cleanup writes of a request that succeeded with this response.
    CleaningUp(T),
    RollingBack,
}

/// What to do next.
#[derive(Debug, PartialEq)]
pub enum Step<T> {
    /// Send these to the store, then call [`ResourceOp::advance`] with the replies, in order.
    Send(Vec<MetadataRequest>),
    /// The result.
    Done(Result<T, ResourceError>),
}

impl<'a, T: Response> ResourceOp<'a, T> {
    /// An operation that only reads. Start it with `advance(Vec::new())`.
    pub fn read(handler: impl Handler<T> + 'a) -> Self {
        ResourceOp::change(move |view| respond(handler(view)?))
    }

    /// An operation that writes. Start it with `advance(Vec::new())`.
    pub fn change(handler: impl Handler<Outcome<T>> + 'a) -> Self {
        ResourceOp {
            handler: Box::new(handler),
            view: View::default(),
            tries: 0,
            state: State::Reading,
            created: Vec::new(),
        }
    }

    /// Sets the `maxTopicsPerNamespace` of namespaces without that policy; 0 means no limit.
    #[must_use]
    pub fn with_default_topics_max(mut self, max: u64) -> Self {
        self.view.default_topics_max = max;
        self
    }

    /// Handles the replies to the previous step and returns the next.
    pub fn advance(&mut self, replies: Vec<MetadataReply>) -> Step<T> {
        match std::mem::replace(&mut self.state, State::Reading) {
            State::Reading => {}
            State::Writing(outcome) => return self.on_written(outcome, replies),
            State::CleaningUp(response) => return Step::Done(Ok(response)),
            State::RollingBack => return self.evaluate(),
        }
        for reply in replies {
            if let Err(error) = self.record_reply(reply) {
                return failed(&error);
            }
        }
        self.evaluate()
    }

    fn record_reply(&mut self, reply: MetadataReply) -> Result<(), MetadataError> {
        match reply {
            MetadataReply::Got { path, result, .. } => {
                self.view.insert_node(path, result?);
            }
            MetadataReply::Children { path, result, .. } => {
                self.view.insert_children(path, result?);
            }
            // Reads get no other replies. Change notifications are ignored, because the writes
            // detect conflicts.
            _ => {}
        }
        Ok(())
    }

    fn evaluate(&mut self) -> Step<T> {
        match self.try_evaluate() {
            Ok(step) => step,
            Err(Halt::NeedsRead) => Step::Send(std::mem::take(&mut self.view.pending_reads)),
            Err(Halt::Error(error)) => Step::Done(Err(error)),
        }
    }

    fn try_evaluate(&mut self) -> Result<Step<T>, Halt> {
        if !self.created.is_empty() {
            let rollback = topics::delete_extra_partitions(&mut self.view, &self.created)?;
            self.created.clear();
            self.view.clear();
            if !rollback.is_empty() {
                self.state = State::RollingBack;
                return Ok(send(&rollback));
            }
        }
        let outcome = (self.handler)(&mut self.view)?;
        self.view.check_sizes(&outcome.writes)?;
        if outcome.writes.is_empty() {
            return Ok(self.finish(outcome));
        }
        let step = send(&outcome.writes);
        self.state = State::Writing(outcome);
        Ok(step)
    }

    fn finish(&mut self, outcome: Outcome<T>) -> Step<T> {
        if outcome.cleanup.is_empty() {
            return Step::Done(Ok(outcome.response));
        }
        self.state = State::CleaningUp(outcome.response);
        send(&outcome.cleanup)
    }

    fn on_written(&mut self, outcome: Outcome<T>, replies: Vec<MetadataReply>) -> Step<T> {
        let (mut conflict, mut lacks_partitions) = (false, false);
        let mut created = Vec::new();
        for (write, reply) in outcome.writes.iter().zip(replies) {
            let result = match reply {
                MetadataReply::Put { result, .. } => result.map(drop),
                MetadataReply::Deleted { result, .. } => result,
                _ => Ok(()),
            };
            match result {
                Ok(()) if write.may_exist => created.push(write.path.clone()),
                Ok(()) => {}
                Err(MetadataError::BadVersion(path, _)) if write.may_exist => {
                    lacks_partitions |= path != write.path;
                }
                // `NotEmpty`: a child node was created concurrently.
                Err(MetadataError::BadVersion(..) | MetadataError::NotEmpty(_)) => conflict = true,
                Err(error) => return failed(&error),
            }
        }
        if conflict {
            self.created = created;
        } else if !lacks_partitions {
            return self.finish(outcome);
        } else if let Some(topic) = outcome.new_topic {
            // A condition changed in the middle of the batch, after the topic was created.
            let response = outcome.response;
            self.handler = Box::new(move |view: &mut View| {
                let completion = topics::create_missed_partitions(view, &topic)?;
                Ok(completion.with_response(response.clone()))
            });
        }
        self.tries += 1;
        if self.tries >= TRIES_MAX {
            let text = "too many concurrent modifications; try again later";
            return Step::Done(Err(ResourceError::new(ResourceErrorKind::Storage, text)));
        }
        self.view.clear();
        self.evaluate()
    }
}

fn send<T>(writes: &[Write]) -> Step<T> {
    Step::Send(writes.iter().map(|write| write.request(0)).collect())
}

fn failed<T>(error: &MetadataError) -> Step<T> {
    let kind = match error {
        // Paths are built from the names in the request.
        MetadataError::BadPath(..) => ResourceErrorKind::Precondition,
        _ => ResourceErrorKind::Storage,
    };
    Step::Done(Err(ResourceError::new(kind, error.to_string())))
}
