//! Ends `hulse top` at a key press.

use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcgetpgrp, tcsetattr,
};
use std::io::{Read, Write, stderr, stdin};

/// `q`, Ctrl-C and Ctrl-D.
const QUIT: &[u8] = b"qQ\x03\x04";

/// Restores the terminal when it is dropped.
pub struct Keyboard(Termios);

/// `None` unless stdin is a terminal that this process may read.
pub fn watch() -> Option<Keyboard> {
    tcgetpgrp(stdin())
        .ok()
        .filter(|it| *it == rustix::process::getpgrp())?;
    let original = tcgetattr(stdin()).ok()?;
    let mut raw = original.clone();
    // A signal would end the process with the terminal in this state.
    raw.local_modes -= LocalModes::ICANON | LocalModes::ECHO | LocalModes::ISIG;
    raw.special_codes[SpecialCodeIndex::VMIN] = 1;
    tcsetattr(stdin(), OptionalActions::Now, &raw).ok()?;
    let keyboard = Keyboard(original.clone());
    // The main thread may wait for the broker.
    std::thread::spawn(move || {
        if stdin()
            .lock()
            .bytes()
            .map_while(Result::ok)
            .any(|key| QUIT.contains(&key))
        {
            drop(keyboard);
            let _ = stderr().write_all(b"\n");
            std::process::exit(0);
        }
        std::mem::forget(keyboard);
    });
    Some(Keyboard(original))
}

impl Drop for Keyboard {
    fn drop(&mut self) {
        let _ = tcsetattr(stdin(), OptionalActions::Now, &self.0);
    }
}
