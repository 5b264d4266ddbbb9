//! Reads the state of transactions, and aborts them.

use super::BrokerFacade;
use crate::http::error::{ApiError, ApiResult};
use hulse_events::transaction_reports::{EntryState, TxnQuery, TxnReport};
use hulse_events::transactions::{Actor, COORDINATOR_TOPIC, TxnId, TxnRequest};
use hulse_events::{AdminOp, AdminResult, ErrorCode};
use hulse_model::{NamespaceName, Position, TopicName};

impl BrokerFacade {
    pub fn has_transactions(&self) -> bool {
        self.settings().topics.transactions.is_enabled
    }

    /// The partitioned topic of the coordinators.
    pub fn coordinator_topic() -> ApiResult<TopicName> {
        TopicName::parse(COORDINATOR_TOPIC).map_err(|error| ApiError::new(500, error.to_string()))
    }

    /// Zero if transactions have never been enabled.
    pub async fn coordinator_count(&self) -> ApiResult<u32> {
        match self
            .partition_count(&Self::coordinator_topic()?, false)
            .await
        {
            Err(error) if error.has_code(ErrorCode::TopicNotFound) => Ok(0),
            found => found,
        }
    }

    /// Loads one coordinator or all, and returns their partitions.
    pub async fn coordinators(&self, only: Option<u64>) -> ApiResult<Vec<TopicName>> {
        let topic = Self::coordinator_topic()?;
        let mut all = Vec::from_iter(topic.partitions(self.partition_count(&topic, false).await?));
        if let Some(id) = only {
            all.retain(|partition| partition.partition().map(u64::from) == Some(id));
            if all.is_empty() {
                let text = format!("Transaction coordinator not found! coordinator id : {id}");
                return Err(ApiError::new(404, text));
            }
        }
        let connect = AdminOp::Transaction(TxnRequest::Connect { watch: false });
        self.try_each(&all, |partition| self.execute(partition, connect.clone()))
            .await?;
        Ok(all)
    }

    /// Loads one coordinator, and returns its partition.
    pub async fn coordinator(&self, id: u64) -> ApiResult<TopicName> {
        Ok(self.coordinators(Some(id)).await?.remove(0))
    }

    pub async fn query_transactions(
        &self,
        topic: &TopicName,
        query: TxnQuery,
    ) -> ApiResult<TxnReport> {
        match self
            .execute(topic, AdminOp::QueryTransactions(query))
            .await?
        {
            AdminResult::TxnReport(report) => Ok(report),
            other => Err(ApiError::new(500, format!("unexpected result: {other:?}"))),
        }
    }

    /// The state of an entry that was just read; `None` if it has been deleted since.
    pub async fn entry_state(
        &self,
        topic: &TopicName,
        at: Position,
    ) -> ApiResult<Option<EntryState>> {
        Ok(
            match self.query_transactions(topic, TxnQuery::Entry(at)).await? {
                TxnReport::Entry(state) => Some(state),
                _ => None,
            },
        )
    }

    pub async fn abort_transaction(&self, id: TxnId) -> ApiResult<()> {
        let coordinator = self.coordinator(id.coordinator).await?;
        let abort = TxnRequest::End {
            id,
            actor: Actor::Unrestricted,
            commit: false,
        };
        match self
            .execute(&coordinator, AdminOp::Transaction(abort))
            .await
        {
            Err(error) if error.has_code(ErrorCode::TransactionNotFound) => {
                Err(error.with_status(404))
            }
            Err(error) if error.has_code(ErrorCode::InvalidTxnStatus) => {
                Err(error.with_status(409))
            }
            result => result.map(drop),
        }
    }

    /// Refuses to delete a namespace, or a topic in it, with the coordinators' state.
    pub async fn protect_coordinators(
        &self,
        namespace: &NamespaceName,
        topic: Option<&TopicName>,
    ) -> ApiResult<()> {
        let own = Self::coordinator_topic()?;
        if namespace != own.namespace() || topic.is_some_and(|it| it.base() != COORDINATOR_TOPIC) {
            return Ok(());
        }
        let refuse = |cause: &str| {
            let text = format!(
                "{COORDINATOR_TOPIC} holds the outcomes of transactions, and cannot be deleted while {cause}"
            );
            Err(ApiError::new(412, text))
        };
        if self.has_transactions() {
            return refuse("transactionCoordinatorEnabled is set");
        }
        for coordinator in own.partitions(self.coordinator_count().await?) {
            match self
                .query_transactions(&coordinator, TxnQuery::OlderThan(0))
                .await
            {
                Ok(TxnReport::Unfinished(all)) if !all.is_empty() => {
                    return refuse(&format!("transaction {} is unfinished", all[0].id));
                }
                Err(error) if !error.has_code(ErrorCode::TopicNotFound) => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }
}
