//! The paths by which the brokers of a cluster coordinate.

/// The parent of the brokers' ephemeral registrations, which hold their load reports.
pub const BROKERS: &str = "/loadbalance/brokers";

/// The ephemeral node of the leader.
pub const LEADER: &str = "/loadbalance/leader";

/// The parent of the ephemeral owner nodes, `<tenant>/<namespace>/<range>`.
pub const OWNERS: &str = "/namespace";

/// The parent of the ephemeral bundle leases, `<tenant>/<namespace>/<range>_<unique>`. Hulse only.
pub const LEASES: &str = "/hulse/leases";

/// The parent of the ephemeral requests to move a bundle, `<tenant>/<namespace>/<range>`. Hulse
/// only.
pub const ASSIGNMENTS: &str = "/hulse/assignments";

/// The parent of the sequential keys that number the starts of brokers.
pub const PRODUCER_NAME_COUNTER: &str = "/counters/producer-name";

/// The parent of the ephemeral lists of problems that only their broker sees, by its id. Hulse only.
pub const PROBLEMS: &str = "/hulse/problems";
