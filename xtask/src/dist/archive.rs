//! Reproducible tar and zip archives: sorted entries, fixed owners and a fixed time.

use anyhow::{Context, Result};
use flate2::Compression;
use flate2::write::GzEncoder;
use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};
use tar::{EntryType, Header};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

/// The mode of a program or directory.
pub const EXECUTABLE: u32 = 0o755;
/// The mode of other files.
pub const REGULAR: u32 = 0o644;

/// The modification time of all entries, 2020-01-01. Some tools warn about 0.
const MODIFIED: u64 = 1_577_836_800;

/// The entries of an archive by path. A path sorts before the paths inside it.
#[derive(Default)]
pub struct Archive(BTreeMap<PathBuf, Entry>);

struct Entry {
    content: Content,
    mode: u32,
    owner: u64,
}

enum Content {
    Directory,
    File(Vec<u8>),
    Symlink(&'static str),
}

impl Archive {
    /// Adds a file with the given content.
    pub fn file(&mut self, path: impl AsRef<Path>, mode: u32, bytes: impl Into<Vec<u8>>) {
        self.insert(path.as_ref(), mode, Content::File(bytes.into()));
    }

    /// Adds a copy of the file `from`.
    pub fn copy(&mut self, path: impl AsRef<Path>, mode: u32, from: &Path) -> Result<()> {
        let bytes =
            std::fs::read(from).with_context(|| format!("cannot read {}", from.display()))?;
        self.file(path, mode, bytes);
        Ok(())
    }

    /// Adds a directory.
    pub fn directory(&mut self, path: &str, mode: u32) {
        self.insert(path.as_ref(), mode, Content::Directory);
    }

    /// Adds a symbolic link.
    pub fn symlink(&mut self, path: &str, target: &'static str) {
        self.insert(path.as_ref(), 0o777, Content::Symlink(target));
    }

    /// Gives the existing entries at and below `directory` to `owner`, writable for group 0.
    pub fn give_to(&mut self, directory: &str, owner: u64) {
        for (_, entry) in self
            .0
            .iter_mut()
            .filter(|(path, _)| path.starts_with(directory))
        {
            entry.owner = owner;
            entry.mode |= 0o020;
        }
    }

    fn insert(&mut self, path: &Path, mode: u32, content: Content) {
        let path = path.strip_prefix("/").unwrap_or(path);
        let entry = |content, mode| Entry {
            content,
            mode,
            owner: 0,
        };
        for parent in path
            .ancestors()
            .skip(1)
            .filter(|it| !it.as_os_str().is_empty())
        {
            self.0
                .entry(parent.to_owned())
                .or_insert(entry(Content::Directory, EXECUTABLE));
        }
        self.0.insert(path.to_owned(), entry(content, mode));
    }

    /// The regular files with their modes.
    pub fn files(&self) -> impl Iterator<Item = (&Path, u32, &[u8])> {
        self.0
            .iter()
            .filter_map(|(path, entry)| match &entry.content {
                Content::File(bytes) => Some((path.as_path(), entry.mode, bytes.as_slice())),
                _ => None,
            })
    }

    /// A zip archive of the regular files.
    pub fn to_zip(&self, level: Compression) -> Result<Vec<u8>> {
        let options = SimpleFileOptions::default().compression_level(Some(level.level().into()));
        let mut zip = ZipWriter::new(std::io::Cursor::new(Vec::new()));
        for (path, mode, bytes) in self.files() {
            zip.start_file_from_path(path, options.unix_permissions(mode))?;
            zip.write_all(bytes)?;
        }
        Ok(zip.finish()?.into_inner())
    }

    /// The uncompressed archive.
    pub fn to_tar(&self) -> Result<Vec<u8>> {
        let mut tar = tar::Builder::new(Vec::new());
        for (path, entry) in &self.0 {
            let mut header = Header::new_gnu();
            header.set_mode(entry.mode);
            header.set_uid(entry.owner);
            header.set_gid(0);
            header.set_mtime(MODIFIED);
            header.set_size(0);
            match &entry.content {
                Content::Directory => {
                    header.set_entry_type(EntryType::Directory);
                    tar.append_data(&mut header, path.join(""), std::io::empty())?;
                }
                Content::File(bytes) => {
                    header.set_entry_type(EntryType::Regular);
                    header.set_size(bytes.len() as u64);
                    tar.append_data(&mut header, path, bytes.as_slice())?;
                }
                Content::Symlink(target) => {
                    header.set_entry_type(EntryType::Symlink);
                    tar.append_link(&mut header, path, target)?;
                }
            }
        }
        Ok(tar.into_inner()?)
    }
}

/// Compresses with gzip.
pub fn gzip(bytes: &[u8], level: Compression) -> Result<Vec<u8>> {
    let mut encoder = GzEncoder::new(Vec::new(), level);
    encoder.write_all(bytes)?;
    Ok(encoder.finish()?)
}
