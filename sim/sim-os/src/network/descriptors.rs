//! File descriptors, with edge-triggered `epoll` and `eventfd` as tokio uses them.

use super::Result;
use super::tcp::Socket;
use crate::kernel::Kernel;
use crate::scheduler::Channel;
use std::collections::{BTreeMap, BTreeSet};

/// Lower numbers are real descriptors.
pub(crate) const FIRST_DESCRIPTOR: i32 = 1 << 24;

pub(super) enum Object {
    /// With the descriptors that have changed since they were last reported.
    Epoll(BTreeSet<i32>),
    EventFd,
    Socket(Box<Socket>),
}

struct Descriptor {
    process: usize,
    /// A duplicate has the same number.
    references: u32,
    /// The `epoll` that watches it, and the token.
    watcher: Option<(i32, u64)>,
    object: Object,
}

#[derive(Default)]
pub(crate) struct Descriptors {
    open: BTreeMap<i32, Descriptor>,
    count: i32,
}

impl Descriptors {
    pub(super) fn add(&mut self, process: usize, object: Object) -> i32 {
        let descriptor = Descriptor {
            process,
            references: 1,
            watcher: None,
            object,
        };
        self.count += 1;
        self.open.insert(FIRST_DESCRIPTOR + self.count, descriptor);
        FIRST_DESCRIPTOR + self.count
    }

    pub fn add_epoll(&mut self, process: usize) -> i32 {
        self.add(process, Object::Epoll(BTreeSet::new()))
    }

    pub fn add_eventfd(&mut self, process: usize) -> i32 {
        self.add(process, Object::EventFd)
    }

    pub fn duplicate(&mut self, fd: i32) -> Result<i32> {
        self.open.get_mut(&fd).ok_or(libc::EBADF)?.references += 1;
        Ok(fd)
    }

    pub(super) fn process(&self, fd: i32) -> usize {
        self.open[&fd].process
    }

    pub(super) fn socket(&self, fd: i32) -> Result<&Socket> {
        match self.open.get(&fd).map(|it| &it.object) {
            Some(Object::Socket(socket)) => Ok(socket),
            _ => Err(libc::ENOTSOCK),
        }
    }

    pub(super) fn socket_mut(&mut self, fd: i32) -> Result<&mut Socket> {
        match self.open.get_mut(&fd).map(|it| &mut it.object) {
            Some(Object::Socket(socket)) => Ok(socket),
            _ => Err(libc::ENOTSOCK),
        }
    }

    pub fn is_socket(&self, fd: i32) -> bool {
        self.socket(fd).is_ok()
    }

    pub(super) fn sockets(&self) -> Vec<i32> {
        Vec::from_iter(self.open.keys().copied().filter(|fd| self.is_socket(*fd)))
    }

    pub(super) fn remove(&mut self, fd: i32) {
        self.open.remove(&fd);
    }

    /// Up to `count` tokens with their events.
    pub fn take_events(&mut self, epoll: i32, count: usize) -> Vec<(u64, i32)> {
        let mut events = Vec::new();
        while events.len() < count
            && let Some(Object::Epoll(changed)) = self.open.get_mut(&epoll).map(|it| &mut it.object)
            && let Some(fd) = changed.pop_first()
        {
            let watcher = self.open.get(&fd).and_then(|it| it.watcher);
            let ready = self.socket(fd).map_or(libc::EPOLLIN, Socket::readiness);
            events.extend(watcher.filter(|_| ready != 0).map(|it| (it.1, ready)));
        }
        events
    }
}

impl Kernel {
    /// Starts or ends the watching of a descriptor.
    pub fn watch(&mut self, fd: i32, watcher: Option<(i32, u64)>) -> Result<()> {
        let descriptor = self.descriptors.open.get_mut(&fd).ok_or(libc::EBADF)?;
        descriptor.watcher = watcher;
        self.signal(fd);
        Ok(())
    }

    /// Tells a descriptor's watcher to look at it.
    pub fn signal(&mut self, fd: i32) {
        let open = &mut self.descriptors.open;
        if let Some((epoll, _)) = open.get(&fd).and_then(|it| it.watcher)
            && let Some(Object::Epoll(changed)) = open.get_mut(&epoll).map(|it| &mut it.object)
        {
            changed.insert(fd);
            self.scheduler.notify(Channel::Epoll(epoll), 1);
        }
    }

    pub fn close(&mut self, fd: i32) -> Result<()> {
        let descriptor = self.descriptors.open.get_mut(&fd).ok_or(libc::EBADF)?;
        descriptor.references -= 1;
        if descriptor.references == 0 {
            self.release(fd, true);
        }
        Ok(())
    }

    pub fn close_all(&mut self, process: usize, tells_peers: bool) {
        let open = self.descriptors.open.iter();
        let own = open.filter(|(_, it)| it.process == process);
        for fd in Vec::from_iter(own.map(|(fd, _)| *fd)) {
            self.release(fd, tells_peers);
        }
    }

    fn release(&mut self, fd: i32, tells_peer: bool) {
        match self.descriptors.is_socket(fd) {
            true => self.close_socket(fd, tells_peer),
            false => self.descriptors.remove(fd),
        }
    }
}
