//! Connects to object stores.
//!
//! The broker's credentials, from its configuration or its environment, go only to the endpoint in
//! its configuration. Any other endpoint must be allowed there, and gets only a policy's access key.

use crate::aws::{self, Environment};
use crate::errors;
use crate::http::Connector;
use crate::offloader::lock;
use hulse_events::offload::AccessKey;
use hulse_managed_ledger::offload::{
    Driver, LedgerObjects, Location, OffloadError, OffloadSettings, StoreKeys,
};
use object_store::aws::{AmazonS3, AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::client::{HttpClient, HttpConnector};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::list::PaginatedListStore;
use object_store::local::LocalFileSystem;
use object_store::signer::Url;
use object_store::{ClientOptions, ObjectStore, RetryConfig, StaticCredentialProvider};
use std::collections::HashMap;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tokio::sync::Semaphore;

/// With more clients than this, all are dropped and created again as needed.
const CLIENTS_MAX: usize = 256;

/// Concurrent downloads from one store.
const DOWNLOADS_MAX: usize = 16;

/// The settings that only the driver needs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// `s3ManagedLedgerOffloadCredentialId` and `s3ManagedLedgerOffloadCredentialSecret`. If both
    /// are empty, the environment provides the credentials.
    pub access_key: AccessKey,
    /// `gcsManagedLedgerOffloadServiceAccountKeyFile`; empty: the environment's credentials.
    pub gcs_key_file: String,
    /// `hulse.offloadTrustCertsFilePath`.
    pub tls: hulse_util::tls::ClientSettings,
    /// `managedLedgerOffloadMaxThreads`: the number of concurrent uploads to one endpoint.
    pub uploads_max: usize,
    /// Deletions fail, because newer metadata than the broker's may refer to the objects.
    pub keeps_objects: bool,
}

impl Default for Settings {
    fn default() -> Settings {
        Settings {
            access_key: AccessKey::default(),
            gcs_key_file: String::new(),
            tls: hulse_util::tls::ClientSettings::default(),
            uploads_max: 2,
            keeps_objects: false,
        }
    }
}

impl Settings {
    /// What is wrong with the configured endpoints, key and directory. Connects to nothing, and
    /// repeats no value, since a URL may hold a password.
    #[must_use]
    pub fn warnings(&self, locations: &OffloadSettings) -> Vec<String> {
        let own = [
            (
                "managedLedgerOffloadServiceEndpoint",
                &locations.common.endpoint,
            ),
            (
                "s3ManagedLedgerOffloadServiceEndpoint",
                &locations.s3.endpoint,
            ),
        ];
        let allowed = locations
            .allowed_endpoints
            .iter()
            .map(|url| ("hulse.offloadAllowedEndpoints", url));
        let warning =
            |(key, url): (&str, &String)| Some(format!("{key}: {}", client_options(url).err()?));
        let mut warnings = Vec::from_iter(own.into_iter().chain(allowed).filter_map(warning));
        let key = &self.access_key;
        if *key != AccessKey::default()
            && let Err(error) = aws::credential(&key.id, &key.secret, None)
        {
            warnings.push(format!("s3ManagedLedgerOffloadCredentialId: {error}"));
        }
        if !self.gcs_key_file.is_empty()
            && let Err(error) = hulse_util::text_file::read(self.gcs_key_file.as_ref())
        {
            warnings.push(format!(
                "gcsManagedLedgerOffloadServiceAccountKeyFile: {error}"
            ));
        }
        if !locations.directory.is_empty()
            && let Err(error) = directory(&locations.directory)
        {
            warnings.push(error.to_string());
        }
        warnings
    }
}

/// A client for one bucket or directory.
pub(crate) struct Store {
    pub(crate) objects: Arc<dyn ObjectStore>,
    pub(crate) kind: Kind,
    pub(crate) downloads: Semaphore,
}

/// What listings and the cleanup of an interrupted upload need beyond [`ObjectStore`].
pub(crate) enum Kind {
    S3(AmazonS3, HttpClient),
    Directory(PathBuf),
    Other(Arc<dyn PaginatedListStore>),
}

type Clients = HashMap<(Location, Option<AccessKey>), Arc<Store>>;

pub(crate) struct Stores {
    settings: Settings,
    locations: Arc<OffloadSettings>,
    clients: Mutex<Clients>,
    upload_permits: Mutex<HashMap<(Driver, String), Arc<Semaphore>>>,
}

impl Stores {
    pub(crate) fn new(settings: Settings, locations: Arc<OffloadSettings>) -> Stores {
        Stores {
            settings,
            locations,
            clients: Mutex::default(),
            upload_permits: Mutex::default(),
        }
    }

    /// Limits uploads and checks. Each endpoint has its own, so that one that hangs delays no other.
    /// Buckets do not, because tenants can name any number of them.
    pub(crate) fn upload_permits(&self, location: &Location) -> Arc<Semaphore> {
        let endpoint = location.endpoint.as_deref().unwrap_or_default();
        let key = (location.driver, endpoint.to_ascii_lowercase());
        let new = || Arc::new(Semaphore::new(self.settings.uploads_max.max(1)));
        Arc::clone(lock(&self.upload_permits).entry(key).or_insert_with(new))
    }

    /// Makes the request with each permitted key until one is not refused. If all are, returns the
    /// first refusal.
    pub(crate) async fn with_any_key<T, F: Future<Output = Result<T, OffloadError>>>(
        &self,
        objects: &LedgerObjects,
        request: impl Fn(Arc<Store>) -> F,
    ) -> Result<T, OffloadError> {
        let mut refusal = None;
        for key in std::iter::once(&objects.access_key).chain(&objects.fallback_keys) {
            match async { request(self.get(&objects.copy.location, key.as_ref())?).await }.await {
                Err(OffloadError::Refused(reason)) => refusal = refusal.or(Some(reason)),
                result => return result,
            }
        }
        Err(OffloadError::Refused(refusal.unwrap_or_default()))
    }

    pub(crate) fn get(
        &self,
        location: &Location,
        policy_key: Option<&AccessKey>,
    ) -> Result<Arc<Store>, OffloadError> {
        let key = (location.clone(), policy_key.cloned());
        if let Some(store) = lock(&self.clients).get(&key) {
            return Ok(Arc::clone(store));
        }
        let (objects, kind) = self.connect(location, policy_key)?;
        let store = Arc::new(Store {
            objects,
            kind,
            downloads: Semaphore::new(DOWNLOADS_MAX),
        });
        let mut clients = lock(&self.clients);
        if clients.len() >= CLIENTS_MAX {
            clients.clear();
        }
        Ok(Arc::clone(clients.entry(key).or_insert(store)))
    }

    fn connector(&self) -> Result<Connector, OffloadError> {
        let unreadable =
            |error| OffloadError::Unavailable(format!("hulse.offloadTrustCertsFilePath: {error}"));
        self.settings
            .tls
            .config()
            .map(Connector)
            .map_err(unreadable)
    }

    fn connect(
        &self,
        location: &Location,
        policy_key: Option<&AccessKey>,
    ) -> Result<(Arc<dyn ObjectStore>, Kind), OffloadError> {
        if let Some(endpoint) = &location.endpoint {
            if location.driver != Driver::S3 || !self.locations.is_endpoint_allowed(endpoint) {
                return refuse("its endpoint is not in hulse.offloadAllowedEndpoints");
            }
            if policy_key.is_none() {
                return refuse("the offload policy no longer has its endpoint and credentials");
            }
            return s3(location, endpoint, policy_key, self.connector()?);
        }
        let Some(own) = self.locations.own_store(location.driver) else {
            let driver = location.driver.name();
            return refuse(&format!("the broker is not configured for {driver}"));
        };
        match location.driver {
            Driver::S3 => {
                let own_key = Some(&self.settings.access_key);
                let own_key = own_key.filter(|key| **key != AccessKey::default());
                s3(
                    location,
                    &own.endpoint,
                    policy_key.or(own_key),
                    self.connector()?,
                )
            }
            Driver::Gcs => gcs(
                location,
                &own,
                &self.settings.gcs_key_file,
                self.connector()?,
            ),
            Driver::Azure => azure(location, own, self.connector()?),
            Driver::Directory => directory(&own.bucket),
        }
    }
}

type Connected = Result<(Arc<dyn ObjectStore>, Kind), OffloadError>;

fn s3(location: &Location, endpoint: &str, key: Option<&AccessKey>, http: Connector) -> Connected {
    let options = client_options(endpoint)?;
    let builder = match key {
        Some(key) => aws::credential(&key.id, &key.secret, None).map(|key| {
            AmazonS3Builder::new().with_credentials(Arc::new(StaticCredentialProvider::new(key)))
        }),
        None => Environment::of_process().builder(),
    };
    let mut builder = builder.map_err(OffloadError::Refused)?;
    for key in [AmazonS3ConfigKey::Endpoint, AmazonS3ConfigKey::S3Endpoint] {
        match endpoint {
            "" => refuse_unconfigured(builder.get_config_value(&key))?,
            _ => builder = builder.with_config(key, endpoint),
        }
    }
    let region = Some(location.region.clone()).filter(|region| !region.is_empty());
    if let Some(region) = region.or_else(|| aws::region_of(endpoint)) {
        builder = builder.with_region(region);
    }
    let client = http.connect(&options).map_err(misconfigured)?;
    let store = builder
        .with_bucket_name(&location.bucket)
        .with_client_options(options)
        .with_http_connector(http)
        .with_retry(retries())
        // Not every compatible service has it.
        .with_disable_bulk_delete(true)
        .build()
        .map_err(misconfigured)?;
    Ok((Arc::new(store.clone()), Kind::S3(store, client)))
}

fn gcs(location: &Location, own: &StoreKeys, key_file: &str, http: Connector) -> Connected {
    let mut builder = GoogleCloudStorageBuilder::from_env();
    if !key_file.is_empty() {
        let key = hulse_util::text_file::read(key_file.as_ref()).map_err(|error| {
            OffloadError::Refused(format!("the GCS credentials cannot be loaded: {error}"))
        })?;
        // The file that is named takes precedence over the environment's.
        builder = GoogleCloudStorageBuilder::new().with_service_account_key(key);
    }
    builder = builder
        .with_bucket_name(&location.bucket)
        .with_client_options(client_options(&own.endpoint)?)
        .with_http_connector(http)
        .with_retry(retries());
    match own.endpoint.is_empty() {
        true => refuse_unconfigured(builder.get_config_value(&GoogleConfigKey::BaseUrl))?,
        false => builder = builder.with_base_url(&own.endpoint),
    }
    // A parse error could quote the key file.
    let refusal = |_| OffloadError::Refused("the GCS credentials cannot be loaded".to_owned());
    let store = Arc::new(builder.build().map_err(refusal)?);
    Ok((store.clone(), Kind::Other(store)))
}

fn azure(location: &Location, own: StoreKeys, http: Connector) -> Connected {
    let mut builder = MicrosoftAzureBuilder::from_env()
        .with_container_name(&location.bucket)
        .with_client_options(client_options(&own.endpoint)?)
        .with_http_connector(http)
        .with_retry(retries());
    // Pulsar's name for the variable.
    if let Ok(account) = std::env::var("AZURE_STORAGE_ACCOUNT") {
        builder = builder.with_account(account);
    }
    match own.endpoint.is_empty() {
        true => refuse_unconfigured(builder.get_config_value(&AzureConfigKey::Endpoint))?,
        false => builder = builder.with_endpoint(own.endpoint).with_use_emulator(false),
    }
    let store = Arc::new(builder.build().map_err(misconfigured)?);
    Ok((store.clone(), Kind::Other(store)))
}

/// The directory is not created: it may be a volume that is not mounted.
fn directory(uri: &str) -> Connected {
    let path = uri.strip_prefix("file://").unwrap_or(uri);
    if path.contains("://") {
        return refuse("fileSystemURI is neither a path nor a file:// URI");
    }
    let store = LocalFileSystem::new_with_prefix(path).map_err(|error| {
        let cause = errors::cause(&error);
        OffloadError::Unavailable(format!(
            "cannot open the directory of fileSystemURI ({cause})"
        ))
    })?;
    if !std::path::Path::new(path).is_dir() {
        return Err(OffloadError::Unavailable(
            "fileSystemURI is not a directory".to_owned(),
        ));
    }
    Ok((
        Arc::new(store.with_fsync(true)),
        Kind::Directory(path.into()),
    ))
}

/// An endpoint that only the environment names is not used. Ignoring it would send the ledgers to
/// the public service instead.
fn refuse_unconfigured(endpoint: Option<String>) -> Result<(), OffloadError> {
    match endpoint {
        None => Ok(()),
        Some(_) => refuse(
            "only the broker's environment names an endpoint: set managedLedgerOffloadServiceEndpoint",
        ),
    }
}

fn client_options(endpoint: &str) -> Result<ClientOptions, OffloadError> {
    let endpoint = endpoint.to_ascii_lowercase();
    let is_url = matches!(endpoint.split_once("://"), Some(("http" | "https", _)))
        && is_token(&endpoint)
        && !endpoint.contains(['?', '#'])
        && Url::parse(&endpoint).is_ok();
    if !(endpoint.is_empty() || is_url) {
        return refuse("the offload endpoint is not an http:// or https:// URL");
    }
    Ok(ClientOptions::new().with_allow_http(endpoint.starts_with("http:")))
}

/// Few retries, because the managed ledger and the dispatcher retry too, and report why.
fn retries() -> RetryConfig {
    RetryConfig {
        max_retries: 2,
        retry_timeout: Duration::from_secs(10),
        ..RetryConfig::default()
    }
}

fn is_token(text: &str) -> bool {
    !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic())
}

fn refuse<T>(reason: &str) -> Result<T, OffloadError> {
    Err(OffloadError::Refused(reason.to_owned()))
}

fn misconfigured(error: object_store::Error) -> OffloadError {
    let cause = errors::cause(&error);
    OffloadError::Refused(format!("cannot set up the object store ({cause})"))
}
