//! Saved ways to reach a broker. Each is a file in the format of Pulsar's `client.conf`.

use crate::config::properties;
use crate::config::secrets::printable;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

pub const WEB_URL: &str = "webServiceUrl";
pub const BROKER_URL: &str = "brokerServiceUrl";

/// The file that names the current context.
const CURRENT: &str = "current";

/// The settings of a `client.conf`.
#[derive(Default)]
pub struct Context {
    values: BTreeMap<String, String>,
    /// `None` unless it was read from a file.
    file: Option<String>,
}

impl Context {
    pub fn read(path: &Path) -> Result<Context, String> {
        let name = path.display();
        let all = properties::read(path).map_err(|error| format!("cannot read {name}: {error}"))?;
        let all = all.into_iter().map(|it| (it.key, it.value.trim().into()));
        let context = Context {
            values: all.collect(),
            file: Some(name.to_string()),
        };
        match context.flag("useKeyStoreTls") {
            Some(true) => Err(format!(
                "{name}: useKeyStoreTls is not supported; use PEM files"
            )),
            _ => Ok(context),
        }
    }

    /// The URL of the first of `keys` that has one. `default` is only for a user without a file.
    pub fn required_url<'a>(
        &'a self,
        keys: [&str; 2],
        default: &'a str,
    ) -> Result<&'a str, String> {
        let url = self.url(keys)?.or(self.file.is_none().then_some(default));
        url.ok_or_else(|| self.lacks_url(&format!("it has no {WEB_URL} or {BROKER_URL}")))
    }

    fn lacks_url(&self, cause: &str) -> String {
        format!(
            "{} names no broker: {cause}",
            self.file.as_deref().unwrap_or_default()
        )
    }

    /// The same, or `None` if the file does not try to name a broker.
    pub fn url(&self, keys: [&str; 2]) -> Result<Option<&str>, String> {
        let keys = [keys[0], keys[1], "serviceUrl"];
        if let Some(url) = keys.iter().find_map(|key| self.get(key)) {
            return Ok(Some(url));
        }
        let is_attempt = |(key, value): &(&String, &String)| {
            let has_url = ["http", "https", "pulsar", "pulsar+ssl"]
                .iter()
                .any(|scheme| key == scheme || value.contains(&format!("{scheme}://")));
            let is_other = ["authParams", "proxyServiceUrl"].contains(&key.as_str());
            !is_other && (has_url || key.to_lowercase().contains("serviceurl"))
        };
        match self.values.iter().find(is_attempt) {
            Some((key, _)) if keys.contains(&key.as_str()) => {
                Err(self.lacks_url(&format!("its {key} is empty")))
            }
            Some((key, _)) => Err(self.lacks_url(&format!(
                "its key {:?} is not {WEB_URL} or {BROKER_URL}",
                printable(key)
            ))),
            None => Ok(None),
        }
    }

    /// An empty value counts as missing.
    pub fn get(&self, key: &str) -> Option<&str> {
        (self.values.get(key).map(String::as_str)).filter(|value| !value.is_empty())
    }

    pub fn flag(&self, key: &str) -> Option<bool> {
        self.get(key).map(|it| it.eq_ignore_ascii_case("true"))
    }

    pub fn set(&mut self, key: &str, value: impl Into<String>) {
        self.values.insert(key.to_owned(), value.into());
    }

    pub fn to_text(&self) -> String {
        let line = |(key, value): (&String, &String)| {
            let value = value.replace('\\', r"\\").replace('\n', r"\n");
            format!("{key}={}\n", value.replace('\r', r"\r"))
        };
        self.values.iter().map(line).collect()
    }
}

/// The directory of the user's contexts.
pub struct Contexts(Option<PathBuf>);

impl Contexts {
    pub fn of_user() -> Contexts {
        let variable = |name| std::env::var_os(name).filter(|value| !value.is_empty());
        let home = || Some(Path::new(&variable("HOME")?).join(".config"));
        let base = variable("XDG_CONFIG_HOME").map(PathBuf::from).or_else(home);
        Contexts(base.map(|base| base.join("hulse/contexts")))
    }

    pub fn names(&self) -> Vec<String> {
        let files = self.0.iter().flat_map(fs::read_dir).flatten().flatten();
        let name =
            |file: fs::DirEntry| Some(file.file_name().to_str()?.strip_suffix(".conf")?.into());
        let mut names: Vec<String> = files.filter_map(name).collect();
        names.sort();
        names
    }

    pub fn current(&self) -> Result<Option<String>, String> {
        let Some(path) = self.0.as_ref().map(|it| it.join(CURRENT)) else {
            return Ok(None);
        };
        match hulse_util::text_file::read(&path) {
            Ok(name) => Ok(Some(name.trim().to_owned()).filter(|name| !name.is_empty())),
            Err(_) if !path.exists() => Ok(None),
            Err(error) => Err(format!("cannot read {}: {error}", path.display())),
        }
    }

    pub fn read(&self, name: &str) -> Result<Context, String> {
        Context::read(&self.existing(name)?)
    }

    pub fn save(&self, name: &str, context: &Context) -> Result<(), String> {
        write_private(&self.path(name)?, &context.to_text())
    }

    pub fn select(&self, name: Option<&str>) -> Result<(), String> {
        name.map(|name| self.existing(name)).transpose()?;
        write_private(&self.directory()?.join(CURRENT), name.unwrap_or_default())
    }

    pub fn delete(&self, name: &str) -> Result<(), String> {
        let path = self.existing(name)?;
        if self.current()?.as_deref() == Some(name) {
            self.select(None)?;
        }
        fs::remove_file(&path).map_err(|error| format!("cannot delete {}: {error}", path.display()))
    }

    fn existing(&self, name: &str) -> Result<PathBuf, String> {
        let missing = || format!("there is no context '{name}'; see `hulse contexts list`");
        (Some(self.path(name)?).filter(|path| path.exists())).ok_or_else(missing)
    }

    fn path(&self, name: &str) -> Result<PathBuf, String> {
        let is_allowed = |it: char| it.is_ascii_alphanumeric() || "-_.".contains(it);
        match !name.is_empty() && name.chars().all(is_allowed) {
            true => Ok(self.directory()?.join(format!("{name}.conf"))),
            false => Err(format!(
                "invalid context name '{name}': use letters, digits, '-', '_' and '.'"
            )),
        }
    }

    fn directory(&self) -> Result<&Path, String> {
        (self.0.as_deref()).ok_or_else(|| "contexts need HOME or XDG_CONFIG_HOME".to_owned())
    }
}

/// Replaces a file by one that only the user can read.
fn write_private(path: &Path, text: &str) -> Result<(), String> {
    let write = || -> io::Result<()> {
        let mut directory = fs::DirBuilder::new();
        (directory.recursive(true).mode(0o700)).create(path.parent().unwrap_or(path))?;
        let temporary = path.with_extension(uuid::Uuid::new_v4().to_string());
        let mut options = fs::File::options();
        let mut file = (options.write(true).create_new(true).mode(0o600)).open(&temporary)?;
        file.write_all(text.as_bytes())?;
        fs::rename(temporary, path)
    };
    write().map_err(|error| format!("cannot write {}: {error}", path.display()))
}
