//! Which client library a connection comes from, by the names that each has announced over time.

/// A client library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the variants are the libraries' names")]
pub enum LibraryName {
    Java,
    /// Python and Node.js wrap it.
    Cpp,
    Go,
    PulsarRs,
    PulsarFlex,
    Hulse,
    Other,
}

const PREFIXES: [(&str, LibraryName); 9] = [
    ("Pulsar-Java", LibraryName::Java),
    ("Pulsar-CPP", LibraryName::Cpp),
    ("Pulsar-Go", LibraryName::Go),
    // Up to 0.15.
    ("Pulsar Go", LibraryName::Go),
    ("pulsar-rs", LibraryName::PulsarRs),
    // Up to 6.0.0, whatever its version.
    ("2.0.1-incubating", LibraryName::PulsarRs),
    ("Pulsar-Flex", LibraryName::PulsarFlex),
    ("Hulse-client", LibraryName::Hulse),
    ("", LibraryName::Other),
];

impl LibraryName {
    /// `Other` also for the early versions of Java and C++, which announce only a number.
    #[must_use]
    pub fn of(client_version: &str) -> LibraryName {
        split_prefix(client_version).0
    }
}

/// The library that a version names, and the rest of it.
fn split_prefix(client_version: &str) -> (LibraryName, &str) {
    let found = PREFIXES
        .iter()
        .find_map(|(prefix, name)| Some((*name, client_version.strip_prefix(prefix)?)));
    found.unwrap_or((LibraryName::Other, client_version))
}

/// A library with its version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Library {
    /// Which it is.
    pub name: LibraryName,
    /// Major and minor. Zeros if it is unknown, so that it counts as old.
    version: (u32, u32),
}

impl Library {
    /// Java up to 2.11 and C++ up to 3.1 announce only a number. Of those, only Java from 2.8 on asks
    /// for entry metadata, and an older Java does not mind being taken for C++.
    #[must_use]
    pub fn of(client_version: &str, asks_for_entry_metadata: bool) -> Library {
        let (name, rest) = split_prefix(client_version);
        let version = parse_version(rest.trim_start_matches(['-', ' ', 'v']));
        let name = match (name, version) {
            (LibraryName::Other, Some(_)) if asks_for_entry_metadata => LibraryName::Java,
            (LibraryName::Other, Some(_)) => LibraryName::Cpp,
            _ => name,
        };
        Library {
            name,
            version: version.unwrap_or_default(),
        }
    }

    /// Whether it is that library, before this major and minor version.
    #[must_use]
    pub fn is_before(self, name: LibraryName, version: (u32, u32)) -> bool {
        self.name == name && self.version < version
    }
}

fn parse_version(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split(['.', '-']).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}
