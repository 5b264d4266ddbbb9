//! The command lines of Apache Pulsar's `pulsar-admin` and `pulsar-client`. Their options have one dash
//! and several letters, which clap cannot parse. A command takes the options that it knows, and any
//! that remains is an error.

use crate::connection_options::variable;
use crate::context::{BROKER_URL, Context, WEB_URL};
use crate::endpoint::BrokerOptions;
use clap::{Args, Parser};
use std::str::FromStr;

pub type Result<T> = std::result::Result<T, String>;

/// The words that have not been taken. Options are named as in `-t|--time`.
#[derive(Args)]
pub struct Words {
    #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
    words: Vec<String>,
}

/// The tool whose options name a broker.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Tool {
    Admin,
    Client,
}

impl Words {
    pub fn wants_help(&self) -> bool {
        let is_help = |word: &String| ["-h", "--help"].contains(&word.as_str());
        self.words.is_empty() || self.words.iter().any(is_help)
    }

    /// Takes the first word.
    pub fn command(&mut self) -> String {
        let first = self.words.drain(..self.words.len().min(1)).next();
        first.unwrap_or_default()
    }

    pub fn flag(&mut self, names: &str) -> bool {
        let count = self.words.len();
        self.words
            .retain(|word| !names.split('|').any(|it| it == word));
        self.words.len() < count
    }

    /// The values of an option that may be repeated.
    pub fn values(&mut self, names: &str) -> Result<Vec<String>> {
        let is_its = |word: &str| names.split('|').any(|it| it == word);
        let (mut values, mut words) = (Vec::new(), std::mem::take(&mut self.words).into_iter());
        while let Some(word) = words.next() {
            match word.split_once('=') {
                Some((name, value)) if is_its(name) => values.push(value.to_owned()),
                _ if is_its(&word) => {
                    values.push(words.next().ok_or(format!("{word} needs a value"))?);
                }
                _ => self.words.push(word),
            }
        }
        Ok(values)
    }

    /// The same, also split at commas.
    pub fn list(&mut self, names: &str) -> Result<Vec<String>> {
        let values = self.values(names)?;
        let items = values.iter().flat_map(|it| it.split(','));
        Ok(items.filter(|it| !it.is_empty()).map(Into::into).collect())
    }

    pub fn optional<T: FromStr>(&mut self, names: &str) -> Result<Option<T>> {
        let invalid = |text| format!("invalid value '{text}' for {}", long(names));
        match &self.values(names)?[..] {
            [] => Ok(None),
            [text] => text.parse().map(Some).map_err(|_| invalid(text)),
            _ => Err(format!("{} is given twice", long(names))),
        }
    }

    pub fn required<T: FromStr>(&mut self, names: &str) -> Result<T> {
        (self.optional(names)?).ok_or_else(|| format!("{} is missing", long(names)))
    }

    /// One of two flags.
    pub fn switch(&mut self, on: &str, off: &str) -> Result<bool> {
        match (self.flag(on), self.flag(off)) {
            (is_on, is_off) if is_on != is_off => Ok(is_on),
            _ => Err(format!("expected either {} or {}", long(on), long(off))),
        }
    }

    /// The words that remain, of which none may be an option.
    pub fn finish(self) -> Result<Vec<String>> {
        match self.words.iter().find(|word| word.starts_with('-')) {
            Some(option) => {
                let option = option.split('=').next().unwrap_or(option);
                Err(format!("the option {option} is not supported here"))
            }
            None => Ok(self.words),
        }
    }

    /// The one word that remains.
    pub fn name(self, what: &str) -> Result<String> {
        let [name] = <[String; 1]>::try_from(self.finish()?)
            .map_err(|words| format!("expected one {what}, not {}", words.len()))?;
        Ok(name)
    }

    /// Takes the options before the command. As in Pulsar, they add to the file `PULSAR_CLIENT_CONF`.
    pub fn broker(&mut self, tool: Tool) -> Result<BrokerOptions> {
        #[derive(Parser)]
        struct Parsed {
            #[command(flatten)]
            broker: BrokerOptions,
        }
        let (url, trust) = match tool {
            Tool::Admin => ("--admin-url", "--tls-trust-cert-path"),
            Tool::Client => ("--url", "--tlsTrustCertsFilePath"),
        };
        // A command may have options of the same names.
        let mut end = 0;
        while let Some(option) = self.words.get(end).filter(|it| it.starts_with('-')) {
            let is_flag = option.contains("insecure") || option.contains("verification");
            end += if is_flag || option.contains('=') {
                1
            } else {
                2
            };
        }
        let words = self.words.drain(..end.min(self.words.len())).collect();
        let (mut given, file) = (Words { words }, variable("PULSAR_CLIENT_CONF"));
        let url = match given.optional(url)? {
            None => local_url(tool, file.as_deref())?,
            url => url,
        };
        let options = [
            ("url", url),
            ("client-conf", file),
            ("auth-plugin", given.optional("--auth-plugin")?),
            ("auth-params", given.optional("--auth-params")?),
            ("tls-trust-certs", given.optional(trust)?),
        ];
        let mut words = vec![String::new()];
        for (name, value) in options {
            words.extend(value.map(|value| format!("--{name}={value}")));
        }
        let insecure = "--tls-allow-insecure";
        words.extend(given.flag(insecure).then(|| insecure.to_owned()));
        // Hulse verifies the name unless the file says otherwise.
        let verifies = given.flag("--tls-enable-hostname-verification");
        given.finish()?;
        let parsed = Parsed::try_parse_from(words).map_err(|error| error.kind().to_string());
        let mut broker = parsed?.broker;
        broker.connection.requires_hostname_verification = verifies;
        Ok(broker)
    }
}

/// For a file without URLs, such as the image's: the port that the environment gives a broker there.
fn local_url(tool: Tool, file: Option<&str>) -> Result<Option<String>> {
    let Some(file) = file else { return Ok(None) };
    let context = Context::read(file.as_ref())?;
    if context.url([WEB_URL, BROKER_URL])?.is_some() {
        return Ok(None);
    }
    let (scheme, key) = match tool {
        Tool::Admin => ("http", "webServicePort"),
        Tool::Client => ("pulsar", "brokerServicePort"),
    };
    let port = variable(&format!("PULSAR_PREFIX_{key}")).or_else(|| variable(key));
    Ok(port.map(|port| format!("{scheme}://localhost:{port}")))
}

fn long(names: &str) -> &str {
    let mut all = names.split('|');
    all.find(|it| it.starts_with("--")).unwrap_or(names)
}

/// Seconds, from a number that may end in `s`, `m`, `h`, `d`, `w` or `y`.
pub struct Seconds(pub i64);

/// Bytes, from a number that may end in `K`, `M`, `G` or `T`, which are powers of 1024.
pub struct Size(pub i64);

impl FromStr for Seconds {
    type Err = ();

    fn from_str(text: &str) -> std::result::Result<Seconds, ()> {
        const DAY: i64 = 86_400;
        let units = [1, 60, 3600, DAY, 7 * DAY, 365 * DAY];
        scaled(text, "smhdwy".chars().zip(units))
            .map(Seconds)
            .ok_or(())
    }
}

impl FromStr for Size {
    type Err = ();

    fn from_str(text: &str) -> std::result::Result<Size, ()> {
        let units = [1 << 10, 1 << 20, 1 << 30, 1 << 40];
        scaled(text, "kmgt".chars().zip(units)).map(Size).ok_or(())
    }
}

fn scaled(text: &str, mut units: impl Iterator<Item = (char, i64)>) -> Option<i64> {
    let text = text.to_lowercase();
    let found = units.find_map(|(letter, unit)| Some((text.strip_suffix(letter)?, unit)));
    let (number, unit) = found.unwrap_or((&text, 1));
    number.parse::<i64>().ok()?.checked_mul(unit)
}
