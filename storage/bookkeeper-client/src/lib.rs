//! A ledger store on a cluster of bookies.
