//! A channel that keeps no message once its receiver is gone.
//!
//! A message here often carries a reply or a receipt, whose caller waits until the message is handled
//! or dropped. If a send races with the drop of tokio's own receiver, its message stays in the channel
//! for as long as any sender exists, and that caller would wait for ever.

use std::ops::{Deref, DerefMut};
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};

pub(crate) fn unbounded<T>() -> (UnboundedSender<T>, Receiver<T>) {
    let (sender, receiver) = unbounded_channel();
    (sender, Receiver(receiver))
}

pub(crate) struct Receiver<T>(UnboundedReceiver<T>);

impl<T> Deref for Receiver<T> {
    type Target = UnboundedReceiver<T>;

    fn deref(&self) -> &UnboundedReceiver<T> {
        &self.0
    }
}

impl<T> DerefMut for Receiver<T> {
    fn deref_mut(&mut self) -> &mut UnboundedReceiver<T> {
        &mut self.0
    }
}

impl<T> Drop for Receiver<T> {
    fn drop(&mut self) {
        self.0.close();
        // Since tokio 1.55, this also waits for a send that was accepted before the close.
        while self.0.try_recv().is_ok() {}
    }
}

#[cfg(test)]
mod tests;
