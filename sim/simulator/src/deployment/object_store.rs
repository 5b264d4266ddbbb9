//! The model of an object store: as much of S3 as objects of one part need.

use super::{BUCKET_HOST, programs};
use crate::switches::Switch;
use crate::{dice, faults, outcome};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hulse_io::Rng;
use hulse_reference_model::Log;
use hulse_sim_io::SimRng;
use hyper::body::Incoming;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use tokio::net::TcpListener;

#[derive(Clone)]
pub struct Bucket(Arc<Mutex<State>>);

struct State {
    /// With the names of their logs.
    objects: BTreeMap<String, (Bytes, String)>,
    is_failing: bool,
    rng: SimRng,
}

pub struct ObjectBackup {
    bucket: Bucket,
    prefix: String,
    objects: BTreeMap<String, (Bytes, String)>,
}

impl ObjectBackup {
    pub fn restore(self) {
        let objects = &mut self.bucket.state().objects;
        objects.retain(|path, _| !path.starts_with(&self.prefix));
        objects.extend(self.objects);
    }
}

impl State {
    /// The answer to ListObjectsV2, in one page. The order is not promised, so it is reversed.
    fn listing(&self, query: &str) -> Bytes {
        let prefix = query.split('&').find_map(|it| it.strip_prefix("prefix="));
        let prefix = prefix.unwrap_or_default();
        let all = self
            .objects
            .iter()
            .rev()
            .filter_map(|(path, it)| Some((path.rsplit_once('/')?.1, it.0.len())));
        let items = all.filter(|(key, _)| key.starts_with(prefix)).map(|(key, size)| {
            format!("<Contents><Key>{key}</Key><Size>{size}</Size><LastModified>2020-01-01T00:00:00Z</LastModified></Contents>")
        });
        format!(
            "<ListBucketResult>{}</ListBucketResult>",
            items.collect::<String>()
        )
        .into()
    }
}

impl Bucket {
    pub fn start() -> Bucket {
        let bucket = Bucket(Arc::new(Mutex::new(State {
            objects: BTreeMap::new(),
            is_failing: false,
            rng: dice::fork(),
        })));
        let served = bucket.clone();
        programs::spawn(BUCKET_HOST, move || async move {
            let listener = TcpListener::bind((BUCKET_HOST, 80)).await?;
            loop {
                let (socket, bucket) = (TokioIo::new(listener.accept().await?.0), served.clone());
                let service = hyper::service::service_fn(move |it| bucket.clone().answer(it));
                tokio::spawn(
                    hyper::server::conn::http1::Builder::new().serve_connection(socket, service),
                );
            }
        });
        bucket
    }

    /// While it is failing, half of the requests get an error, before or after they take effect.
    pub fn set_failing(&self, is_failing: bool) {
        self.state().is_failing = is_failing;
    }

    /// The path of each object, and the name of its log.
    pub fn objects(&self) -> Vec<(String, String)> {
        Vec::from_iter(
            self.state()
                .objects
                .iter()
                .map(|(key, it)| (key.clone(), it.1.clone())),
        )
    }

    /// Copies the objects in a site's bucket.
    pub fn back_up(&self, site: &str) -> ObjectBackup {
        let prefix = format!("/{site}/");
        let mut objects = self.state().objects.clone();
        objects.retain(|path, _| path.starts_with(&prefix));
        ObjectBackup {
            bucket: self.clone(),
            prefix,
            objects,
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("a panic ends the run")
    }

    async fn answer(self, request: Request<Incoming>) -> hyper::Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let (body, key) = (body.collect().await?.to_bytes(), head.uri.path());
        let header = |name| head.headers.get(name)?.to_str().ok();
        let mut state = self.state();
        let fails = state.is_failing && state.rng.chance(1, 2);
        let mut response = Response::builder().header("ETag", "\"0\"");
        let (status, body) = match (&head.method, state.objects.get(key).map(|it| it.0.clone())) {
            _ if fails && state.rng.chance(1, 2) => (503, Bytes::new()),
            _ if head
                .uri
                .query()
                .is_some_and(|it| it.contains("list-type=2")) =>
            {
                (200, state.listing(head.uri.query().unwrap_or_default()))
            }
            // There are no multipart uploads to list.
            _ if head.uri.query().is_some() => (200, Bytes::new()),
            (&Method::PUT, _) => {
                let log = header("x-amz-meta-managedledgername").unwrap_or_default();
                state.objects.insert(key.to_owned(), (body, log.to_owned()));
                (200, Bytes::new())
            }
            (&Method::DELETE, _) => {
                state.objects.remove(key);
                (204, Bytes::new())
            }
            (_, None) => (404, Bytes::new()),
            (_, Some(object)) => {
                if let Some(log) = log_of(key, &state.objects[key].1) {
                    outcome::exercised_on(log, Switch::Offload);
                }
                match header("range").and_then(|it| it.strip_prefix("bytes=")?.split_once('-')) {
                    None => (200, object),
                    Some((first, last)) => {
                        let first: usize = first.parse().unwrap_or(0);
                        let last = last.parse().unwrap_or(usize::MAX).min(object.len() - 1);
                        let range = format!("bytes {first}-{last}/{}", object.len());
                        response = response.header("Content-Range", range);
                        (206, object.slice(first..=last))
                    }
                }
            }
        };
        trace!(
            "[{BUCKET_HOST}] {} {key}: {status}, fails: {fails}",
            head.method
        );
        if fails {
            outcome::count(faults::OBJECT_STORE_ERRORS);
        }
        let response = response
            .status(if fails { 503 } else { status })
            .body(Full::new(body));
        Ok(response.expect("the headers are valid"))
    }
}

/// The model's log that an object belongs to. Each site's bucket has the site's name.
fn log_of(key: &str, managed_ledger: &str) -> Option<Log> {
    let (site, _) = key.split_once("site")?.1.split_once('/')?;
    let topic = managed_ledger.replace("/persistent/", "/");
    Log::parse(site.parse().ok()?, &format!("persistent://{topic}"))
}
