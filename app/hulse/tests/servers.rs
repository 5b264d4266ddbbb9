//! Brokers and bookies on real metadata stores, set up in the ways that operators do it.

#[path = "servers/etcd.rs"]
mod etcd;
#[path = "servers/racks.rs"]
mod racks;
#[path = "servers/restore.rs"]
mod restore;
#[path = "servers/sharing.rs"]
mod sharing;
#[path = "servers/start_order.rs"]
mod start_order;
#[path = "servers/support.rs"]
mod support;
