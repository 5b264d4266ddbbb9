//! An OpenID Connect issuer on loopback that gives every caller a token for the role `app`.

use crate::support::secrets::{Secrets, now};
use anyhow::Result;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, EncodingKey, Header};
use serde_json::{Value, json};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

pub const AUDIENCE: &str = "pulsar";

/// The `pulsar` crate appends a slash to an issuer without a path, and then rejects its metadata.
const PATH: &str = "/realm";

/// Stops when dropped.
pub struct Issuer {
    address: SocketAddr,
    is_stopped: Arc<AtomicBool>,
}

impl Issuer {
    /// Also writes the clients' parameters to `oauth2.json`.
    pub fn start(secrets: &Secrets) -> Result<Issuer> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let issuer = Issuer {
            address: listener.local_addr()?,
            is_stopped: Arc::default(),
        };
        let url = issuer.url();
        let key =
            EncodingKey::from_rsa_pem(&std::fs::read(secrets.ca.issue_rsa("issuer", &[]).key)?)?;
        let mut header = Header::new(Algorithm::RS256);
        header.kid = Some("1".to_owned());
        let mut public_key = Jwk::from_encoding_key(&key, header.alg)?;
        public_key.common.key_id.clone_from(&header.kid);
        let claims =
            json!({"iss": url, "sub": "app", "aud": AUDIENCE, "iat": now(), "exp": now() + 3600});
        let token = jsonwebtoken::encode(&header, &claims, &key)?;
        let responses = json!({
            "/.well-known/openid-configuration": {
                "issuer": url, "token_endpoint": format!("{url}/token"), "jwks_uri": format!("{url}/keys"),
                "authorization_endpoint": format!("{url}/authorize"), "response_types_supported": ["code"],
                "subject_types_supported": ["public"], "id_token_signing_alg_values_supported": ["RS256"],
            },
            "/keys": {"keys": [public_key]},
            "/token": {"access_token": token, "token_type": "Bearer", "expires_in": 3600},
        });
        let client = json!({"type": "client_credentials", "client_id": "app", "client_secret": "secret", "issuer_url": url});
        secrets.write("oauth2-client.json", client.to_string())?;
        let file = format!("file://{}", secrets.path("oauth2-client.json"));
        let parameters = json!({"type": "client_credentials", "issuerUrl": url, "audience": AUDIENCE, "privateKey": file});
        secrets.write("oauth2.json", parameters.to_string())?;
        secrets.write("issuer.url", url)?;
        let is_stopped = Arc::clone(&issuer.is_stopped);
        std::thread::spawn(move || {
            let sockets = listener.incoming().flatten();
            for socket in sockets.take_while(|_| !is_stopped.load(Ordering::Relaxed)) {
                // The client reports its own failure.
                answer(&socket, &responses).ok();
            }
        });
        Ok(issuer)
    }

    pub fn url(&self) -> String {
        format!("http://{}{PATH}", self.address)
    }
}

impl Drop for Issuer {
    fn drop(&mut self) {
        self.is_stopped.store(true, Ordering::Relaxed);
        TcpStream::connect(self.address).ok();
    }
}

fn answer(mut socket: &TcpStream, responses: &Value) -> io::Result<()> {
    socket.set_read_timeout(Some(Duration::from_secs(10)))?;
    let (mut reader, mut head) = (BufReader::new(socket), String::new());
    while reader.read_line(&mut head)? > "\r\n".len() {}
    let head = head.to_ascii_lowercase();
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length:")?.trim().parse().ok());
    io::copy(&mut reader.take(length.unwrap_or(0)), &mut io::sink())?;
    let path = head.split(' ').nth(1).unwrap_or_default();
    let found = path.strip_prefix(PATH).and_then(|path| responses.get(path));
    let status = found.map_or("404 Not Found", |_| "200 OK");
    let body = found.map(Value::to_string).unwrap_or_default();
    let headers = format!(
        "Content-Type: application/json\r\nContent-Length: {}",
        body.len()
    );
    socket.write_all(
        format!("HTTP/1.1 {status}\r\n{headers}\r\nConnection: close\r\n\r\n{body}").as_bytes(),
    )
}
