//! The status page for load balancers. An operator takes the broker out of rotation by removing the
//! file that `statusFilePath` names.

use super::prelude::*;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/status.html").urgent()
        .route(GET, "", Public, AnyBroker, status);
}

async fn status(broker: BrokerFacade) -> ApiResult<&'static str> {
    let file = broker.settings().status_file.clone();
    match tokio::task::spawn_blocking(move || file.is_file()).await {
        Ok(true) => Ok("OK"),
        _ => Err(ApiError::new(404, "statusFilePath does not name a file")),
    }
}
