//! A storage node that serves BookKeeper's protocol.
