//! Free ports and one-shot requests.

use anyhow::{Context, Result, bail};
use std::fs::File;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::Range;
use std::sync::Mutex;
use std::time::Duration;

/// Below Linux's ephemeral range, so that no outgoing connection takes the port of a server that is
/// restarting.
const PORTS: Range<u16> = 23_000..32_000;

/// The lock files that reserve this process's ports against other test processes.
static RESERVATIONS: Mutex<Vec<File>> = Mutex::new(Vec::new());

/// A free loopback port, reserved until this process ends.
pub fn free_port() -> Result<u16> {
    let directory = std::env::temp_dir().join("hulse-test-ports");
    std::fs::create_dir_all(&directory)?;
    for port in PORTS {
        let path = directory.join(port.to_string());
        let file = File::create(&path).with_context(|| path.display().to_string())?;
        if file.try_lock().is_ok() && TcpListener::bind(("127.0.0.1", port)).is_ok() {
            RESERVATIONS.lock().expect("not poisoned").push(file);
            return Ok(port);
        }
    }
    bail!("no port in {PORTS:?} is free")
}

/// Sends `request` and returns all that the server sends until it closes the connection.
pub(crate) fn exchange(address: &str, request: &str) -> Result<String> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_read_timeout(Some(Duration::from_secs(3)))?;
    stream.write_all(request.as_bytes())?;
    let mut response = String::new();
    stream.read_to_string(&mut response)?;
    Ok(response)
}

/// The whole response to an HTTP GET, if its status is 200.
pub(crate) fn http_get(address: &str, path: &str) -> Option<String> {
    http(address, &format!("GET {path}"), "")
}

/// Like [`http_get`], for a request of the form `METHOD PATH`.
pub(crate) fn http(address: &str, request: &str, body: &str) -> Option<String> {
    let headers = format!("Host: {address}\r\nContent-Length: {}", body.len());
    let request = format!("{request} HTTP/1.0\r\n{headers}\r\n\r\n{body}");
    let response = exchange(address, &request).ok()?;
    (response.split(' ').nth(1) == Some("200")).then_some(response)
}
