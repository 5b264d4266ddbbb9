//! Input of `hulse produce`: messages from the command line, or lines streamed from stdin.

use super::Arguments;
use bytes::Bytes;
use hulse_util::text_file::Reader;
use std::io::{self, BufRead, Read, stdin};
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// Maximum total size of unconfirmed messages, which bounds memory for any input.
const PENDING_BYTES_MAX: u32 = 16 * 1024 * 1024;

/// Messages that are read ahead.
const READ_AHEAD_MAX: usize = 500;

/// A message to send.
pub struct InputMessage {
    pub payload: Bytes,
    /// Memory permit, held until the message is confirmed.
    pub permit: OwnedSemaphorePermit,
}

/// Reads messages on a separate thread. An error ends the stream. `takes_blank` says whether the
/// schema has values that a blank line stands for.
pub fn messages(
    arguments: &Arguments,
    takes_blank: bool,
    size_max: u32,
) -> Receiver<io::Result<InputMessage>> {
    let (sender, receiver) = channel(READ_AHEAD_MAX);
    let input_sender = InputSender {
        memory: Arc::new(Semaphore::new(PENDING_BYTES_MAX as usize)),
        runtime: Handle::current(),
        sender,
    };
    let (given, times) = (arguments.messages.clone(), arguments.times);
    let is_text = arguments.encode || arguments.from_json;
    let is_structured = arguments.from_json || arguments.key_separator.is_some();
    let keeps_blank = takes_blank && !is_structured;
    std::thread::spawn(move || {
        if given.is_empty() {
            let mut input = if is_text {
                Reader::of_text
            } else {
                Reader::of_bytes
            }(stdin());
            let lines = (1..).map_while(|number| line(&mut input, number, size_max).transpose());
            let lines: Box<dyn Iterator<Item = _>> = match is_text {
                true => Box::new(text_lines(lines, keeps_blank)),
                false => Box::new(
                    lines.filter(|it| keeps_blank || !it.as_ref().is_ok_and(Bytes::is_empty)),
                ),
            };
            // Repeating the whole input would require keeping it in memory.
            input_sender.send_all(lines.flat_map(|line| {
                let (line, error) =
                    line.map_or_else(|error| (None, Some(error)), |line| (Some(line), None));
                let copies = (0..times).map_while(move |_| line.clone().map(Ok));
                copies.chain(error.map(Err))
            }));
        } else {
            input_sender.send_all((0..times).flat_map(|_| given.iter().cloned().map(Ok)));
        }
    });
    receiver
}

/// The lines of a text file, without what editors add. Blank lines at its end are no messages.
fn text_lines(
    lines: impl Iterator<Item = io::Result<Bytes>>,
    keeps_blank: bool,
) -> impl Iterator<Item = io::Result<Bytes>> {
    let mut blank = Vec::new();
    (1..).zip(lines).flat_map(move |(number, line)| {
        let text = line.and_then(|it| {
            String::from_utf8(it.into()).map_err(|_| hulse_util::text_file::not_utf8(number))
        });
        let text = match text {
            Ok(text) => hulse_util::text_file::clean(&text),
            Err(error) => return vec![Err(error)],
        };
        let mut ready = Vec::new();
        for line in text.split('\n').map(|it| Bytes::from(it.to_owned())) {
            match line.trim_ascii().is_empty() {
                true => blank.extend(keeps_blank.then_some(line)),
                false => ready.extend(blank.drain(..).chain([line]).map(Ok)),
            }
        }
        ready
    })
}

struct InputSender {
    memory: Arc<Semaphore>,
    runtime: Handle,
    sender: Sender<io::Result<InputMessage>>,
}

impl InputSender {
    /// Forwards messages until the input ends or the receiver is dropped.
    fn send_all(&self, messages: impl Iterator<Item = io::Result<Bytes>>) {
        for message in messages {
            let reserved = message.and_then(|payload| self.reserve(payload));
            let is_last = reserved.is_err();
            if self.sender.blocking_send(reserved).is_err() || is_last {
                return;
            }
        }
    }

    /// Blocks until memory is available for the payload.
    fn reserve(&self, payload: Bytes) -> io::Result<InputMessage> {
        let size = u32::try_from(payload.len())
            .unwrap_or(PENDING_BYTES_MAX)
            .min(PENDING_BYTES_MAX);
        let permit = Arc::clone(&self.memory).acquire_many_owned(size);
        let permit = self.runtime.block_on(permit).map_err(io::Error::other)?;
        Ok(InputMessage { payload, permit })
    }
}

/// Reads a line and strips its terminator. Stops early on an oversized line, which may never end.
fn line(input: &mut impl BufRead, number: u64, size_max: u32) -> io::Result<Option<Bytes>> {
    let mut line = Vec::new();
    let read_limit = u64::from(size_max) + 2;
    if input.take(read_limit).read_until(b'\n', &mut line)? == 0 {
        return Ok(None);
    }
    for end in *b"\n\r" {
        line.pop_if(|last| *last == end);
    }
    if line.len() > size_max as usize {
        let text = format!(
            "line {number} is longer than {size_max} bytes, the broker's maximum message size"
        );
        return Err(io::Error::new(io::ErrorKind::InvalidData, text));
    }
    Ok(Some(Bytes::from(line)))
}

#[cfg(test)]
mod tests;
