//! A TCP proxy that injects network faults.

use anyhow::{Context, Result};
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};

/// Forwards connections to a target until it is dropped.
pub struct Proxy {
    address: String,
    shared: Arc<Shared>,
}

#[derive(Default)]
struct Shared {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Default)]
struct State {
    fault: Fault,
    /// The bytes to forward before the black hole begins.
    budget: Option<usize>,
    /// The accepted connections, by a sequence number.
    connections: BTreeMap<usize, Connection>,
}

#[derive(Clone, Copy, Default, PartialEq)]
enum Fault {
    #[default]
    None,
    Cut,
    BlackHole,
    BlackHoleFrom(u32),
    Dropped,
}

struct Connection {
    client: Arc<TcpStream>,
    is_held: bool,
}

impl Proxy {
    /// Listens on a free loopback port and forwards to `target`, a `HOST:PORT`.
    pub fn start(target: &str) -> Result<Proxy> {
        Proxy::start_on(0, target)
    }

    pub(crate) fn start_on(port: u16, target: &str) -> Result<Proxy> {
        let listener = TcpListener::bind(("127.0.0.1", port))
            .with_context(|| format!("the proxy cannot listen on port {port}"))?;
        let proxy = Proxy {
            address: listener.local_addr()?.to_string(),
            shared: Arc::default(),
        };
        let (shared, target) = (proxy.shared.clone(), target.to_owned());
        std::thread::spawn(move || accept(&listener, &shared, &target));
        Ok(proxy)
    }

    /// `HOST:PORT` for clients.
    pub fn address(&self) -> &str {
        &self.address
    }

    /// Closes all connections, and new ones at once.
    pub fn cut(&self) {
        self.set(Fault::Cut);
    }

    /// Keeps connections open and accepts new ones, but forwards nothing, not even a close.
    pub fn black_hole(&self) {
        self.set(Fault::BlackHole);
    }

    /// Like [`Proxy::black_hole`], once this many more bytes have been forwarded.
    pub fn black_hole_after(&self, bytes: usize) {
        self.shared.lock().budget = Some(bytes);
    }

    /// Whether the black hole has begun.
    pub fn is_black_hole(&self) -> bool {
        self.shared.lock().fault == Fault::BlackHole
    }

    /// Like [`Proxy::black_hole`], for the connections of one client process.
    pub fn black_hole_from(&self, pid: u32) {
        self.set(Fault::BlackHoleFrom(pid));
    }

    /// Forwards again. Bytes that were held are delivered, as TCP would retransmit them.
    pub fn heal(&self) {
        self.set(Fault::None);
    }

    fn set(&self, fault: Fault) {
        let mut state = self.shared.lock();
        state.fault = fault;
        for connection in state.connections.values_mut() {
            connection.apply(fault);
        }
        self.shared.changed.notify_all();
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        self.set(Fault::Dropped);
        // Wakes the thread that accepts.
        TcpStream::connect(&self.address).ok();
    }
}

impl Connection {
    fn apply(&mut self, fault: Fault) {
        self.is_held = match fault {
            Fault::None => false,
            Fault::BlackHole => true,
            Fault::BlackHoleFrom(pid) => is_connected_to(&self.client, pid).unwrap_or(false),
            Fault::Cut | Fault::Dropped => {
                self.client.shutdown(Shutdown::Both).ok();
                false
            }
        };
    }
}

impl Shared {
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("not poisoned")
    }

    fn count(&self, bytes: usize) {
        let mut state = self.lock();
        let Some(budget) = state.budget else { return };
        state.budget = budget.checked_sub(bytes);
        if state.budget.is_none() {
            state.fault = Fault::BlackHole;
            let connections = state.connections.values_mut();
            connections.for_each(|connection| connection.apply(Fault::BlackHole));
        }
    }

    /// Waits while a connection is black-holed. Returns whether it may forward.
    fn wait_until_open(&self, id: usize) -> bool {
        let is_held = |state: &mut State| state.connections[&id].is_held;
        let state = self.changed.wait_while(self.lock(), is_held);
        !matches!(
            state.expect("not poisoned").fault,
            Fault::Cut | Fault::Dropped
        )
    }
}

fn accept(listener: &TcpListener, shared: &Arc<Shared>, target: &str) {
    for (id, client) in listener.incoming().flatten().enumerate() {
        let mut state = shared.lock();
        if state.fault == Fault::Dropped {
            return;
        }
        let client = Arc::new(client);
        let mut connection = Connection {
            client: client.clone(),
            is_held: false,
        };
        connection.apply(state.fault);
        state.connections.insert(id, connection);
        let (shared, target) = (shared.clone(), target.to_owned());
        std::thread::spawn(move || {
            if shared.wait_until_open(id)
                && let Ok(server) = TcpStream::connect(target)
            {
                std::thread::scope(|scope| {
                    scope.spawn(|| forward(&shared, id, &client, &server));
                    forward(&shared, id, &server, &client);
                });
            }
            shared.lock().connections.remove(&id);
        });
    }
}

fn forward(shared: &Shared, id: usize, mut from: &TcpStream, mut to: &TcpStream) {
    to.set_nodelay(true).ok();
    let mut buffer = vec![0; 64 * 1024];
    loop {
        let length = from.read(&mut buffer).unwrap_or(0);
        shared.count(length);
        if !shared.wait_until_open(id) || length == 0 || to.write_all(&buffer[..length]).is_err() {
            break;
        }
    }
    to.shutdown(Shutdown::Both).ok();
}

/// Whether the other end of a loopback connection is a socket of process `pid`.
fn is_connected_to(stream: &TcpStream, pid: u32) -> Option<bool> {
    let [local, remote] = [stream.peer_addr().ok()?, stream.local_addr().ok()?]
        .map(|address| format!(":{:04X}", address.port()));
    let tables = ["/proc/net/tcp", "/proc/net/tcp6"]
        .map(|path| std::fs::read_to_string(path).unwrap_or_default());
    let sockets: Vec<String> = (tables.iter().flat_map(|table| table.lines()))
        .filter(|line| line.contains(&local))
        .map(|line| line.split_whitespace().collect::<Vec<_>>())
        .filter(|row| row.len() > 9 && row[1].ends_with(&local) && row[2].ends_with(&remote))
        .map(|row| format!("socket:[{}]", row[9]))
        .collect();
    let files = std::fs::read_dir(format!("/proc/{pid}/fd")).ok()?;
    let mut links = files.filter_map(|file| std::fs::read_link(file.ok()?.path()).ok());
    Some(links.any(|link| sockets.iter().any(|socket| link.as_os_str() == &socket[..])))
}

#[cfg(test)]
mod tests;
