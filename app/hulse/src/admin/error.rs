//! Why an admin command failed, and its exit code.

use crate::exit;
use crate::http_client::HttpError;
use hulse_model::NameError;
use serde_json::Value;
use thiserror::Error;

/// The most of a response without a reason, such as a proxy's error page, that is shown.
const BODY_CHARACTERS_MAX: usize = 300;

pub type Result<T> = std::result::Result<T, AdminError>;

#[derive(Debug, Error)]
#[error("{text}")]
pub struct AdminError {
    code: u8,
    text: String,
}

impl AdminError {
    pub fn new(code: u8, text: impl Into<String>) -> AdminError {
        let text = text.into();
        AdminError { code, text }
    }

    pub fn usage(text: impl Into<String>) -> AdminError {
        AdminError::new(exit::USAGE, text)
    }

    /// The error for a response that is no success.
    pub fn from_response(status: u16, body: &[u8]) -> AdminError {
        let json: Value = serde_json::from_slice(body).unwrap_or_default();
        let text = match json["reason"].as_str().or(json["message"].as_str()) {
            Some(reason) => reason.trim().to_owned(),
            None => {
                let body = String::from_utf8_lossy(body);
                // Jetty's error page names the cause in its title.
                let title = body
                    .split_once("<title>")
                    .and_then(|(_, it)| it.split_once("</title>"));
                let body = title.map_or(&*body, |(title, _)| title);
                let body: String = body.trim().chars().take(BODY_CHARACTERS_MAX).collect();
                format!("the broker returned HTTP {status} {body}")
            }
        };
        let code = exit::of_status(status, &text);
        AdminError::new(code, text.trim_end())
    }

    /// Says where to find valid arguments, if the broker has refused these.
    pub fn with_hint(self, hint: &str) -> AdminError {
        match self.code {
            exit::FAILED => AdminError::new(self.code, format!("{self}; {hint}")),
            _ => self,
        }
    }

    pub fn exit_code(&self) -> u8 {
        self.code
    }
}

/// Turns an error with this exit code into `None`.
pub fn unless<T>(code: u8, result: Result<T>) -> Result<Option<T>> {
    match result {
        Err(error) if error.code == code => Ok(None),
        result => result.map(Some),
    }
}

impl From<HttpError> for AdminError {
    fn from(error: HttpError) -> AdminError {
        AdminError::new(error.exit_code(), error.to_string())
    }
}

impl From<NameError> for AdminError {
    fn from(error: NameError) -> AdminError {
        AdminError::usage(error.to_string())
    }
}
