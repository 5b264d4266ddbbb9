//! A client's socket with its buffers.

use bytes::{Buf, BytesMut};
use hulse_pulsar_wire::broker_command::BrokerCommand;
use mio::net::TcpStream;
use std::io::{ErrorKind, Read, Write};

pub struct Connection {
    socket: TcpStream,
    inbound: BytesMut,
    outbound: BytesMut,
    is_closed: bool,
}

impl Connection {
    pub fn new(socket: TcpStream) -> Connection {
        Connection {
            socket,
            inbound: BytesMut::new(),
            outbound: BytesMut::new(),
            is_closed: false,
        }
    }

    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    pub fn inbound(&mut self) -> &mut BytesMut {
        &mut self.inbound
    }

    /// Reads once, by way of `scratch`. Returns whether the socket may have more.
    pub fn read(&mut self, scratch: &mut [u8]) -> bool {
        match self.socket.read(scratch) {
            Ok(count @ 1..) => {
                self.inbound.extend_from_slice(&scratch[..count]);
                count == scratch.len()
            }
            Err(error) if error.kind() == ErrorKind::WouldBlock => false,
            _ => {
                self.is_closed = true;
                false
            }
        }
    }

    pub fn send(&mut self, command: &BrokerCommand, entry: &[u8]) {
        command.encode_header(entry.len(), &mut self.outbound);
        self.outbound.extend_from_slice(entry);
    }

    /// Writes what the socket takes.
    pub fn write(&mut self) {
        while !self.outbound.is_empty() && !self.is_closed {
            match self.socket.write(&self.outbound) {
                Ok(count) => self.outbound.advance(count),
                Err(error) if error.kind() == ErrorKind::WouldBlock => return,
                Err(_) => self.is_closed = true,
            }
        }
    }
}
