//! Routes requests between the local store and the configuration store.

use crate::change::{Change, Written, condition_path};
use crate::client::Client;
use hulse_metadata_store::api::check_expect;
use hulse_metadata_store::{
    Condition, Expect, KeyKind, MetadataError, MetadataReply, MetadataRequest, path,
};

/// The subtrees that Pulsar keeps in the configuration store, which several clusters may share.
pub(crate) const CONFIGURATION_PATHS: [&str; 7] = [
    "/admin/clusters",
    "/admin/flags",
    "/admin/partitioned-topics",
    // Every cluster that has seen a partitioned topic must know of its deletion.
    hulse_model::paths::DELETED_PARTITIONED_TOPICS,
    "/admin/policies",
    "/admin/resourcegroups",
    "/admin/topic-policies/global",
];

#[derive(Clone)]
pub(crate) struct Router {
    local: Client,
    /// `None` if the local store also holds the configuration.
    configuration: Option<Client>,
    configuration_paths: &'static [&'static str],
}

impl Router {
    pub fn new(
        local: Client,
        configuration: Option<Client>,
        configuration_paths: &'static [&'static str],
    ) -> Router {
        Router {
            local,
            configuration,
            configuration_paths,
        }
    }

    /// Makes requests wait until the first `count` watches are active.
    pub fn require_watches(&mut self, count: usize) {
        for client in self.configuration.iter_mut().chain([&mut self.local]) {
            client.require_watches(count);
        }
    }

    /// Whether a key is in the local store.
    pub fn is_local(&self, path: &str) -> bool {
        std::ptr::eq(self.client(path), &self.local)
    }

    pub async fn execute(&self, request: &MetadataRequest) -> MetadataReply {
        let result = self.try_execute(request).await;
        result.unwrap_or_else(|error| request.failed(error))
    }

    async fn try_execute(&self, request: &MetadataRequest) -> Result<MetadataReply, MetadataError> {
        let (op_id, path) = (request.op_id(), request.path().to_owned());
        Ok(match request {
            MetadataRequest::Get { .. } => {
                path::check_key(&path)?;
                let result = self.client(&path).get(&path).await;
                MetadataReply::Got {
                    op_id,
                    path,
                    result,
                }
            }
            MetadataRequest::Children { .. } => {
                path::check_parent(&path)?;
                let result = self.client(&path).children(&path).await;
                MetadataReply::Children {
                    op_id,
                    path,
                    result,
                }
            }
            // Boxed, because most requests are reads, whose future is much smaller.
            _ => match Box::pin(self.apply(Change::from_request(request)?)).await? {
                Some(written) => MetadataReply::Put {
                    op_id,
                    result: Ok(written),
                },
                None => MetadataReply::Deleted {
                    op_id,
                    path,
                    result: Ok(()),
                },
            },
        })
    }

    fn client(&self, path: &str) -> &Client {
        let contains_path = |prefix: &&str| path::is_within(path, prefix);
        match &self.configuration {
            Some(configuration) if self.configuration_paths.iter().any(contains_path) => {
                configuration
            }
            _ => &self.local,
        }
    }

    /// No transaction spans two stores, so conditions on the other store are checked before and
    /// after the change, and a creation or deletion is undone if the second check fails. Of two
    /// changes that exclude each other, such as creating a topic and deleting its namespace, at
    /// least one then sees the other.
    async fn apply(&self, mut change: Change) -> Result<Written, MetadataError> {
        let client = self.client(&change.path);
        let is_elsewhere = |condition: &mut Condition| {
            !std::ptr::eq(self.client(condition_path(condition)), client)
        };
        let elsewhere: Vec<Condition> = change.conditions.extract_if(.., is_elsewhere).collect();
        if elsewhere.is_empty() {
            return client.apply(&change).await;
        }
        self.check(&elsewhere).await?;
        let before = client.get(&change.path).await?;
        let written = client.apply(&change).await?;
        let unmet = match self.check(&elsewhere).await {
            Err(unmet) if is_conflict(&unmet) => unmet,
            _ => return Ok(written),
        };
        let (path, expect, put) = match (before, &written) {
            (None, Some((path, stat))) => (path.clone(), Expect::Version(stat.version), None),
            (Some((value, stat)), None) if !stat.ephemeral => {
                let put = Some((value, KeyKind::Persistent));
                (change.path.clone(), Expect::Absent, put)
            }
            _ => return Ok(written),
        };
        let undo = Change {
            path,
            expect,
            put,
            conditions: change.conditions,
        };
        match client.apply(&undo).await {
            Ok(_) => Err(unmet),
            // Another writer has built on the change, so it stays.
            Err(error) if is_conflict(&error) => Ok(written),
            Err(_) => Err(MetadataError::Timeout(change.path)),
        }
    }

    async fn check(&self, conditions: &[Condition]) -> Result<(), MetadataError> {
        for condition in conditions {
            let client = self.client(condition_path(condition));
            match condition {
                Condition::Key(path, expect) => {
                    let found = client.get(path).await?;
                    check_expect(path, *expect, found.map(|(_, stat)| stat.version))?;
                }
                Condition::NoChildren(path) => {
                    if !client.children(path).await?.is_empty() {
                        return Err(MetadataError::NotEmpty(path.clone()));
                    }
                }
            }
        }
        Ok(())
    }
}

fn is_conflict(error: &MetadataError) -> bool {
    matches!(
        error,
        MetadataError::BadVersion(..) | MetadataError::NotEmpty(_)
    )
}
