//! Owns: listeners, read and write loops, the threads that desks and disks sit on, the HTTP pages.
//! Never: holds a rule; those live in the core.
//! Told: settings, bytes from sockets, requests for pages, when to stop.
//! Says: bytes to sockets, values to desks and disks, why it must not live on.
//! Read first: `running`, then `connection`, `threads` (their pictures), `http`.

mod budget;
mod running;
mod settings;

mod addresses;
mod house;
mod registry;
mod rooms;

mod connection;
mod listener;
mod visits;

mod threads;

mod asks;
mod clerk;
mod disk_room;
mod finder;
mod http;
mod memory_room;
mod policy_room;
mod rest;
mod unacked_room;
mod watch_room;

mod counters;
mod fate;
mod first_start;
mod histogram;
mod wholeness;

pub use addresses::{AdvertisedListener, BindAddress};
pub use budget::{Budget, budgets, budgets_of_each, segment_files};
pub use running::{Broker, StartError, Stopped, url};
pub use settings::{BacklogQuotaSettings, BrokerSettings};

#[cfg(test)]
mod fate_tests;
#[cfg(test)]
mod first_start_tests;
#[cfg(test)]
mod histogram_tests;
#[cfg(test)]
mod memory_room_tests;
#[cfg(test)]
mod registry_tests;
#[cfg(test)]
mod unfinished_tests;
#[cfg(test)]
mod visits_tests;
#[cfg(test)]
mod wholeness_tests;
