//! Finds the S3 settings that the configuration leaves out: credentials in the broker's
//! environment, and the region in an endpoint's name.

use async_trait::async_trait;
use object_store::aws::{AmazonS3Builder, AwsCredential};
use object_store::signer::Url;
use object_store::{CredentialProvider, StaticCredentialProvider};
use std::collections::HashMap;
use std::sync::Arc;

/// The variables for a key id, its secret and a session token: those of AWS's Java SDK, then those
/// of Pulsar's `S3` driver.
const KEY_VARIABLES: [[&[&str]; 3]; 2] = [
    [
        &["AWS_ACCESS_KEY_ID", "AWS_ACCESS_KEY"],
        &["AWS_SECRET_ACCESS_KEY", "AWS_SECRET_KEY"],
        &["AWS_SESSION_TOKEN", "AWS_TOKEN"],
    ],
    [
        &["ACCESS_KEY_ID", "ALIYUN_OSS_ACCESS_KEY_ID"],
        &["ACCESS_KEY_SECRET", "ALIYUN_OSS_ACCESS_KEY_SECRET"],
        &[],
    ],
];

/// Environment variables, trimmed and without the empty ones.
pub(crate) struct Environment(HashMap<String, String>);

impl Environment {
    pub(crate) fn of_process() -> Environment {
        let variables = std::env::vars_os().filter_map(|(name, value)| {
            let value = Some(value.to_str()?.trim()).filter(|value| !value.is_empty())?;
            Some((name.into_string().ok()?, value.to_owned()))
        });
        Environment(variables.collect())
    }

    fn first(&self, names: &[&str]) -> Option<&str> {
        names
            .iter()
            .find_map(|name| self.0.get(*name))
            .map(String::as_str)
    }

    /// A builder with the first of: a key in variables, a web identity, a profile, the container's
    /// role and the instance's role.
    pub(crate) fn builder(&self) -> Result<AmazonS3Builder, String> {
        let mut builder = AmazonS3Builder::new();
        for (name, value) in self.0.iter().filter(|(name, _)| name.starts_with("AWS_")) {
            if let Ok(key) = name.to_ascii_lowercase().parse() {
                builder = builder.with_config(key, value);
            }
        }
        for names in KEY_VARIABLES {
            if let [Some(id), Some(secret), token] = names.map(|names| self.first(names)) {
                let key = StaticCredentialProvider::new(credential(id, secret, token)?);
                return Ok(builder.with_credentials(Arc::new(key)));
            }
        }
        let has = |name: &str| self.0.contains_key(name);
        if has("AWS_WEB_IDENTITY_TOKEN_FILE") && has("AWS_ROLE_ARN") {
            return Ok(builder);
        }
        if let Some(profile) = self.profile().filter(|profile| profile.read().is_ok()) {
            return Ok(builder.with_credentials(Arc::new(profile)));
        }
        let has_container_role = has("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI")
            || has("AWS_CONTAINER_CREDENTIALS_FULL_URI")
                && has("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
        let disabled = self
            .first(&["AWS_EC2_METADATA_DISABLED"])
            .unwrap_or_default();
        if disabled.eq_ignore_ascii_case("true") && !has_container_role {
            return Err(
                "the broker has no S3 credentials, and AWS_EC2_METADATA_DISABLED is set".to_owned(),
            );
        }
        Ok(builder)
    }

    fn profile(&self) -> Option<Profile> {
        let path = match self.first(&[
            "AWS_CREDENTIAL_PROFILES_FILE",
            "AWS_SHARED_CREDENTIALS_FILE",
        ]) {
            Some(path) => path.to_owned(),
            None => format!("{}/.aws/credentials", self.first(&["HOME"])?),
        };
        let name = self.first(&["AWS_PROFILE"]).unwrap_or("default").to_owned();
        Some(Profile { path, name })
    }
}

/// Checks a key, whose id and token are sent in headers.
pub(crate) fn credential(
    id: &str,
    secret: &str,
    token: Option<&str>,
) -> Result<AwsCredential, String> {
    let fits_header = |text: &str| !text.is_empty() && text.chars().all(|c| c.is_ascii_graphic());
    if !fits_header(id) || secret.is_empty() || !token.is_none_or(fits_header) {
        return Err("the S3 credentials are incomplete or malformed".to_owned());
    }
    Ok(AwsCredential {
        key_id: id.to_owned(),
        secret_key: secret.to_owned(),
        token: token.map(str::to_owned),
    })
}

/// A section of a credentials file. It is read for each request, since other programs renew it.
#[derive(Debug)]
struct Profile {
    path: String,
    name: String,
}

impl Profile {
    fn read(&self) -> Result<AwsCredential, String> {
        let text = hulse_util::text_file::read_bytes(self.path.as_ref())
            .and_then(|bytes| hulse_util::text_file::decode_lossy(&bytes))
            .map_err(|error| format!("cannot read the AWS credentials file: {error}"))?;
        let (mut section, mut values) = ("", HashMap::new());
        for line in text.lines().map(str::trim) {
            if let Some(header) = line.strip_prefix('[') {
                section = header.split(']').next().unwrap_or_default().trim();
            } else if let Some((key, value)) = line.split_once('=').filter(|_| section == self.name)
            {
                let comments = [" #", " ;", "\t#", "\t;"].map(|start| value.find(start));
                let end = comments.into_iter().flatten().min().unwrap_or(value.len());
                values.insert(key.trim().to_ascii_lowercase(), value[..end].trim());
            }
        }
        let value = |key: &str| values.get(key).copied().unwrap_or_default();
        let token = Some(value("aws_session_token")).filter(|token| !token.is_empty());
        credential(
            value("aws_access_key_id"),
            value("aws_secret_access_key"),
            token,
        )
    }
}

#[async_trait]
impl CredentialProvider for Profile {
    type Credential = AwsCredential;

    async fn get_credential(&self) -> object_store::Result<Arc<AwsCredential>> {
        self.read()
            .map(Arc::new)
            .map_err(|text| object_store::Error::Generic {
                store: "S3",
                source: text.into(),
            })
    }
}

/// The region in the name of one of AWS's endpoints.
pub(crate) fn region_of(endpoint: &str) -> Option<String> {
    let url = Url::parse(endpoint).ok()?;
    let host = url
        .host_str()?
        .trim_end_matches(".cn")
        .strip_suffix(".amazonaws.com")?;
    let label = host.trim_end_matches(".vpce").rsplit('.').next()?;
    let region = label.trim_start_matches("s3-").trim_start_matches("fips-");
    (region.split('-').count() >= 3).then(|| region.to_owned())
}

#[cfg(test)]
mod tests;
