//! The options of `pulsar standalone`, so that its command lines work with `hulse standalone`.

use crate::config::{ConfigError, Origin, RawConfig};
use clap::{ArgAction, Args, Command};
use std::ffi::OsString;
use std::path::PathBuf;

/// Pulsar's options with one dash and several letters, which clap cannot parse.
const LONG_FORMS: [(&str, &str); 22] = [
    ("-sk", "secret-key"),
    ("-pk", "private-key"),
    ("-pk", "public-key"),
    ("-hs", "headers"),
    ("-nfw", "no-functions-worker"),
    ("-nss", "no-stream-storage"),
    ("-fwc", "functions-worker-conf"),
    ("-md", "metadata-store"),
    ("-mscp", "metadata-store-config-path"),
    ("-cms", "configuration-metadata-store"),
    ("-cmscp", "configuration-metadata-store-config-path"),
    ("-zk", "zookeeper"),
    ("-cs", "configuration-store"),
    ("-gzk", "global-zookeeper"),
    ("-uw", "web-service-url"),
    ("-tw", "web-service-url-tls"),
    ("-ub", "broker-service-url"),
    ("-tb", "broker-service-url-tls"),
    ("-te", "tls-enable"),
    ("-bn", "default-namespace-bundle-number"),
    ("-pp", "proxy-protocol"),
    ("-pu", "proxy-url"),
];

/// Options for the components of Pulsar's standalone server.
#[derive(Args)]
#[command(next_help_heading = "Options of pulsar standalone")]
pub struct PulsarFlags {
    /// The same as --set advertisedAddress=HOST
    #[arg(short, long, value_name = "HOST")]
    advertised_address: Option<String>,
    /// The same as --data-dir, which takes precedence
    #[arg(long, value_name = "DIR")]
    bookkeeper_dir: Option<PathBuf>,
    /// The same as --set metadataStoreUrl=URL
    #[arg(long, value_name = "URL")]
    metadata_url: Option<String>,
    /// Also -nfw. The same as --set functionsWorkerEnabled=false
    #[arg(long)]
    no_functions_worker: bool,
    /// Also -nss. Always in effect: Hulse has no stream storage
    #[arg(long)]
    no_stream_storage: bool,
    /// Also -fwc. Causes a warning: Hulse has no functions worker
    #[arg(long, value_name = "FILE")]
    functions_worker_conf: Option<PathBuf>,
    /// Causes a warning: metadata is stored in the data directory
    #[arg(long, value_name = "DIR")]
    metadata_dir: Option<PathBuf>,
    /// Causes a warning unless N is 1: Hulse has one embedded bookie
    #[arg(long, value_name = "N")]
    num_bookies: Option<u32>,
    /// Causes a warning: the embedded bookie has no port
    #[arg(long, value_name = "PORT")]
    bookkeeper_port: Option<u16>,
    /// Causes a warning: Hulse has no stream storage
    #[arg(long, value_name = "PORT")]
    stream_storage_port: Option<u16>,
    #[arg(long, hide = true)]
    zookeeper_dir: Option<PathBuf>,
    #[arg(long, hide = true)]
    zookeeper_port: Option<u16>,
    #[arg(long, hide = true)]
    no_broker: bool,
    #[arg(long, hide = true)]
    only_broker: bool,
    #[arg(short, long, hide = true, action = ArgAction::HelpLong)]
    generate_docs: Option<bool>,
}

impl PulsarFlags {
    /// Sets the keys that the options stand for, and warns about options without an effect.
    pub fn apply(&self, config: &mut RawConfig) -> Result<(), ConfigError> {
        if self.no_broker || self.only_broker {
            return Err(ConfigError::Conflict(
                "--no-broker and --only-broker are not supported: hulse standalone always runs \
                 broker, storage and metadata together"
                    .to_owned(),
            ));
        }
        let no_worker = self.no_functions_worker.then(|| "false".to_owned());
        for (option, key, value) in [
            (
                "--advertised-address",
                "advertisedAddress",
                &self.advertised_address,
            ),
            ("--metadata-url", "metadataStoreUrl", &self.metadata_url),
            (
                "--no-functions-worker",
                "functionsWorkerEnabled",
                &no_worker,
            ),
        ] {
            if let Some(value) = value {
                config.put(key.to_owned(), value.clone(), Origin::Option(option))?;
            }
        }
        if let Some(directory) = &self.bookkeeper_dir {
            config.put_data_directory(directory, "--bookkeeper-dir")?;
        }
        self.warn_about_unused();
        Ok(())
    }

    fn warn_about_unused(&self) {
        let metadata = "metadata is stored in the data directory (--data-dir)";
        for (is_given, option, reason) in [
            (self.metadata_dir.is_some(), "--metadata-dir", metadata),
            (self.zookeeper_dir.is_some(), "--zookeeper-dir", metadata),
            (
                self.zookeeper_port.is_some(),
                "--zookeeper-port",
                "Hulse runs no ZooKeeper",
            ),
            (
                self.bookkeeper_port.is_some(),
                "--bookkeeper-port",
                "the embedded bookie has no port",
            ),
            (
                self.num_bookies.is_some_and(|count| count != 1),
                "--num-bookies",
                "Hulse stores one copy, in its embedded bookie",
            ),
            (
                self.functions_worker_conf.is_some(),
                "--functions-worker-conf",
                "Hulse has no functions worker",
            ),
            (
                self.stream_storage_port.is_some(),
                "--stream-storage-port",
                "Hulse has no stream storage",
            ),
        ] {
            if is_given {
                tracing::warn!("{option} has no effect: {reason}");
            }
        }
    }
}

/// Replaces `-nfw` and the like with their long forms, if the chosen subcommand has them.
pub fn with_long_forms(program: &Command, mut arguments: Vec<OsString>) -> Vec<OsString> {
    let subcommand = arguments
        .iter()
        .skip(1)
        .find_map(|word| program.find_subcommand(word));
    let nested = subcommand.and_then(|parent| {
        arguments
            .iter()
            .find_map(|word| parent.find_subcommand(word))
    });
    let options = nested
        .or(subcommand)
        .into_iter()
        .flat_map(Command::get_arguments);
    let longs: Vec<&str> = options.filter_map(|option| option.get_long()).collect();
    for argument in &mut arguments {
        let text = argument.to_str().unwrap_or_default();
        let (option, value) = text.split_at(text.find('=').unwrap_or(text.len()));
        let is_match = |(short, long): &&(&str, &str)| *short == option && longs.contains(long);
        if let Some((_, long)) = LONG_FORMS.iter().find(is_match) {
            *argument = format!("--{long}{value}").into();
        }
    }
    arguments
}
