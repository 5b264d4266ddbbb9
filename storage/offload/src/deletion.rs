//! Deletes the objects of a copy, and what an interrupted upload left of them.

use crate::errors::{self, between};
use crate::stores::{Kind, Store};
use hulse_managed_ledger::offload::{LedgerObjects, OffloadError};
use object_store::ObjectStoreExt;
use object_store::aws::AmazonS3;
use object_store::client::{HttpClient, HttpRequest, HttpRequestBody};
use object_store::multipart::MultipartStore;
use object_store::path::Path;
use object_store::signer::{Method, SignedUrlOptions, Signer};
use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

pub(crate) async fn delete(store: Arc<Store>, objects: &LedgerObjects) -> Result<(), OffloadError> {
    let keys = [objects.data_key(), objects.index_key()];
    match &store.kind {
        _ if objects.copy.is_complete => {}
        Kind::S3(s3, client) => abort_uploads(s3, client, &keys[0]).await?,
        Kind::Directory(directory) => {
            for key in &keys {
                // The name under which `object_store` writes a file before it renames it.
                let staged = std::fs::remove_file(directory.join(format!("{key}#1")));
                if let Some(error) = staged.err().filter(|e| e.kind() != ErrorKind::NotFound) {
                    return Err(errors::unavailable(key, &error));
                }
            }
        }
        Kind::Other(_) => {}
    }
    for key in &keys {
        unless_missing(key, store.objects.delete(&Path::from(&**key)).await)?;
    }
    Ok(())
}

/// Aborts the multipart uploads of `key`. `object_store` cannot list them, but can sign the request.
async fn abort_uploads(s3: &AmazonS3, client: &HttpClient, key: &str) -> Result<(), OffloadError> {
    let query = SignedUrlOptions::new().with_query([("uploads", ""), ("prefix", key)]);
    let (bucket, validity) = (Path::default(), Duration::from_secs(900));
    let url = (s3.signed_url_opts(Method::GET, &bucket, validity, &query)).await;
    let url = url.map_err(|error| errors::convert(key, &error))?;
    let mut request = HttpRequest::new(HttpRequestBody::empty());
    *request.uri_mut() = (url.as_str().parse()).map_err(|e| errors::unavailable(key, &e))?;
    let response = (client.execute(request).await).map_err(|e| errors::unavailable(key, &e))?;
    let status = response.status();
    match status.as_u16() {
        200 => {}
        // The bucket does not exist.
        404 => return Ok(()),
        429 | 500 | 502.. => {
            let text = format!("the object store cannot list the uploads of {key} ({status})");
            return Err(OffloadError::Unavailable(text));
        }
        _ => {
            tracing::warn!(
                "cannot list the multipart uploads of {key} ({status}); without the permission \
                 s3:ListBucketMultipartUploads, only a lifecycle rule removes abandoned ones"
            );
            return Ok(());
        }
    }
    let body = (response.into_body().bytes().await).map_err(|e| errors::unavailable(key, &e))?;
    let (body, path) = (String::from_utf8_lossy(&body), Path::from(key));
    let ids = between(&body, "<UploadId>", "</UploadId>").map(str::to_owned);
    for id in ids.collect::<Vec<String>>() {
        unless_missing(key, s3.abort_multipart(&path, &id).await)?;
    }
    Ok(())
}

fn unless_missing(key: &str, result: object_store::Result<()>) -> Result<(), OffloadError> {
    match result {
        Ok(()) | Err(object_store::Error::NotFound { .. }) => Ok(()),
        Err(error) => Err(errors::convert(key, &error)),
    }
}
