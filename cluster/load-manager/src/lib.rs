//! Placement, shedding and splitting of bundles, without I/O.
