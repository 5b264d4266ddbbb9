//! `hulse tokens`: the commands, options and file formats of `pulsar tokens`.

use crate::exit;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use clap::{Args, Subcommand};
use hulse_auth::jwt::{self, Object, Unverified};
use hulse_auth::keys::{self, Algorithm, SigningKey, VerifyingKey};
use serde_json::Value;
use std::error::Error;
use std::fs::{File, OpenOptions};
use std::io::{self, BufRead, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, UNIX_EPOCH};

/// More than the longest token.
const LINE_BYTES_MAX: u64 = 128 * 1024;

/// The subcommands of `hulse tokens`.
#[derive(Subcommand)]
pub enum TokensCommand {
    /// Create a secret key
    CreateSecretKey {
        /// HS256, HS384 or HS512
        #[arg(short = 'a', long, value_name = "NAME", default_value = "HS256", value_parser = algorithm)]
        signature_algorithm: Algorithm,
        /// The file to write, which must be new or empty [default: stdout]
        #[arg(short, long, value_name = "FILE")]
        output: Option<PathBuf>,
        /// Encode the key in base64, for use in data:;base64,KEY
        #[arg(short, long)]
        base64: bool,
    },
    /// Create a private key and its public key
    CreateKeyPair {
        #[command(flatten)]
        algorithm: PairAlgorithm,
        /// The file for the private key, which must be new or empty
        #[arg(long, value_name = "FILE")]
        output_private_key: PathBuf,
        /// The file for the public key, which must be new or empty
        #[arg(long, value_name = "FILE")]
        output_public_key: PathBuf,
    },
    /// Create a token
    Create(CreateArguments),
    /// Print the header and claims of a token without checking it
    Show(TokenSource),
    /// Check a token's signature and times, and print its claims
    Validate(ValidateArguments),
}

/// The option that selects the kind of a key pair.
#[derive(Args)]
pub struct PairAlgorithm {
    /// The algorithm of the key pair: RS256, RS384, RS512, ES256, ES384 or ES512
    #[arg(short = 'a', long, value_name = "NAME", default_value = "RS256", value_parser = algorithm)]
    signature_algorithm: Algorithm,
}

/// Arguments of `hulse tokens create`.
#[derive(Args)]
pub struct CreateArguments {
    /// The role
    #[arg(short, long, value_name = "ROLE")]
    subject: String,
    /// How long the token is valid, such as 30s, 10m, 1h, 3d, 2w or 1y [default: forever]
    #[arg(short, long, value_name = "TIME", value_parser = seconds)]
    expiry_time: Option<u64>,
    /// The secret key: a path, or a file: or data: URL
    #[arg(long, value_name = "KEY", required_unless_present = "private_key")]
    secret_key: Option<String>,
    /// The private key: a path, or a file: or data: URL
    #[arg(long, value_name = "KEY", conflicts_with = "secret_key")]
    private_key: Option<String>,
    #[command(flatten)]
    algorithm: PairAlgorithm,
    /// A field for the token's header; may be repeated
    #[arg(long, value_name = "NAME=VALUE", value_parser = header)]
    headers: Vec<(String, String)>,
}

/// Arguments of `hulse tokens validate`.
#[derive(Args)]
pub struct ValidateArguments {
    #[command(flatten)]
    source: TokenSource,
    /// The secret key: a path, or a file: or data: URL
    #[arg(long, value_name = "KEY", required_unless_present = "public_key")]
    secret_key: Option<String>,
    /// The public key: a path, or a file: or data: URL
    #[arg(long, value_name = "KEY", conflicts_with = "secret_key")]
    public_key: Option<String>,
    #[command(flatten)]
    algorithm: PairAlgorithm,
}

/// Where to read a token.
#[derive(Args)]
pub struct TokenSource {
    /// The token [default: $TOKEN]
    token: Option<String>,
    /// Read the token from stdin
    #[arg(short = 'i', long)]
    stdin: bool,
    /// Read the token from a file
    #[arg(short = 'f', long, value_name = "FILE")]
    token_file: Option<PathBuf>,
}

type Outcome<T> = Result<T, Box<dyn Error>>;

/// Runs the command.
pub fn run(command: &TokensCommand) -> ExitCode {
    match execute(command) {
        Ok(lines) if lines.is_empty() => ExitCode::SUCCESS,
        Ok(lines) => exit::print_lines(&lines),
        Err(error) => exit::with_error(exit::FAILED, &error),
    }
}

/// Returns the lines to print.
fn execute(command: &TokensCommand) -> Outcome<Vec<String>> {
    match command {
        TokensCommand::CreateSecretKey {
            signature_algorithm,
            output,
            base64,
        } => {
            let mut key = keys::generate_secret(*signature_algorithm)?;
            if *base64 {
                key = STANDARD.encode(key).into_bytes();
            }
            match output {
                Some(path) => create_empty(path, 0o600)?.write_all(&key)?,
                None => io::stdout()
                    .write_all(&key)
                    .and_then(|()| io::stdout().flush())?,
            }
            Ok(Vec::new())
        }
        TokensCommand::CreateKeyPair {
            algorithm,
            output_private_key,
            output_public_key,
        } => {
            if output_private_key == output_public_key {
                return Err("the private and the public key need different files".into());
            }
            let (private, public) = keys::generate_pair(algorithm.signature_algorithm)?;
            let mut private_file = create_empty(output_private_key, 0o600)?;
            create_empty(output_public_key, 0o644)?.write_all(&public)?;
            private_file.write_all(&private)?;
            Ok(Vec::new())
        }
        TokensCommand::Create(arguments) => Ok(vec![create(arguments)?]),
        TokensCommand::Show(source) => {
            let mut lines = Unverified::decode(&source.read()?)?.texts();
            lines.insert(1, "---".to_owned());
            Ok(lines)
        }
        TokensCommand::Validate(arguments) => Ok(vec![validate(arguments)?]),
    }
}

fn create(arguments: &CreateArguments) -> Outcome<String> {
    let key = match &arguments.private_key {
        Some(key) => {
            SigningKey::private(&keys::read(key)?, arguments.algorithm.signature_algorithm)?
        }
        None => SigningKey::secret(keys::read(
            arguments.secret_key.as_deref().unwrap_or_default(),
        )?)?,
    };
    let mut claims = Object::from_iter([("sub".to_owned(), arguments.subject.clone().into())]);
    if let Some(seconds) = arguments.expiry_time {
        let expiry = UNIX_EPOCH.elapsed()?.as_secs().saturating_add(seconds);
        claims.insert("exp".to_owned(), expiry.into());
    }
    let header = arguments.headers.iter().cloned();
    let header = header.map(|(name, value)| (name, value.into())).collect();
    Ok(jwt::sign(&key, header, claims)?)
}

/// Returns the claims as Java prints a map.
fn validate(arguments: &ValidateArguments) -> Outcome<String> {
    let key = match &arguments.public_key {
        Some(key) => {
            VerifyingKey::public(&keys::read(key)?, arguments.algorithm.signature_algorithm)?
        }
        None => VerifyingKey::secret(keys::read(
            arguments.secret_key.as_deref().unwrap_or_default(),
        )?)?,
    };
    let now_ms = u64::try_from(UNIX_EPOCH.elapsed()?.as_millis())?;
    let token =
        Unverified::decode(&arguments.source.read()?)?.verify(&key, now_ms, Duration::ZERO)?;
    let mut claims: Vec<_> = token.claims().iter().collect();
    claims.sort_by_key(|(name, _)| *name != "sub");
    let print = |(name, value): (&String, &Value)| match value {
        Value::String(text) => format!("{name}={text}"),
        other => format!("{name}={other}"),
    };
    let claims: Vec<String> = claims.into_iter().map(print).collect();
    Ok(format!("{{{}}}", claims.join(", ")))
}

impl TokenSource {
    fn read(&self) -> Outcome<String> {
        if let Some(token) = &self.token {
            return Ok(token.clone());
        }
        if self.stdin {
            let mut line = String::new();
            (hulse_util::text_file::Reader::of_text(io::stdin()).take(LINE_BYTES_MAX))
                .read_line(&mut line)?;
            return Ok(hulse_util::text_file::clean(&line));
        }
        if let Some(path) = &self.token_file {
            let text = hulse_util::text_file::read(path);
            return Ok(text.map_err(|error| format!("cannot read {}: {error}", path.display()))?);
        }
        let missing = "give the token as an argument, with --stdin or --token-file, or in $TOKEN";
        std::env::var("TOKEN").map_err(|_| missing.into())
    }
}

/// Unlike Pulsar, does not overwrite a key, which would invalidate every token signed with it.
fn create_empty(path: &Path, mode: u32) -> Outcome<File> {
    let file = OpenOptions::new()
        .append(true)
        .create(true)
        .mode(mode)
        .open(path);
    let file = file.map_err(|error| format!("cannot write {}: {error}", path.display()))?;
    if file.metadata()?.len() > 0 {
        return Err(format!(
            "{} is not empty; remove it to replace the key",
            path.display()
        )
        .into());
    }
    Ok(file)
}

fn algorithm(name: &str) -> Result<Algorithm, &'static str> {
    Algorithm::parse(&name.to_ascii_uppercase())
        .ok_or("expected HS, RS, PS or ES, then 256, 384 or 512")
}

fn header(text: &str) -> Result<(String, String), &'static str> {
    let (name, value) = text.split_once('=').ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

fn seconds(text: &str) -> Result<u64, &'static str> {
    const DAY: u64 = 86_400;
    let parse = || {
        let number = text.trim_end_matches(char::is_alphabetic);
        let unit = match text[number.len()..].to_ascii_lowercase().as_str() {
            "" | "s" => 1,
            "m" => 60,
            "h" => 3600,
            "d" => DAY,
            "w" => 7 * DAY,
            "y" => 365 * DAY,
            _ => return None,
        };
        number.parse::<u64>().ok()?.checked_mul(unit)
    };
    parse().ok_or("expected a whole number and s, m, h, d, w or y")
}
