//! SQL queries on a live broker or a recording.
