//! The key pair that signs the cluster's tokens. Brokers get only the public key.

use super::folder::Folder;
use hulse_auth::jwt::{self, Object};
use hulse_auth::keys::{self, Algorithm, SigningKey};

const PRIVATE_KEY: &str = "authority/token-private.key";
const PUBLIC_KEY: &str = "authority/token-public.key";

pub struct TokenIssuer {
    key: SigningKey,
    public_key: Vec<u8>,
}

impl TokenIssuer {
    /// The first run creates the keys.
    pub fn open(folder: &mut Folder, is_new: bool) -> Result<TokenIssuer, String> {
        // The default of `hulse tokens create` and of `tokenPublicAlg`.
        let algorithm = Algorithm::parse("RS256").expect("Invariant: the algorithm is known");
        let (private_key, public_key) = if is_new {
            let (private_key, public_key) =
                keys::generate_pair(algorithm).map_err(|error| error.to_string())?;
            folder.replace(PRIVATE_KEY, private_key.clone());
            folder.replace(PUBLIC_KEY, public_key.clone());
            (private_key, public_key)
        } else {
            (read(folder, PRIVATE_KEY)?, read(folder, PUBLIC_KEY)?)
        };
        let key = SigningKey::private(&private_key, algorithm);
        let key = key.map_err(|error| format!("{}: {error}", folder.describe(PRIVATE_KEY)))?;
        Ok(TokenIssuer { key, public_key })
    }

    pub fn public_key(&self) -> &[u8] {
        &self.public_key
    }

    pub fn issue(&self, role: &str, days: u16) -> Result<String, String> {
        let now = hulse_util::expiry::now();
        let claims = Object::from_iter([
            ("sub".to_owned(), role.into()),
            ("iat".to_owned(), now.into()),
            ("exp".to_owned(), (now + i64::from(days) * 86_400).into()),
        ]);
        jwt::sign(&self.key, Object::new(), claims).map_err(|error| error.to_string())
    }
}

fn read(folder: &Folder, name: &str) -> Result<Vec<u8>, String> {
    let missing = || {
        format!(
            "{} is missing, and a new key would void all tokens. Put it back",
            folder.describe(name)
        )
    };
    folder.read(name)?.ok_or_else(missing)
}
