//! The embedded files and their response headers.

/// Allows only the console's own files and requests to its own broker. Trusted Types without a
/// policy make every assignment of text to `innerHTML` and the like fail.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; \
    img-src 'self'; connect-src 'self'; base-uri 'none'; form-action 'none'; \
    frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'";

macro_rules! embed {
    ($($name:literal)*) => {
        &[$(($name, include_str!(concat!("../web/", $name)))),*]
    };
}

static FILES: &[(&str, &str)] = embed!(
    "ack-holes.js" "api.js" "avro.js" "bytes.js" "chart.js" "clients.js" "cluster.js" "cursor.js"
    "dead-letter-figures.js" "dead-letters.js" "dialog.js" "dom.js" "format.js" "frame.js"
    "history.js" "icon.svg" "index.html" "json.js" "lag.js" "main.js" "manage.js" "message.js"
    "messages.js" "names.js" "namespaces.js" "overview.js" "peek.js" "permissions.js" "policies.js"
    "policy-values.js" "poll.js" "protobuf-schemas.js" "protobuf.js" "publish.js" "recording.js"
    "redrive.js" "retry-policy.js" "schema.js" "scope.js" "search.js" "sign-in.js" "style.css"
    "subscription.js" "table.js" "tenants.js" "topic.js" "topics.js" "transactions.js"
    "transcript.js" "warnings.js" "why.js"
);

/// A file of the console.
#[derive(Clone, Copy, Debug)]
pub struct File {
    /// Its content.
    pub bytes: &'static [u8],
    content_type: &'static str,
}

/// Finds a file by name. The empty name is the start page.
#[must_use]
pub fn file(name: &str) -> Option<File> {
    let name = if name.is_empty() { "index.html" } else { name };
    let bytes = match name {
        // The console encodes and decodes the frames of a recording with these.
        "protocol.bin" => hulse_pulsar_wire::proto::DESCRIPTORS,
        _ => FILES.iter().find(|file| file.0 == name)?.1.as_bytes(),
    };
    let content_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "application/octet-stream",
    };
    Some(File {
        bytes,
        content_type,
    })
}

impl File {
    /// The headers of its response.
    #[must_use]
    pub fn headers(&self) -> [(&'static str, &'static str); 6] {
        [
            ("content-type", self.content_type),
            ("content-security-policy", CONTENT_SECURITY_POLICY),
            ("x-content-type-options", "nosniff"),
            ("referrer-policy", "same-origin"),
            ("cross-origin-opener-policy", "same-origin"),
            // An upgrade must not mix the modules of two versions.
            ("cache-control", "no-cache"),
        ]
    }
}

#[cfg(test)]
mod tests;
