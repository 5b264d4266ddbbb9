//! What happens to the data directories of Hulse's bookies.

use anyhow::Result;
use hulse_test_servers::Server;
use std::os::unix::fs::FileExt;
use std::process::Command;
use xtask::run::{LONG_TIMEOUT, run_checked};

/// Copies the directory of a running bookie, as of one moment.
pub fn back_up(bookie: &Server) -> Result<()> {
    let mut copy = Command::new("cp");
    copy.args(["-a", "data", "backup"]);
    bookie.pause()?;
    let copied = run_checked(copy.current_dir(bookie.directory()), LONG_TIMEOUT);
    bookie.resume()?;
    copied.map(drop)
}

/// Kills a bookie and puts its backup in the place of its directory.
pub fn roll_back(bookie: &mut Server) -> Result<()> {
    bookie.kill()?;
    let [data, backup] = ["data", "backup"].map(|name| bookie.directory().join(name));
    std::fs::remove_dir_all(&data)?;
    Ok(std::fs::rename(backup, data)?)
}

/// Flips a bit in the first copy of `text` in a bookie's log. Returns false if there is none.
pub fn flip_bit(bookie: &Server, text: &str) -> Result<bool> {
    for file in std::fs::read_dir(bookie.directory().join("data/log/segments"))? {
        let path = file?.path();
        // A segment may be recycled meanwhile.
        let bytes = std::fs::read(&path).unwrap_or_default();
        let lossy = String::from_utf8(bytes.iter().map(|byte| byte & 0x7f).collect())?;
        if let Some(at) = lossy.find(text) {
            let file = std::fs::File::options().write(true).open(path)?;
            file.write_at(&[bytes[at] ^ 1], at as u64)?;
            return Ok(true);
        }
    }
    Ok(false)
}
