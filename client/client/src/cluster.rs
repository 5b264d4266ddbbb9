//! A cluster's URL, credentials and TLS options.

use crate::driver::{Connector, Endpoint};
use crate::service_url::ServiceUrl;
use crate::{Credentials, Error, Result};

/// A cluster to move to; see [`Failover`](crate::Failover). A URL converts into one.
///
/// It must use TLS if and only if the client's first cluster does.
#[derive(Clone, Debug)]
#[must_use]
pub struct Cluster {
    url: String,
    credentials: Option<Credentials>,
    #[cfg(feature = "tls")]
    tls: Option<crate::Tls>,
}

impl Cluster {
    /// The cluster at a URL as for [`Client::builder`](crate::Client::builder).
    pub fn new(url: impl Into<String>) -> Cluster {
        Cluster {
            url: url.into(),
            credentials: None,
            #[cfg(feature = "tls")]
            tls: None,
        }
    }

    /// Default: the [client's](crate::ClientBuilder::credentials).
    pub fn credentials(mut self, credentials: Credentials) -> Cluster {
        self.credentials = Some(credentials);
        self
    }

    /// Default: the [client's](crate::ClientBuilder::tls).
    #[cfg(feature = "tls")]
    pub fn tls(mut self, tls: crate::Tls) -> Cluster {
        self.tls = Some(tls);
        self
    }

    pub(crate) fn url(&self) -> &str {
        &self.url
    }

    pub(crate) fn with_defaults(self, defaults: &Cluster) -> Cluster {
        Cluster {
            url: self.url,
            credentials: self.credentials.or_else(|| defaults.credentials.clone()),
            #[cfg(feature = "tls")]
            tls: self.tls.or_else(|| defaults.tls.clone()),
        }
    }

    /// A gateway's dialer starts TLS itself.
    pub(crate) fn endpoint(&self, is_gateway: bool) -> Result<Endpoint> {
        let url = ServiceUrl::parse(&self.url)?;
        let credentials = self.credentials.clone().unwrap_or_default();
        let tls = match is_gateway {
            true => None,
            false => self.connector(&url, &credentials)?,
        };
        Ok(Endpoint {
            url,
            tls,
            credentials,
        })
    }

    #[cfg(feature = "tls")]
    fn connector(&self, url: &ServiceUrl, credentials: &Credentials) -> Result<Option<Connector>> {
        let tls = self.tls.clone().unwrap_or_default();
        if !url.is_tls && tls != crate::Tls::default() {
            return Err(Error::invalid(
                "TLS options need a pulsar+ssl:// or https:// URL",
            ));
        }
        url.is_tls.then(|| tls.connector(credentials)).transpose()
    }

    #[cfg(not(feature = "tls"))]
    fn connector(&self, url: &ServiceUrl, _: &Credentials) -> Result<Option<Connector>> {
        let text = "TLS needs the Cargo feature `tls-aws-lc-rs`, `tls-ring` or `tls`";
        match url.is_tls {
            true => Err(Error::invalid(text)),
            false => Ok(None),
        }
    }
}

impl<T: Into<String>> From<T> for Cluster {
    fn from(url: T) -> Cluster {
        Cluster::new(url)
    }
}
