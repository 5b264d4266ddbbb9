//! Brokers and bookies on real metadata stores, set up in the ways that operators do it.

mod check;
mod damaged_entries;
mod dead_letters;
mod etcd;
mod racks;
mod restore;
mod restore_lost_bookies;
mod sharing;
mod start_order;
mod support;
