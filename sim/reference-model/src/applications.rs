//! What only an application above a real client library can observe.
