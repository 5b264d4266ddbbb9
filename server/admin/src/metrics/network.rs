//! The speed of the machine's network interfaces.

use std::fs;
use std::path::Path;

/// The sum over the physical interfaces that tell theirs, in bytes per second. Blocks.
pub(super) fn speed(interfaces: &Path) -> f64 {
    let megabits = |interface: fs::DirEntry| {
        let path = Some(interface.path()).filter(|path| path.join("device").exists())?;
        let text = fs::read_to_string(path.join("speed")).ok()?;
        // An unknown speed is -1.
        text.trim().parse::<u32>().ok().map(f64::from)
    };
    let all = fs::read_dir(interfaces).into_iter().flatten().flatten();
    all.filter_map(megabits).sum::<f64>() * 125_000.0
}

#[cfg(test)]
mod tests;
