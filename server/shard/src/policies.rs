//! Passes namespace and topic policies to the topics, their logs and the scan.

use crate::policy_loader::{Load, PolicyChange, PolicyLoader, refresh};
use crate::{Shard, ShardOutputs, Work};
use hulse_model::metadata::MetadataReply;
use hulse_model::{BundleRange, NamespaceName, Now, TopicName, paths};
use hulse_topic::TopicSettings;
use hulse_topic_log::RetentionScope;
use hulse_topic_manager::ManagerInput;

impl Shard {
    /// Handles policies that the broker has sent. In a cluster they may be older than those that a
    /// topic has just read, so a namespace with leases reads them again instead.
    pub(crate) fn on_policies_sent(
        &mut self,
        now: Now,
        change: PolicyChange,
        outputs: &mut ShardOutputs,
    ) {
        if !self.requires_leases {
            return self.apply_policies(now, change, outputs);
        }
        match &change {
            PolicyChange::Namespace(namespace, _) if self.leases.has_any(namespace) => {
                (self.policy_loader).refresh_namespace(namespace, &mut outputs.metadata)
            }
            PolicyChange::Namespace(namespace, _) => {
                self.policy_loader.forget(&paths::policies(namespace));
                self.apply_policies(now, change, outputs);
            }
            PolicyChange::Topic(topic, _) => {
                if let Ok(topic) = TopicName::parse(topic)
                    && self.leases.has_any(topic.namespace())
                {
                    let path = paths::topic_policies(&topic);
                    outputs.metadata.push(refresh(path));
                }
            }
        }
    }

    /// Applies the policies in a metadata reply. Returns the reply unless it is the loader's.
    pub(crate) fn handle_policy_reply(
        &mut self,
        now: Now,
        reply: MetadataReply,
        outputs: &mut ShardOutputs,
    ) -> Option<MetadataReply> {
        for change in self.policy_loader.observe(now, &reply) {
            self.apply_policies(now, change, outputs);
        }
        if !PolicyLoader::owns(&reply) {
            return Some(reply);
        }
        self.drain_work(now, outputs);
        let Load {
            topic,
            request,
            error,
            ..
        } = self.policy_loader.finish_read(&reply)?;
        match error {
            Some(error) => self.fail_log_request(topic, request, &error),
            None => self.resume_log_request(now, topic, request, outputs),
        }
        None
    }

    pub(crate) fn change_settings(
        &mut self,
        now: Now,
        mut topics: Box<TopicSettings>,
        cache_bytes: usize,
        inactive_ledger_timeout: Option<std::time::Duration>,
        outputs: &mut ShardOutputs,
    ) {
        topics.compaction.memory_bytes /= self.shard_index.1;
        // Unloaded topics without data have no timer.
        if topics.inactive_topics != self.manager.broker_settings().inactive_topics {
            if !self.requires_leases {
                self.scan.rescan_all(now);
            }
            for (bundle, _) in self.leases.iter() {
                (self.scan).rescan(now, &bundle.namespace, None, &[bundle.range]);
            }
        }
        let change = |log: &mut hulse_managed_ledger::Settings| {
            log.skip_missing_entries = topics.skip_unreadable_entries;
            log.inactive_timeout = inactive_ledger_timeout;
        };
        (self.logs).change_settings(now, cache_bytes, change, &mut self.log_effects);
        self.route_log_effects(outputs);
        (self.work).push_back(Work::Manager(ManagerInput::SettingsChanged(topics)));
    }

    fn apply_policies(&mut self, now: Now, change: PolicyChange, outputs: &mut ShardOutputs) {
        let input = match change {
            PolicyChange::Namespace(namespace, policies) => {
                if (self.retention_policies).update(namespace.as_str(), &policies) {
                    self.rescan(now, &namespace, None);
                }
                let scope = RetentionScope::Namespace(&namespace);
                (self.logs).set_policies(now, scope, &policies, &mut self.log_effects);
                let namespace = namespace.to_string();
                ManagerInput::PoliciesChanged {
                    namespace,
                    policies,
                }
            }
            PolicyChange::Topic(topic, policies) => {
                if self.retention_policies.update(&topic, &policies)
                    && let Ok(name) = TopicName::parse(&topic)
                {
                    self.rescan(now, name.namespace(), Some(&topic));
                }
                let scope = RetentionScope::Topic(&topic);
                (self.logs).set_policies(now, scope, &policies, &mut self.log_effects);
                ManagerInput::TopicPoliciesChanged { topic, policies }
            }
        };
        self.route_log_effects(outputs);
        self.work.push_back(Work::Manager(input));
    }

    fn rescan(&mut self, now: Now, namespace: &NamespaceName, only: Option<&str>) {
        let ranges = match self.requires_leases {
            true => self.leases.ranges(namespace),
            false => vec![BundleRange::FULL],
        };
        self.scan.rescan(now, namespace, only, &ranges);
    }
}
