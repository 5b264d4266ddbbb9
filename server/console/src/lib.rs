//! The web console at `/ui/`. Its pages are the ES modules in `web/`, which are embedded as they
//! are; start with `web/main.js`. They get all data from the REST API in `hulse-admin`.
//!
//! Payloads are decoded by their schemas in the browser, so that a hostile schema or payload cannot
//! harm the broker.

mod files;
mod page;

pub use files::{File, file};
pub use page::Page;
