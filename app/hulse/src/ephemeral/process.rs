//! What outlasts an ephemeral broker: its ports with the fault proxy, and its files.

use crate::log;
use futures_util::future::BoxFuture;
use hulse_admin::Ephemeral;
use hulse_broker::{BoundPort, BrokerSettings};
use hulse_lens::Recorder;
use hulse_lens::faults::Faults;
use hulse_os_io::{TemporaryDisk, exec};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::error::Error;
use std::io::{self, Write};
use std::net::{Ipv4Addr, TcpStream};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::{Arc, Mutex};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

/// The handover is one environment variable, which Linux limits to 128 KiB.
const AWAITED_BYTES_MAX: usize = 64 * 1024;

const RESTARTED: &[u8] = b"HTTP/1.1 204 No Content\r\nconnection: close\r\n\r\n";

/// What a restart hands over.
#[derive(Default, Serialize, Deserialize)]
struct Handover {
    restarts: u64,
    /// By key.
    listeners: BTreeMap<String, RawFd>,
    files: Vec<(String, Option<RawFd>)>,
    requester: Option<RawFd>,
    awaited: Vec<(String, String)>,
}

pub struct Process {
    restarts: u64,
    listeners: BTreeMap<String, RawFd>,
    disk: Arc<TemporaryDisk>,
    faults: Arc<Faults>,
    /// Each has a proxy close its connections, and then drop the sender that it was given.
    proxies: Vec<mpsc::Sender<oneshot::Sender<()>>>,
    /// The connection that has asked for the restart, until it is answered.
    requester: Mutex<Option<TcpStream>>,
    awaited: Vec<(String, String)>,
}

impl Process {
    /// Also returns the ports for the broker.
    pub async fn start(
        settings: &BrokerSettings,
    ) -> Result<(Arc<Process>, Vec<BoundPort>), Box<dyn Error>> {
        let inherited = exec::inherited_state().map(|it| serde_json::from_str(&it));
        let inherited: Handover = inherited.transpose()?.unwrap_or_default();
        let files = inherited
            .files
            .into_iter()
            .map(|(path, file)| Ok((path, file.map(exec::inherit).transpose()?)));
        let disk = TemporaryDisk::new(settings.disk_bytes_max, files.collect::<io::Result<_>>()?)?;
        let requester = inherited.requester.map(exec::inherit).transpose()?;
        let mut process = Process {
            restarts: inherited.restarts,
            listeners: BTreeMap::new(),
            disk: Arc::new(disk),
            faults: Arc::new(Faults::replaceable()),
            proxies: Vec::new(),
            requester: Mutex::new(requester.map(TcpStream::from)),
            awaited: inherited.awaited,
        };
        let mut ports = Vec::new();
        for (key, port, is_binary) in [
            (
                "brokerServicePort",
                settings.binary_port_enabled.then_some(settings.binary_port),
                true,
            ),
            ("brokerServicePortTls", settings.tls.binary_port, true),
            (
                "webServicePort",
                settings.web_port_enabled.then_some(settings.web_port),
                false,
            ),
            ("webServicePortTls", settings.tls.web_port, false),
        ] {
            let mut listener = match (port, inherited.listeners.get(key)) {
                (_, Some(listener)) => TcpListener::from_std(exec::inherit(*listener)?.into())?,
                (Some(port), None) => {
                    hulse_broker::bind(&settings.bind_address, port, key)
                        .await?
                        .0
                }
                (None, None) => continue,
            };
            let (key, address) = (key.to_owned(), listener.local_addr()?);
            process.listeners.insert(key.clone(), listener.as_raw_fd());
            if is_binary {
                listener = process.start_proxy(listener).await?;
            }
            ports.push(BoundPort {
                key,
                listener,
                address,
            });
        }
        Ok((Arc::new(process), ports))
    }

    pub fn disk(&self) -> Arc<TemporaryDisk> {
        Arc::clone(&self.disk)
    }

    /// A number that no earlier start in this process has had.
    pub fn instance(&self) -> u64 {
        self.restarts
    }

    /// Returns the listener that the proxy connects to.
    async fn start_proxy(&mut self, front: TcpListener) -> io::Result<TcpListener> {
        let back = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await?;
        let proxy =
            Recorder::in_front_of(back.local_addr()?, front)?.with_faults(Arc::clone(&self.faults));
        let (sender, mut requests) = mpsc::channel(1);
        self.proxies.push(sender);
        tokio::spawn(async move {
            while !requests.is_closed() {
                let mut request = None;
                proxy.relay(async { request = requests.recv().await }).await;
            }
        });
        Ok(back)
    }
}

impl Ephemeral for Process {
    fn restart(
        &self,
        keeps_data: bool,
        mut awaited: Vec<(String, String)>,
        requester: RawFd,
    ) -> io::Error {
        let mut bytes = 0;
        awaited.retain(|it| {
            bytes += json!(it).to_string().len() + 1;
            bytes <= AWAITED_BYTES_MAX
        });
        log::flush();
        self.disk.with_entries(|files| {
            let handover = Handover {
                restarts: self.restarts + 1,
                listeners: self.listeners.clone(),
                files: if keeps_data { files } else { Vec::new() },
                requester: Some(requester),
                awaited,
            };
            let mut descriptors =
                Vec::from_iter(handover.files.iter().filter_map(|(_, file)| *file));
            descriptors.extend(self.listeners.values().chain([&requester]));
            exec::restart(&descriptors, &json!(handover).to_string())
        })
    }

    fn awaited(&self) -> &[(String, String)] {
        &self.awaited
    }

    fn confirm_restart(&self) {
        if let Ok(Some(mut requester)) = self.requester.lock().map(|mut it| it.take()) {
            // It may have given up.
            _ = requester.write_all(RESTARTED);
        }
    }

    fn drop_connections(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            for proxy in &self.proxies {
                let (request, done) = oneshot::channel();
                _ = proxy.send(request).await;
                _ = done.await;
            }
        })
    }

    fn set_faults(&self, rules: &str, seed: u64) -> Result<(), String> {
        let describe =
            |errors: Vec<_>| Vec::from_iter(errors.iter().map(ToString::to_string)).join("; ");
        self.faults
            .replace(&Faults::parse(rules, seed).map_err(describe)?);
        Ok(())
    }

    fn faults(&self) -> Value {
        let usage = self.faults.usage().into_iter();
        usage
            .map(|it| json!({"rule": it.text, "matched": it.matched, "applied": it.applied}))
            .collect()
    }
}
