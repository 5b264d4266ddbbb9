//! Socket options.

use std::io;
use std::os::fd::AsFd;

/// Limits the unsent bytes that the kernel buffers for a TCP connection (`TCP_NOTSENT_LOWAT`). By
/// default it buffers megabytes for a peer that does not read, and many such peers exhaust the
/// machine's TCP memory. Bytes in flight are not limited, so throughput on high-latency links is
/// unaffected.
///
/// # Errors
/// `setsockopt` failed; the socket is unchanged.
#[cfg(target_os = "linux")]
pub fn limit_unsent(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    set_option(socket, libc::IPPROTO_TCP, libc::TCP_NOTSENT_LOWAT, bytes)
}

/// Makes the kernel probe an idle TCP connection, so that it ends if the peer has vanished.
///
/// # Errors
/// `setsockopt` failed; the socket is unchanged.
#[cfg(target_os = "linux")]
pub fn enable_keepalive(socket: &impl AsFd) -> io::Result<()> {
    set_option(socket, libc::SOL_SOCKET, libc::SO_KEEPALIVE, 1)
}

#[cfg(target_os = "linux")]
fn set_option(socket: &impl AsFd, level: i32, name: i32, value: u32) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let length = libc::socklen_t::try_from(size_of::<u32>()).unwrap_or_default();
    // SAFETY: the socket is open as long as it is borrowed, and the system reads the four bytes of `value` before it returns.
    #[allow(unsafe_code)]
    let result = unsafe {
        libc::setsockopt(
            socket.as_fd().as_raw_fd(),
            level,
            name,
            (&raw const value).cast(),
            length,
        )
    };
    match result {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Other systems have no such limit.
#[cfg(not(target_os = "linux"))]
pub fn limit_unsent(_: &impl AsFd, _: u32) -> io::Result<()> {
    Ok(())
}

/// Only Linux's socket options are set.
#[cfg(not(target_os = "linux"))]
pub fn enable_keepalive(_: &impl AsFd) -> io::Result<()> {
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests;
