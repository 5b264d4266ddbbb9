//! What the system keeps of a connection's bytes.

use std::io;
use std::os::fd::AsFd;

/// From now on the system takes more for this TCP connection only while it holds less than so many bytes of it that were not
/// sent yet. Left alone it takes megabytes for a peer that does not read, and a crowd of those uses up what the machine has
/// for all connections, also those of other programs. What is on its way is not limited, so a long way stays as fast.
///
/// # Errors
/// The system refuses; everything stays as it was.
#[cfg(target_os = "linux")]
pub fn limit_unsent(socket: &impl AsFd, bytes: u32) -> io::Result<()> {
    use std::os::fd::AsRawFd;
    let length = libc::socklen_t::try_from(size_of::<u32>()).unwrap_or_default();
    // SAFETY: the socket is open as long as it is borrowed, and the system reads the four bytes of `bytes` before it returns.
    #[allow(unsafe_code)]
    let answer = unsafe {
        libc::setsockopt(
            socket.as_fd().as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_NOTSENT_LOWAT,
            (&raw const bytes).cast(),
            length,
        )
    };
    match answer {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// Other systems have no such limit.
#[cfg(not(target_os = "linux"))]
pub fn limit_unsent(_: &impl AsFd, _: u32) -> io::Result<()> {
    Ok(())
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::limit_unsent;
    use std::io::{ErrorKind, Write};
    use std::net::{TcpListener, TcpStream};

    /// Bytes that the system takes for a peer that reads nothing.
    fn taken(limit: Option<u32>) -> usize {
        let door = TcpListener::bind("127.0.0.1:0").unwrap();
        let mut socket = TcpStream::connect(door.local_addr().unwrap()).unwrap();
        let (_peer, _) = door.accept().unwrap();
        if let Some(bytes) = limit {
            limit_unsent(&socket, bytes).unwrap();
        }
        socket.set_nonblocking(true).unwrap();
        let mut sum = 0;
        loop {
            match socket.write(&[0; 64 * 1024]) {
                Ok(count) => sum += count,
                Err(error) if error.kind() == ErrorKind::WouldBlock => return sum,
                Err(error) => panic!("{error}"),
            }
        }
    }

    #[test]
    fn the_system_keeps_little_of_what_a_peer_does_not_read() {
        let (limited, free) = (taken(Some(64 * 1024)), taken(None));
        assert!(limited * 2 < free, "{limited} and {free} bytes");
    }
}
