//! Which client library a connection comes from, by the names that each has announced over time.

/// A client library.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Name {
    Java,
    /// Python and Node.js wrap it.
    Cpp,
    Go,
    PulsarRs,
    PulsarFlex,
    Hulse,
    Other,
}

const PREFIXES: [(&str, Name); 9] = [
    ("Pulsar-Java", Name::Java),
    ("Pulsar-CPP", Name::Cpp),
    ("Pulsar-Go", Name::Go),
    // Up to 0.15.
    ("Pulsar Go", Name::Go),
    ("pulsar-rs", Name::PulsarRs),
    // Up to 6.0.0, whatever its version.
    ("2.0.1-incubating", Name::PulsarRs),
    ("Pulsar-Flex", Name::PulsarFlex),
    ("Hulse-client", Name::Hulse),
    ("", Name::Other),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Library {
    pub name: Name,
    /// Major and minor. Zeros if it is unknown, so that it counts as old.
    version: (u32, u32),
}

impl Library {
    /// Java up to 2.11 and C++ up to 3.1 announce only a number. Of those, only Java from 2.8 on asks
    /// for entry metadata, and an older Java does not mind being taken for C++.
    pub fn of(client_version: &str, asks_for_entry_metadata: bool) -> Library {
        let found = PREFIXES
            .iter()
            .find_map(|(prefix, name)| Some((*name, client_version.strip_prefix(prefix)?)));
        let (name, rest) = found.unwrap_or((Name::Other, client_version));
        let version = parse_version(rest.trim_start_matches(['-', ' ', 'v']));
        let name = match (name, version) {
            (Name::Other, Some(_)) if asks_for_entry_metadata => Name::Java,
            (Name::Other, Some(_)) => Name::Cpp,
            _ => name,
        };
        Library {
            name,
            version: version.unwrap_or_default(),
        }
    }

    pub fn is_before(self, name: Name, version: (u32, u32)) -> bool {
        self.name == name && self.version < version
    }
}

fn parse_version(text: &str) -> Option<(u32, u32)> {
    let mut numbers = text.split(['.', '-']).map(str::parse);
    Some((numbers.next()?.ok()?, numbers.next()?.ok()?))
}

#[cfg(test)]
mod tests;
