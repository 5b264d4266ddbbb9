//! Sockets, `epoll` and `eventfd`. A simulated thread cannot open a real network socket.

use super::c_result;
use crate::clock;
use crate::kernel::{KernelGuard, kernel};
use crate::network::FIRST_DESCRIPTOR;
use crate::scheduler::{self, Channel, current};
use libc::{c_int, c_uint, c_void, epoll_event, iovec, msghdr, sockaddr_in, socklen_t};
use std::net::SocketAddrV4;
use std::slice;

/// The kernel, if the descriptor is simulated.
fn owner(fd: c_int) -> Option<KernelGuard> {
    (fd >= FIRST_DESCRIPTOR).then(kernel)
}

replace! {
    fn getrlimit(resource: c_int, limit: *mut libc::rlimit) -> c_int {
        current().filter(|_| resource == libc::RLIMIT_NOFILE as c_int)?;
        ((*limit).rlim_cur, (*limit).rlim_max) = (libc::RLIM_INFINITY, libc::RLIM_INFINITY);
        Some(0)
    }

    fn epoll_create1(_flags: c_int) -> c_int {
        let process = current()?.process;
        Some(kernel().descriptors.add_epoll(process))
    }

    fn eventfd(_value: c_uint, _flags: c_int) -> c_int {
        let process = current()?.process;
        Some(kernel().descriptors.add_eventfd(process))
    }

    fn epoll_ctl(epoll: c_int, operation: c_int, fd: c_int, event: *mut epoll_event) -> c_int {
        let mut kernel = owner(epoll)?;
        let watcher = (operation != libc::EPOLL_CTL_DEL).then(|| (epoll, (*event).u64));
        // Tokio watches a real pipe for signals, which are not simulated.
        let result = if fd < FIRST_DESCRIPTOR { Ok(()) } else { kernel.watch(fd, watcher) };
        c_result(result.map(|()| 0))
    }

    fn epoll_wait(epoll: c_int, into: *mut epoll_event, count: c_int, timeout_ms: c_int) -> c_int {
        let mut guard = owner(epoll)?;
        let deadline = u64::try_from(timeout_ms).ok().map(|it| clock::now() + it * 1_000_000);
        let mut events = guard.descriptors.take_events(epoll, count as usize);
        // Other threads get a turn even if this one is always busy.
        let deadline = if events.is_empty() { deadline } else { Some(clock::now()) };
        scheduler::wait(guard, Channel::Epoll(epoll), deadline);
        events.extend(kernel().descriptors.take_events(epoll, count as usize - events.len()));
        for (at, (token, ready)) in events.iter().enumerate() {
            into.add(at).write(epoll_event { events: *ready as u32, u64: *token });
        }
        Some(events.len() as c_int)
    }

    fn socket(domain: c_int, _kind: c_int, _protocol: c_int) -> c_int {
        let process = current()?.process;
        c_result(match domain {
            libc::AF_INET => Ok(kernel().open_socket(process)),
            _ => Err(libc::EAFNOSUPPORT),
        })
    }

    fn bind(fd: c_int, address: *const sockaddr_in, _length: socklen_t) -> c_int {
        c_result(owner(fd)?.bind(fd, read_address(address).port()).map(|()| 0))
    }

    fn listen(fd: c_int, _backlog: c_int) -> c_int {
        c_result(owner(fd)?.listen(fd).map(|()| 0))
    }

    fn connect(fd: c_int, address: *const sockaddr_in, _length: socklen_t) -> c_int {
        c_result(owner(fd)?.connect(fd, read_address(address)).map(|()| 0))
    }

    fn accept4(fd: c_int, address: *mut sockaddr_in, length: *mut socklen_t, _flags: c_int) -> c_int {
        let accepted = owner(fd)?.accept(fd);
        c_result(accepted.inspect(|fd| _ = getpeername(*fd, address, length)))
    }

    fn getsockname(fd: c_int, address: *mut sockaddr_in, length: *mut socklen_t) -> c_int {
        c_result(owner(fd)?.local_address(fd).map(|it| write_address(it, address, length)))
    }

    fn getpeername(fd: c_int, address: *mut sockaddr_in, length: *mut socklen_t) -> c_int {
        c_result(owner(fd)?.remote_address(fd).map(|it| write_address(it, address, length)))
    }

    fn setsockopt(fd: c_int, _level: c_int, _name: c_int, _value: *const u8, _length: socklen_t) -> c_int {
        owner(fd).map(|_| 0)
    }

    fn getsockopt(fd: c_int, level: c_int, name: c_int, value: *mut c_int, _length: *mut socklen_t) -> c_int {
        let mut kernel = owner(fd)?;
        c_result(match (level, name) {
            (libc::SOL_SOCKET, libc::SO_ERROR) => kernel.take_error(fd).map(|error| {
                *value = error;
                0
            }),
            _ => Err(libc::ENOPROTOOPT),
        })
    }

    fn fcntl(fd: c_int, command: c_int, _argument: usize) -> c_int {
        let mut kernel = owner(fd)?;
        c_result(match command {
            libc::F_DUPFD_CLOEXEC => kernel.descriptors.duplicate(fd),
            _ => Ok(0),
        })
    }

    fn ioctl(fd: c_int, request: libc::Ioctl, _argument: usize) -> c_int {
        drop(owner(fd)?);
        c_result(if request == libc::FIONBIO { Ok(0) } else { Err(libc::ENOTTY) })
    }

    fn shutdown(fd: c_int, how: c_int) -> c_int {
        let mut kernel = owner(fd)?;
        c_result(if how == libc::SHUT_RD { Ok(0) } else { kernel.shut_down_writing(fd).map(|()| 0) })
    }

    fn close(fd: c_int) -> c_int {
        c_result(owner(fd)?.close(fd).map(|()| 0))
    }

    fn recv(fd: c_int, into: *mut u8, count: usize, flags: c_int) -> isize {
        let mut kernel = owner(fd)?;
        let count = count.min(kernel.readable_bytes(fd).max(1));
        into.write_bytes(0, count);
        let into = slice::from_raw_parts_mut(into, count);
        c_result(kernel.receive(fd, into, flags & libc::MSG_PEEK != 0).map(usize::cast_signed))
    }

    fn read(fd: c_int, into: *mut c_void, count: usize) -> isize {
        (fd >= FIRST_DESCRIPTOR).then(|| recv(fd, into.cast(), count, 0))
    }

    fn send(fd: c_int, bytes: *const u8, count: usize, _flags: c_int) -> isize {
        transmit(owner(fd)?, fd, slice::from_raw_parts(bytes, count).to_vec())
    }

    fn write(fd: c_int, bytes: *const c_void, count: usize) -> isize {
        (fd >= FIRST_DESCRIPTOR).then(|| send(fd, bytes.cast(), count, 0))
    }

    fn writev(fd: c_int, parts: *const iovec, count: c_int) -> isize {
        let kernel = owner(fd)?;
        let parts = slice::from_raw_parts(parts, count as usize).iter();
        let parts = parts.map(|it| slice::from_raw_parts(it.iov_base.cast::<u8>(), it.iov_len));
        transmit(kernel, fd, Vec::from_iter(parts).concat())
    }

    fn sendmsg(fd: c_int, message: *const msghdr, _flags: c_int) -> isize {
        (fd >= FIRST_DESCRIPTOR).then(|| writev(fd, (*message).msg_iov, (*message).msg_iovlen as c_int))
    }
}

fn transmit(mut kernel: KernelGuard, fd: c_int, bytes: Vec<u8>) -> Option<isize> {
    if kernel.descriptors.is_socket(fd) {
        return c_result(kernel.send(fd, bytes).map(usize::cast_signed));
    }
    kernel.signal(fd);
    Some(bytes.len().cast_signed())
}

unsafe fn read_address(address: *const sockaddr_in) -> SocketAddrV4 {
    // SAFETY: every simulated socket has this kind of address.
    let address = unsafe { address.read_unaligned() };
    let host = u32::from_be(address.sin_addr.s_addr).into();
    SocketAddrV4::new(host, u16::from_be(address.sin_port))
}

unsafe fn write_address(
    address: SocketAddrV4,
    into: *mut sockaddr_in,
    length: *mut socklen_t,
) -> c_int {
    let address = sockaddr_in {
        sin_family: libc::AF_INET as _,
        sin_port: address.port().to_be(),
        sin_addr: libc::in_addr {
            s_addr: address.ip().to_bits().to_be(),
        },
        sin_zero: [0; 8],
    };
    // SAFETY: the standard library and mio pass a buffer for any address.
    unsafe {
        into.write_unaligned(address);
        *length = size_of_val(&address) as socklen_t;
    }
    0
}
