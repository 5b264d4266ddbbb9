//! The results of authentication and of loading its settings.

/// An authenticated client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The client's role, which is not empty.
    pub role: String,
    /// When the credentials expire, in Unix milliseconds.
    pub expires_at_ms: Option<u64>,
}

impl Identity {
    pub(crate) fn permanent(role: &str) -> Identity {
        Identity {
            role: role.to_owned(),
            expires_at_ms: None,
        }
    }
}

/// Why credentials were rejected. The text is a constant, so it cannot contain them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{text}")]
pub struct Rejection {
    /// Pulsar's `reason` label.
    pub(crate) code: &'static str,
    pub(crate) text: &'static str,
}

impl Rejection {
    pub(crate) const fn new(code: &'static str, text: &'static str) -> Rejection {
        Rejection { code, text }
    }

    pub(crate) fn with_code(self, code: &'static str) -> Rejection {
        Rejection { code, ..self }
    }

    /// The reason, for the log.
    pub fn text(self) -> &'static str {
        self.text
    }
}

/// A setting or key that cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct SetupError(pub(crate) String);

impl SetupError {
    pub(crate) fn new(text: impl Into<String>) -> SetupError {
        SetupError(text.into())
    }

    /// Names the configuration key that caused the error.
    pub(crate) fn of(self, key: &str) -> SetupError {
        SetupError(format!("{key}: {}", self.0))
    }
}
