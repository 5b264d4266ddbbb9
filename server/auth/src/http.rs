//! The credentials in an HTTP request.

use hulse_util::credentials::url::decode_base64;

/// The start of the query parameter that stands in for a missing `Authorization` header.
pub const TOKEN_PARAMETER: &str = "token=";

/// The parts of an HTTP request that authenticate it.
#[derive(Clone, Copy, Default)]
pub struct HttpCredentials<'a> {
    /// The header `X-Pulsar-Auth-Method-Name`.
    pub method: Option<&'a [u8]>,
    /// The header `Authorization`.
    pub authorization: Option<&'a [u8]>,
    /// The query string.
    pub query: Option<&'a str>,
    /// The common name of the verified client certificate.
    pub certificate_name: Option<&'a str>,
}

impl HttpCredentials<'_> {
    /// What CONNECT would carry for `method`, if the request has such credentials.
    pub(crate) fn data_for(&self, method: &str) -> Option<Vec<u8>> {
        match method {
            "token" => Some(self.token()?.into()),
            "basic" => decode_base64(self.with_scheme("Basic")?),
            _ => self.certificate_name.map(|_| Vec::new()),
        }
    }

    fn token(&self) -> Option<&str> {
        if self.authorization.is_some() {
            return self.with_scheme("Bearer");
        }
        let mut parameters = self.query?.split('&');
        let token = parameters.find_map(|it| it.strip_prefix(TOKEN_PARAMETER))?;
        let bare = ["Bearer+", "Bearer%20"]
            .iter()
            .find_map(|it| token.strip_prefix(it));
        Some(bare.unwrap_or(token))
    }

    fn with_scheme(&self, expected: &str) -> Option<&str> {
        let (scheme, value) = str::from_utf8(self.authorization?).ok()?.split_once(' ')?;
        scheme.eq_ignore_ascii_case(expected).then_some(value)
    }
}
