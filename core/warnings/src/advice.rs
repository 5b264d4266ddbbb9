//! Words a warning's advice for the client that has caused it.

use crate::Warning;
use hulse_events::library::LibraryName;

/// A way to use Pulsar that has its own names for settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "`label` names them")]
pub enum Language {
    Java,
    Python,
    Node,
    Cpp,
    Go,
    PulsarRs,
    PulsarFlex,
    HulseClient,
    CommandLine,
    WebSocket,
}

impl Language {
    /// Its name in the manual.
    #[must_use]
    pub fn label(self) -> &'static str {
        match self {
            Language::Java => "Java",
            Language::Python => "Python",
            Language::Node => "Node.js",
            Language::Cpp => "C++",
            Language::Go => "Go",
            Language::PulsarRs => "The pulsar crate",
            Language::PulsarFlex => "pulsar-flex",
            Language::HulseClient => "hulse-client",
            Language::CommandLine => "Command line",
            Language::WebSocket => "WebSocket",
        }
    }

    /// Whether a client with this version can be written in it.
    ///
    /// Expectation: Python announces only the C++ library that it wraps. So does an older Node.js client.
    fn fits(self, client_version: &str) -> bool {
        use Language::*;
        match LibraryName::of(client_version) {
            LibraryName::Java => self == Java,
            LibraryName::Cpp if client_version.contains("node") => self == Node,
            LibraryName::Cpp => matches!(self, Python | Node | Cpp),
            LibraryName::Go => self == Go,
            LibraryName::PulsarRs => self == PulsarRs,
            LibraryName::PulsarFlex => self == PulsarFlex,
            LibraryName::Hulse => matches!(self, HulseClient | CommandLine | WebSocket),
            LibraryName::Other => true,
        }
    }
}

impl Warning {
    /// What to do, with the setting in each language that the client can have.
    #[must_use]
    pub fn advice(&self) -> String {
        let definition = self.code.definition();
        let version = self.client.as_ref().map_or("", |client| &client.version);
        let mut advice = definition.advice.to_owned();
        for (language, setting) in definition.settings {
            if language.fits(version) {
                advice += &format!(" {}: `{setting}`.", language.label());
            }
        }
        advice
    }
}

#[cfg(test)]
mod tests;
