//! A bookie in this process, and a client that sends one frame at a time.

use std::io;
use std::net::SocketAddr;

use bytes::{BufMut, Bytes, BytesMut};
use hulse_bookie_server::{DataDirectory, Handle, Server, Settings};
use hulse_bookkeeper_wire::{
    DigestType, Digester, EncodedEntry, EntryHeader, MasterKey, Request, Response, Status,
    start_tls,
};
use hulse_util::tls::Connector;
use tempfile::TempDir;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

pub const KEY: MasterKey = MasterKey([7; 20]);

pub struct TestBookie {
    server: Server,
    address: SocketAddr,
    settings: Settings,
    directory: TempDir,
}

impl TestBookie {
    pub async fn start(configure: impl FnOnce(&mut Settings)) -> TestBookie {
        let directory = tempfile::tempdir().unwrap();
        let mut settings = Settings {
            data_directory: directory.path().to_owned(),
            segment_bytes: 256 * 1024,
            frame_bytes_max: 64 * 1024,
            disk_usage_threshold: 1.0,
            disk_usage_low_threshold: 1.0,
            ..Settings::default()
        };
        configure(&mut settings);
        TestBookie::open(settings, directory).await
    }

    async fn open(settings: Settings, directory: TempDir) -> TestBookie {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let locked = DataDirectory::lock(&settings).unwrap();
        TestBookie {
            address: listener.local_addr().unwrap(),
            server: Server::start(locked, &settings, listener).unwrap(),
            settings,
            directory,
        }
    }

    pub async fn restart(self) -> TestBookie {
        self.server.shutdown().await;
        TestBookie::open(self.settings, self.directory).await
    }

    pub async fn stop(self) {
        self.server.shutdown().await;
    }

    pub fn handle(&self) -> Handle {
        self.server.handle()
    }

    pub async fn connect(&self) -> Client<TcpStream> {
        let socket = TcpStream::connect(self.address).await.unwrap();
        socket.set_nodelay(true).unwrap();
        Client(socket)
    }
}

pub fn entry(ledger: i64, entry: i64, bytes: usize) -> EncodedEntry {
    let header = EntryHeader {
        ledger,
        entry,
        last_confirmed: entry - 1,
        length: 0,
    };
    Digester::new(DigestType::Crc32c, b"").encode(header, vec![entry as u8; bytes].into())
}

pub fn read(ledger: i64, entry: i64, fence: Option<MasterKey>) -> Request {
    Request::Read {
        ledger,
        entry,
        fence,
        high_priority: false,
    }
}

/// A short version 3 frame, from the operation, the key of its field and that field's bytes.
pub fn v3(operation: u8, key: [u8; 2], fields: &[u8]) -> Vec<u8> {
    let header = [0x0a, 6, 8, 3, 0x10, operation, 0x18, 1];
    let body = [&header[..], &key, &[fields.len() as u8], fields].concat();
    [&(body.len() as u32).to_be_bytes()[..], &body].concat()
}

pub struct Client<S>(S);

impl Client<hulse_util::tls::Stream> {
    pub async fn connect_tls(bookie: &TestBookie, connector: &Connector) -> Self {
        let mut plain = bookie.connect().await;
        plain.send_bytes(&start_tls::request()).await;
        assert!(start_tls::is_accepted(&plain.frame().await.unwrap()));
        Client(connector.connect("localhost", plain.0).await.unwrap())
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> Client<S> {
    pub async fn send_bytes(&mut self, bytes: &[u8]) {
        self.0.write_all(bytes).await.unwrap();
        self.0.flush().await.unwrap();
    }

    pub async fn send(&mut self, request: &Request) {
        let mut frame = Vec::new();
        let tail = request.encode(&mut frame);
        frame.extend_from_slice(tail.map_or(&[][..], |tail| tail));
        self.send_bytes(&frame).await;
    }

    /// The next frame, without its length.
    pub async fn frame(&mut self) -> io::Result<Bytes> {
        let mut frame = vec![0; self.0.read_u32().await? as usize];
        self.0.read_exact(&mut frame).await?;
        Ok(frame.into())
    }

    pub async fn receive(&mut self) -> Response {
        let (frame, mut bytes) = (self.frame().await.unwrap(), BytesMut::new());
        bytes.put_u32(frame.len() as u32);
        bytes.put_slice(&frame);
        Response::decode(&mut bytes, usize::MAX).unwrap().unwrap()
    }

    pub async fn add(
        &mut self,
        ledger: i64,
        id: i64,
        bytes: usize,
        recovery: bool,
    ) -> Result<(), Status> {
        let request = Request::Add {
            master_key: KEY,
            entry: entry(ledger, id, bytes),
            recovery,
            high_priority: recovery,
        };
        self.send(&request).await;
        match self.receive().await {
            Response::Add { result, .. } => result,
            other => panic!("{other:?}"),
        }
    }

    pub async fn read(
        &mut self,
        ledger: i64,
        id: i64,
        fence: Option<MasterKey>,
    ) -> Result<Bytes, Status> {
        self.send(&read(ledger, id, fence)).await;
        match self.receive().await {
            Response::Read { result, .. } => result,
            other => panic!("{other:?}"),
        }
    }
}
