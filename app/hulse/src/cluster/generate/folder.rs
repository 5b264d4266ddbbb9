//! The output directory. Files are collected first, so that an error leaves it as it was.

use super::layout;
use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt};
use std::path::{Path, PathBuf};

pub struct Folder {
    root: PathBuf,
    /// By their paths below the root.
    pending: BTreeMap<String, Vec<u8>>,
    notes: Vec<String>,
}

impl Folder {
    /// The directory must be new, empty, or that of an earlier run.
    pub fn open(root: &Path) -> Result<Folder, String> {
        let unusable = |error: io::Error| format!("cannot use {}: {error}", root.display());
        let is_empty = match fs::read_dir(root) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) if error.kind() == io::ErrorKind::NotFound => true,
            Err(error) => return Err(unusable(error)),
        };
        if !is_empty && !root.join(layout::FILE).exists() {
            return Err(format!(
                "{} has other files, and no {}; name a new directory",
                root.display(),
                layout::FILE
            ));
        }
        Ok(Folder {
            root: std::path::absolute(root)
                .map_err(unusable)?
                .components()
                .collect(),
            pending: BTreeMap::new(),
            notes: Vec::new(),
        })
    }

    /// The absolute path.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// A file's path for messages.
    pub fn describe(&self, name: &str) -> String {
        self.root.join(name).display().to_string()
    }

    /// What an earlier run has written.
    pub fn read(&self, name: &str) -> Result<Option<Vec<u8>>, String> {
        match fs::read(self.root.join(name)) {
            Ok(contents) => Ok(Some(contents)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(format!("cannot read {}: {error}", self.describe(name))),
        }
    }

    pub fn replace(&mut self, name: &str, contents: impl Into<Vec<u8>>) {
        self.pending.insert(name.to_owned(), contents.into());
    }

    /// Writes a file unless it exists, because the operator may have changed it.
    pub fn offer(&mut self, name: &str, contents: String) -> Result<(), String> {
        match self.read(name)? {
            None => self.replace(name, contents),
            Some(existing) if existing == contents.as_bytes() => {}
            Some(_) => self.note(format!(
                "{} differs from what this release writes, and is kept. Delete it to get that",
                self.describe(name)
            )),
        }
        Ok(())
    }

    /// Adds a line to the result of [`Self::commit`].
    pub fn note(&mut self, text: String) {
        self.notes.push(text);
    }

    /// Writes the files, which only the user can read, and returns the notes.
    pub fn commit(self) -> Result<Vec<String>, String> {
        // After an interruption, no certificate is without its key, and a first run has no layout yet.
        let mut files = Vec::from_iter(&self.pending);
        files.sort_by_key(|(name, _)| (*name == layout::FILE, !name.ends_with(".key")));
        for (name, contents) in files {
            let written = write_private(&self.root.join(name), contents);
            written.map_err(|error| format!("cannot write {}: {error}", self.describe(name)))?;
        }
        let private = fs::set_permissions(&self.root, fs::Permissions::from_mode(0o700));
        private.map_err(|error| format!("cannot make {} private: {error}", self.root.display()))?;
        Ok(self.notes)
    }
}

fn write_private(path: &Path, contents: &[u8]) -> io::Result<()> {
    let directory = path.parent().unwrap_or(path);
    fs::DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(directory)?;
    let is_script = path.extension().is_some_and(|extension| extension == "sh");
    let temporary = directory.join(format!(".{}", uuid::Uuid::new_v4()));
    let mut options = fs::File::options();
    options
        .write(true)
        .create_new(true)
        .mode(if is_script { 0o700 } else { 0o600 });
    let mut file = options.open(&temporary)?;
    file.write_all(contents)?;
    file.sync_all()?;
    fs::rename(temporary, path)
}
