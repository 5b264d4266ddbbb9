//! Limits the transfers of a shard, so that a slow target holds up neither other targets nor other tenants.

use hulse_model::TopicName;
use std::collections::BTreeMap;

/// Memory limit for all transfers of a shard, in bytes, without what is reserved for each tenant.
pub const BYTES_MAX: usize = 64 * 1024 * 1024;

const SHARD: Load = Load {
    transfers: 1000,
    bytes: BYTES_MAX,
};

/// What the transfers to one topic may take of that.
const TARGET: Load = Load {
    transfers: SHARD.transfers / 4,
    bytes: SHARD.bytes / 4,
};

/// What a tenant may always have, whatever the others use.
const RESERVE: Load = Load {
    transfers: 64,
    bytes: 4 * 1024 * 1024,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Load {
    transfers: usize,
    bytes: usize,
}

impl Load {
    /// A single transfer may exceed the limit, or a large entry could never be moved.
    fn has_room(self, bytes: usize, limit: Load) -> bool {
        self.transfers == 0 || self.transfers < limit.transfers && self.bytes + bytes <= limit.bytes
    }

    fn add(&mut self, bytes: usize) {
        self.transfers += 1;
        self.bytes += bytes;
    }

    fn remove(&mut self, bytes: usize) {
        self.transfers -= 1;
        self.bytes -= bytes;
    }
}

#[derive(Debug, Default)]
pub(crate) struct Budget {
    total: Load,
    by_tenant: BTreeMap<String, Load>,
    by_target: BTreeMap<TopicName, Load>,
}

impl Budget {
    pub fn has_room(&self, source: &TopicName, target: &TopicName, bytes: usize) -> bool {
        let of_tenant = self.by_tenant.get(source.namespace().tenant()).copied();
        let of_target = self.by_target.get(target).copied();
        of_tenant.unwrap_or_default().has_room(bytes, RESERVE)
            || self.total.has_room(bytes, SHARD)
                && of_target.unwrap_or_default().has_room(bytes, TARGET)
    }

    pub fn take(&mut self, source: &TopicName, target: &TopicName, bytes: usize) {
        self.total.add(bytes);
        let tenant = source.namespace().tenant().to_owned();
        self.by_tenant.entry(tenant).or_default().add(bytes);
        self.by_target.entry(target.clone()).or_default().add(bytes);
    }

    pub fn release(&mut self, source: &TopicName, target: &TopicName, bytes: usize) {
        self.total.remove(bytes);
        if let Some(load) = self.by_tenant.get_mut(source.namespace().tenant()) {
            load.remove(bytes);
            if load.transfers == 0 {
                self.by_tenant.remove(source.namespace().tenant());
            }
        }
        if let Some(load) = self.by_target.get_mut(target) {
            load.remove(bytes);
            if load.transfers == 0 {
                self.by_target.remove(target);
            }
        }
    }

    /// 0 when no transfer is left.
    pub fn leftover_state(&self) -> usize {
        self.total.transfers + self.total.bytes + self.by_tenant.len() + self.by_target.len()
    }
}
