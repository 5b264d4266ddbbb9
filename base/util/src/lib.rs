//! What `hulse-client` and the broker share around their connections and files. Its API may change in
//! any release.

#[cfg(feature = "credentials")]
pub mod credentials;
pub mod expiry;
#[cfg(feature = "http")]
pub mod http;
pub mod text_file;
#[cfg(feature = "tls")]
pub mod tls;
