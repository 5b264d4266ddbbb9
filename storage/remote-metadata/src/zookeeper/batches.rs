//! Joins reads into one multi-read, and the steps of several changes into one multi request. That
//! applies them in order, all or none, so each change keeps its conditions.

use super::{CONTAINER_ACL, EMPTY_KEY_ACL, names};
use crate::batcher::Sender;
use bytes::Bytes;
use std::rc::Rc;
use zookeeper_client::{
    Acls, Client, CreateMode, Error, MultiReadResult, MultiWriteError, MultiWriteResult,
    MultiWriter,
};

/// An upper bound for one step's size without its path and value.
const STEP_OVERHEAD_BYTES: usize = 96;

/// With the encoded path.
pub(super) enum Read {
    Data(String),
    Children(String),
}

pub(super) struct Reads(pub Client);

impl Sender for Reads {
    type Request = Read;
    type Response = Result<MultiReadResult, Error>;
    type Footprint = ();

    /// A value can have a megabyte, and the server builds the whole response on its heap.
    fn size((Read::Data(path) | Read::Children(path)): &Read) -> (usize, usize) {
        (4, STEP_OVERHEAD_BYTES + path.len())
    }

    async fn send(&self, batch: &[Rc<Read>]) -> Vec<Option<Self::Response>> {
        let mut reader = self.0.new_multi_reader();
        let add = |read: &Rc<Read>| match &**read {
            Read::Data(path) => reader.add_get_data(path),
            Read::Children(path) => reader.add_get_children(path),
        };
        let added: Vec<Result<(), Error>> = batch.iter().map(add).collect();
        // The sync makes the reads wait until the server has caught up with the leader. The library
        // sends a request when its future is created, so both travel together.
        let (sync, read) = (self.0.sync("/"), reader.commit());
        let mut results = sync.await.and(read.await).map(Vec::into_iter);
        let response = |added: Result<(), Error>| {
            added?;
            match results.as_mut().map_err(|error| error.clone())?.next() {
                Some(MultiReadResult::Error { err }) => Err(err),
                Some(result) => Ok(result),
                None => Err(Error::UnexpectedError(
                    "the response is too short".to_owned(),
                )),
            }
        };
        added.into_iter().map(response).map(Some).collect()
    }
}

pub(super) enum Action {
    Check(i32),
    Create(Bytes, CreateMode),
    Set(Bytes, i32),
    Delete(i32),
}

pub(super) type Step = (String, Action);

/// The result of a change's last step.
pub(super) type Committed = Result<Option<MultiWriteResult>, Error>;

pub(super) struct Writes(pub Client);

impl Sender for Writes {
    type Request = Vec<Step>;
    type Response = Committed;
    type Footprint = ();

    fn size(steps: &Vec<Step>) -> (usize, usize) {
        let bytes = |(path, action): &Step| {
            let value = match action {
                Action::Create(value, _) | Action::Set(value, _) => value.len(),
                Action::Check(_) | Action::Delete(_) => 0,
            };
            STEP_OVERHEAD_BYTES + names::encode(path).len() + value
        };
        (steps.len(), steps.iter().map(bytes).sum())
    }

    async fn send(&self, batch: &[Rc<Vec<Step>>]) -> Vec<Option<Committed>> {
        let steps = || batch.iter().flat_map(|steps| steps.iter());
        let mut writer = self.0.new_multi_writer();
        let added = steps().enumerate().try_for_each(|(index, step)| {
            add(&mut writer, step)
                .map_err(|source| MultiWriteError::OperationFailed { index, source })
        });
        let result = match added {
            Ok(()) => writer.commit().await,
            Err(error) => Err(error),
        };
        let (mut result, mut end) = (result.map(Vec::into_iter), 0);
        let response = |steps: &Rc<Vec<Step>>| {
            let own = end..end + steps.len();
            end = own.end;
            match &mut result {
                Ok(results) => Some(Ok(results.take(steps.len()).last())),
                Err(MultiWriteError::OperationFailed { index, source }) => {
                    own.contains(index).then(|| Err(source.clone()))
                }
                Err(MultiWriteError::RequestFailed { source }) => Some(Err(source.clone())),
            }
        };
        batch.iter().map(response).collect()
    }
}

fn add(writer: &mut MultiWriter<'_>, (path, action): &Step) -> Result<(), Error> {
    let path = &names::encode(path);
    match action {
        Action::Check(version) => writer.add_check_version(path, *version),
        Action::Create(value, mode) => {
            let acl = match mode {
                CreateMode::Container => Acls::new(&CONTAINER_ACL),
                CreateMode::Persistent | CreateMode::PersistentSequential if value.is_empty() => {
                    Acls::new(&EMPTY_KEY_ACL)
                }
                _ => Acls::anyone_all(),
            };
            writer.add_create(path, value, &mode.with_acls(acl))
        }
        Action::Set(value, version) => writer.add_set_data(path, value, Some(*version)),
        Action::Delete(version) => writer.add_delete(path, Some(*version)),
    }
}
