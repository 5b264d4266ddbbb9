//! The configuration of `hulse bookie` and `hulse cluster`, with the keys of `bookkeeper.conf`.
//!
//! A key that is not read here is reported: as having no effect if `bookie-keys.txt` lists it, and
//! otherwise as unknown. `docs/operate/bookie.md` describes the keys that are read.

use super::cluster::{StoreSettings, is_store_url};
use super::error::{ConfigError, ConfigErrors};
use super::layers::RawConfig;
use super::secrets::{printable, redact};
use super::spelling::nearest;
use super::table::Deployment;
use hulse_auto_recovery::Election;
use hulse_auto_recovery::bookies::is_valid_id;
use hulse_util::tls::{ClientSettings, ServerSettings};
use std::collections::BTreeSet;
use std::fmt::Display;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

/// The keys of Apache's bookie that tune parts which Hulse's does not have.
const KEYS_WITHOUT_EFFECT: &str = include_str!("bookie-keys.txt");
const PREFIXES_WITHOUT_EFFECT: [&str; 2] = ["dbStorage_", "codahaleStats"];

const MIB: u64 = 1024 * 1024;
const DAYS_MAX: u64 = 3650;

/// How a bookie finds its addresses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NetworkSettings {
    /// `bookiePort`.
    pub port: u16,
    /// `bookieId`.
    pub id: Option<String>,
    /// `advertisedAddress`.
    pub advertised: Option<String>,
    /// `listeningInterface`.
    pub interface: Option<String>,
    /// `hulse.bindAddress`.
    pub bind: Option<IpAddr>,
    /// `useHostNameAsBookieID`.
    pub uses_host_name: bool,
    /// `useShortHostName`.
    pub shortens_host_name: bool,
    /// `allowLoopback`.
    pub allows_loopback: bool,
    /// The HTTP port, and its host if that is not the bookie's.
    pub http: Option<(Option<String>, u16)>,
}

/// A checked configuration.
pub struct BookieConfig {
    /// The root of the ledgers and their store, which is `metadata_url` unless the brokers have
    /// another one.
    pub stores: StoreSettings,
    /// The addresses.
    pub network: NetworkSettings,
    /// The storage and the protocol.
    pub server: hulse_bookie_server::Settings,
    /// `gcWaitTime`.
    pub gc_interval: Duration,
    /// `gcOverreplicatedLedgerWaitTime`.
    pub over_replicated_wait: Duration,
    /// `hulse.scrubIntervalSeconds`.
    pub scrub_interval: Duration,
    /// `hulse.scrubBytesPerSecond`.
    pub scrub_bytes_per_second: u64,
    /// `autoRecoveryDaemonEnabled`.
    pub runs_auto_recovery: bool,
    /// The auditor and the worker.
    pub recovery: hulse_auto_recovery::Settings,
    /// Settings that do not do what they ask for.
    pub warnings: Vec<String>,
    /// The keys that are set and have no effect.
    pub without_effect: Vec<String>,
}

/// Reads the file, the environment and `--set`, in increasing precedence.
pub fn read_layers(file: Option<&Path>, sets: &[String]) -> Result<RawConfig, ConfigErrors> {
    let mut config = RawConfig::new(Deployment::Cluster);
    let named = std::env::var_os("PULSAR_BOOKKEEPER_CONF").filter(|path| !path.is_empty());
    if let Some(path) = file.or(named.as_ref().map(Path::new)) {
        config.read_file(path)?;
    }
    config.read_environment(std::env::vars_os())?;
    sets.iter().try_for_each(|set| config.read_set(set))?;
    Ok(config)
}

/// Checks a configuration and reports all of its errors.
pub fn check(config: &RawConfig) -> Result<BookieConfig, ConfigErrors> {
    let mut keys = Keys {
        config,
        read: BTreeSet::new(),
        errors: Vec::new(),
        warnings: Vec::new(),
    };
    let (stores, election) = stores(&mut keys);
    let (network, mut server) = (network(&mut keys), storage(&mut keys));
    let mut recovery = recovery(&mut keys);
    recovery.election = election;
    recovery.settling_time = stores.options.session_timeout;
    recovery.frame_bytes_max = server.frame_bytes_max;
    (server.tls, recovery.tls) = tls(&mut keys).unzip();
    let requires_certificate = (server.tls.as_ref()).map(|tls| tls.require_client_certificate);
    server.requires_tls = keys.flag("onlySecureClientsAllowed", false);
    if server.requires_tls && requires_certificate.is_none() {
        keys.conflict("onlySecureClientsAllowed=true needs TLS: set tlsProviderFactoryClass");
    }
    server.requires_tls |= requires_certificate == Some(true);
    unsupported(&mut keys);
    let checked = BookieConfig {
        stores,
        network,
        server,
        gc_interval: keys.millis("gcWaitTime", 1, Duration::from_secs(600)),
        over_replicated_wait: keys.millis(
            "gcOverreplicatedLedgerWaitTime",
            0,
            Duration::from_secs(86_400),
        ),
        scrub_interval: Duration::from_secs(keys.number(
            "hulse.scrubIntervalSeconds",
            0..=DAYS_MAX * 86_400,
            86_400,
        )),
        scrub_bytes_per_second: keys.number("hulse.scrubBytesPerSecond", 1..=u64::MAX, 4 * MIB),
        runs_auto_recovery: keys.flag("autoRecoveryDaemonEnabled", true),
        recovery,
        without_effect: keys.report_unread(),
        warnings: keys.warnings,
    };
    match keys.errors.is_empty() {
        true => Ok(checked),
        false => Err(ConfigErrors(keys.errors)),
    }
}

fn stores(keys: &mut Keys<'_>) -> (StoreSettings, Election) {
    let mut stores = StoreSettings::default();
    let root = keys.text("zkLedgersRootPath").unwrap_or("/ledgers");
    let servers = keys.text("zkServers");
    let of_brokers = keys.text("metadataStoreUrl");
    let (key, uri) = match (keys.text("metadataServiceUri"), servers, of_brokers) {
        (Some(uri), ..) => ("metadataServiceUri", uri.to_owned()),
        (None, Some(servers), _) => ("zkServers", format!("zk://{servers}{root}")),
        (None, None, Some(url)) => ("metadataStoreUrl", format!("metadata-store:{url}")),
        (None, None, None) => {
            keys.conflict(
                "metadataServiceUri is not set: expected etcd:http://HOST:2379 or \
                 zk+null://HOST:2181/ledgers",
            );
            return (stores, Election::Votes);
        }
    };
    if stores.set_bookkeeper_uri(&uri).is_none() {
        keys.refuse(
            key,
            "etcd:http://HOST:PORT, zk:HOST:PORT, metadata-store:URL or zk+null://HOST:PORT;HOST:PORT/ledgers",
        );
    }
    stores.metadata_url = stores.bookkeeper_url.take().unwrap_or_default();
    if let Some(url) = of_brokers {
        stores.set_brokers_url(url);
    }
    stores.metadata_file = keys.path("hulse.metadataStoreConfigPath");
    let timeout = &mut stores.options.session_timeout;
    *timeout = keys.millis("zkTimeout", 1, *timeout);
    match uri.starts_with("metadata-store:") || is_store_url(&uri) {
        true => (stores, Election::LeaderKey),
        false => (stores, Election::Votes),
    }
}

fn network(keys: &mut Keys<'_>) -> NetworkSettings {
    let mut endpoint = |host, port| {
        let host = keys.text(host).map(str::to_owned);
        (host, keys.number(port, 1..=u16::MAX, 8000))
    };
    let admin = endpoint("httpServerHost", "httpServerPort");
    let prometheus = endpoint("prometheusStatsHttpAddress", "prometheusStatsHttpPort");
    let has_metrics = [
        keys.flag("enableStatistics", true),
        keys.flag("prometheusStatsHttpEnable", true),
    ] == [true; 2];
    let id = keys.text("bookieId").map(str::to_owned);
    if id.as_ref().is_some_and(|id| !is_valid_id(id)) {
        keys.refuse("bookieId", "letters, digits and . : _ -");
    }
    let bind = keys.text("hulse.bindAddress").map(str::parse);
    if let Some(Err(_)) = bind {
        keys.refuse("hulse.bindAddress", "an IP address");
    }
    NetworkSettings {
        port: keys.number("bookiePort", 1..=u16::MAX, 3181),
        id,
        advertised: keys.text("advertisedAddress").map(str::to_owned),
        interface: keys.text("listeningInterface").map(str::to_owned),
        bind: bind.and_then(Result::ok),
        uses_host_name: keys.flag("useHostNameAsBookieID", false),
        shortens_host_name: keys.flag("useShortHostName", false),
        allows_loopback: keys.flag("allowLoopback", false),
        http: match keys.flag("httpServerEnabled", false) {
            true => Some(admin),
            false => has_metrics.then_some(prometheus),
        },
    }
}

fn storage(keys: &mut Keys<'_>) -> hulse_bookie_server::Settings {
    let default = hulse_bookie_server::Settings::default();
    let ledgers = keys.text("ledgerDirectories");
    let directory = keys.text("hulse.dataDirectory");
    if directory.is_none() && ledgers.is_some_and(|list| list.contains(',')) {
        keys.refuse(
            "ledgerDirectories",
            "one directory; run one bookie for each disk",
        );
    }
    let sizes = 64 * 1024..=256 * MIB as usize;
    let frame = keys.number(
        "nettyMaxFrameSizeBytes",
        sizes.clone(),
        default.frame_bytes_max,
    );
    let segment_mb = keys.number("hulse.segmentSizeMb", 1..=1024, default.segment_bytes >> 20);
    let threshold = keys.number(
        "diskUsageThreshold",
        0.01..=1.0,
        default.disk_usage_threshold,
    );
    let rate = keys.number("compactionRateByBytes", 1..=u64::MAX, 1_000_000);
    hulse_bookie_server::Settings {
        data_directory: (directory.or(ledgers).unwrap_or("data/bookkeeper/ledgers")).into(),
        // A segment holds at least four of the largest entries.
        segment_bytes: segment_mb.max((4 * frame as u64).div_ceil(MIB) as u32) << 20,
        frame_bytes_max: frame,
        batch_read_bytes_max: keys.number("maxBatchReadSize", sizes, default.batch_read_bytes_max),
        reader_threads: (keys.number("numReadWorkerThreads", 0..=1024, default.reader_threads))
            .clamp(1, 16),
        compaction_bytes_per_second: match keys.flag("isThrottleByBytes", false) {
            true => rate,
            false => default.compaction_bytes_per_second,
        },
        journal_group_wait: Duration::from_millis(keys.number(
            "journalMaxGroupWaitMSec",
            0..=1000,
            default.journal_group_wait.as_millis() as u64,
        )),
        disk_usage_threshold: threshold,
        disk_usage_low_threshold: keys.number(
            "diskUsageLwmThreshold",
            0.001..=threshold,
            threshold * 0.95,
        ),
        disk_check_interval: keys.millis("diskCheckInterval", 1, default.disk_check_interval),
        disk_bytes_max: keys.number("hulse.diskSpaceMb", 0..=1_000_000_000, 0) * MIB,
        is_read_only: keys.flag("forceReadOnlyBookie", false),
        ..default
    }
}

fn recovery(keys: &mut Keys<'_>) -> hulse_auto_recovery::Settings {
    let default = hulse_auto_recovery::Settings::default();
    let rate = default.bytes_per_second.cast_signed();
    let rate = keys.number("replicationRateByBytes", -1..=i64::MAX, rate);
    let mut seconds = |key, default: Duration| {
        Duration::from_secs(keys.number(key, 0..=DAYS_MAX * 86_400, default.as_secs()))
    };
    hulse_auto_recovery::Settings {
        lost_bookie_delay: seconds("lostBookieRecoveryDelay", default.lost_bookie_delay),
        bookie_check_interval: seconds(
            "auditorPeriodicBookieCheckInterval",
            default.bookie_check_interval,
        ),
        ledger_check_interval: seconds(
            "auditorPeriodicCheckInterval",
            default.ledger_check_interval,
        ),
        open_ledger_grace_period: keys.millis(
            "openLedgerRereplicationGracePeriod",
            0,
            default.open_ledger_grace_period,
        ),
        batch_entries_max: keys.number(
            "rereplicationEntryBatchSize",
            1..=10_000,
            default.batch_entries_max,
        ),
        bytes_per_second: rate.try_into().unwrap_or(0),
        ..default
    }
}

/// The settings of the listener, and of auto-recovery's connections to bookies.
fn tls(keys: &mut Keys<'_>) -> Option<(ServerSettings, ClientSettings)> {
    let list = |text: Option<&str>| -> Vec<String> {
        let names = text.into_iter().flat_map(|text| text.split(','));
        names.map(|name| name.trim().to_owned()).collect()
    };
    let default = ServerSettings::default();
    let refresh = default.refresh_interval.as_secs();
    let refresh = keys.number(
        "tlsCertFilesRefreshDurationSeconds",
        0..=u32::MAX.into(),
        refresh,
    );
    let (certificate, key) = (keys.path("tlsCertificatePath"), keys.path("tlsKeyStore"));
    let server = ServerSettings {
        certificate: certificate.clone().unwrap_or_default(),
        key: key.clone().unwrap_or_default(),
        trust_certificates: keys.path("tlsTrustStore"),
        require_client_certificate: keys.flag("tlsClientAuthentication", false),
        protocols: list(keys.text("tlsEnabledProtocols")),
        ciphers: list(keys.text("tlsEnabledCipherSuites")),
        refresh_interval: Duration::from_secs(refresh),
        ..default
    };
    let trusted = (keys.path("clientTrustStore")).or_else(|| server.trust_certificates.clone());
    let client = ClientSettings {
        // Anyone can get a certificate from a public authority, for a name of their own.
        verify_hostname: keys.flag("tlsHostnameVerificationEnabled", false) || trusted.is_none(),
        trust_certificates: trusted,
        certificate: certificate.clone(),
        key: key.clone(),
        protocols: server.protocols.clone(),
        ciphers: server.ciphers.clone(),
        refresh_interval: server.refresh_interval,
        ..ClientSettings::default()
    };
    let types = [
        "tlsKeyStoreType",
        "tlsTrustStoreType",
        "clientTrustStoreType",
    ];
    let types = types.map(|key| (key, keys.text(key)));
    if keys.text("tlsProviderFactoryClass").is_none() {
        if server.require_client_certificate {
            keys.conflict("tlsClientAuthentication=true needs TLS: set tlsProviderFactoryClass");
        }
        return None;
    }
    for (key, kind) in types {
        if kind.is_some_and(|kind| !kind.eq_ignore_ascii_case("PEM")) {
            let commands = hulse_util::tls::key_store_conversion("STORE");
            keys.refuse(
                key,
                &format!("PEM; convert a Java key store with {commands}"),
            );
        }
    }
    if certificate.is_none() || key.is_none() {
        keys.conflict("TLS needs PEM files in tlsCertificatePath and tlsKeyStore");
    }
    Some((server, client))
}

/// Refuses requests for a protection that Hulse lacks, and warns of other differences.
fn unsupported(keys: &mut Keys<'_>) {
    let authentication = "use client certificates (tlsClientAuthentication)";
    for (key, note) in [
        ("bookieAuthProviderFactoryClass", authentication),
        ("clientAuthProviderFactoryClass", authentication),
        (
            "authorizedRoles",
            "every trusted client certificate has full access",
        ),
    ] {
        if keys.text(key).is_some() {
            keys.unsupported(key, note);
        }
    }
    for (key, note) in [
        ("zkEnableSecurity", "Hulse sets no ZooKeeper ACLs"),
        ("httpServerTlsEnable", "the bookie's HTTP port has no TLS"),
        ("disableServerSocketBind", "the bookie always listens"),
    ] {
        if keys.flag(key, false) {
            keys.unsupported(key, note);
        }
    }
    for (key, usual, note) in [
        (
            "journalSyncData",
            true,
            "every entry is synced before it is confirmed",
        ),
        (
            "journalWriteData",
            true,
            "every entry is synced before it is confirmed",
        ),
        (
            "readOnlyModeEnabled",
            true,
            "a full disk makes the bookie read-only",
        ),
        (
            "enforceMinNumRacksPerWriteQuorum",
            false,
            "auto-recovery prefers another rack, but takes any",
        ),
    ] {
        if keys.flag(key, usual) != usual {
            (keys.warnings).push(format!("{key}={} has no effect: {note}", !usual));
        }
    }
    let policy = keys.text("ensemblePlacementPolicy");
    if policy.is_some_and(|policy| !policy.contains("Rackaware")) {
        let text = "ensemblePlacementPolicy has no effect: auto-recovery is rack-aware";
        keys.warnings.push(text.to_owned());
    }
}

/// Reads values, and collects errors instead of stopping at the first.
struct Keys<'a> {
    config: &'a RawConfig,
    read: BTreeSet<&'static str>,
    errors: Vec<ConfigError>,
    warnings: Vec<String>,
}

impl<'a> Keys<'a> {
    /// The comments of Apache's file show `null` for an unset key.
    fn text(&mut self, key: &'static str) -> Option<&'a str> {
        self.read.insert(key);
        let text = self.config.get(key)?.text.as_str();
        (!text.is_empty() && text != "null").then_some(text)
    }

    fn path(&mut self, key: &'static str) -> Option<PathBuf> {
        self.text(key).map(PathBuf::from)
    }

    fn flag(&mut self, key: &'static str, default: bool) -> bool {
        match self.text(key).map(str::to_ascii_lowercase).as_deref() {
            None => default,
            Some("true" | "yes" | "on") => true,
            Some("false" | "no" | "off") => false,
            Some(_) => {
                self.refuse(key, "true or false");
                default
            }
        }
    }

    fn number<T>(&mut self, key: &'static str, range: RangeInclusive<T>, default: T) -> T
    where
        T: FromStr + PartialOrd + Display,
    {
        match self.text(key).map(str::parse) {
            None => default,
            Some(Ok(number)) if range.contains(&number) => number,
            Some(_) => {
                let (first, last) = range.into_inner();
                self.refuse(key, &format!("a number from {first} to {last}"));
                default
            }
        }
    }

    fn millis(&mut self, key: &'static str, least: u64, default: Duration) -> Duration {
        let range = least..=DAYS_MAX * 86_400_000;
        Duration::from_millis(self.number(key, range, default.as_millis() as u64))
    }

    fn refuse(&mut self, key: &'static str, allowed: &str) {
        let found = self.config.get(key);
        self.errors.extend(found.map(|value| ConfigError::BadValue {
            key,
            value: redact(key, &value.text),
            origin: value.origin.clone(),
            allowed: allowed.to_owned(),
        }));
    }

    fn unsupported(&mut self, key: &'static str, note: &'static str) {
        let found = self.config.get(key);
        (self.errors).extend(found.map(|value| ConfigError::Unsupported {
            key,
            value: redact(key, &value.text),
            origin: value.origin.clone(),
            note,
        }));
    }

    fn conflict(&mut self, text: &str) {
        self.errors.push(ConfigError::Conflict(text.to_owned()));
    }

    /// Reports the unknown keys, and returns those that are known to have no effect.
    fn report_unread(&mut self) -> Vec<String> {
        let listed = || KEYS_WITHOUT_EFFECT.split_whitespace();
        let mut without_effect = Vec::new();
        for (key, value) in self.config.iter() {
            let has_prefix = |prefix: &&str| key.starts_with(prefix);
            if self.read.contains(key) {
                continue;
            } else if listed().any(|it| it == key) || PREFIXES_WITHOUT_EFFECT.iter().any(has_prefix)
            {
                without_effect.push(printable(key));
                continue;
            }
            let advice = match nearest(key, self.read.iter().copied().chain(listed())) {
                Some(known) => format!("did you mean {known}?"),
                None => "docs/operate/bookie.md lists the keys of a bookie".to_owned(),
            };
            let (key, origin) = (printable(key), value.origin.clone());
            if key.starts_with("hulse.") {
                let error = ConfigError::NoSuchKey {
                    key,
                    origin,
                    advice,
                };
                self.errors.push(error);
            } else {
                (self.warnings).push(format!("{key} ({origin}) is unknown and ignored: {advice}"));
            }
        }
        without_effect
    }
}

#[cfg(test)]
mod tests;
