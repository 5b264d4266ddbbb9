//! Resource quotas: an operator's estimate of a bundle's load.

use crate::load::Load;
use serde::{Deserialize, Serialize};

/// Pulsar's `ResourceQuota`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct ResourceQuota {
    msg_rate_in: f64,
    msg_rate_out: f64,
    bandwidth_in: f64,
    bandwidth_out: f64,
    memory: f64,
    /// Whether a measured load replaces the quota when the bundle is placed.
    pub(crate) dynamic: bool,
}

impl Default for ResourceQuota {
    fn default() -> ResourceQuota {
        ResourceQuota {
            msg_rate_in: 0.0,
            msg_rate_out: 0.0,
            bandwidth_in: 0.0,
            bandwidth_out: 0.0,
            memory: 0.0,
            dynamic: true,
        }
    }
}

impl ResourceQuota {
    /// The default quota until an operator sets one.
    pub const INITIAL: ResourceQuota = ResourceQuota {
        msg_rate_in: 40.0,
        msg_rate_out: 120.0,
        bandwidth_in: 100_000.0,
        bandwidth_out: 300_000.0,
        memory: 80.0,
        dynamic: true,
    };

    pub(crate) fn load(&self) -> Load {
        let throughput = self.bandwidth_in + self.bandwidth_out;
        Load::new(1, 0, self.msg_rate_in + self.msg_rate_out, throughput)
    }
}
