//! `GET /hulse/connect` turns its connection into one of the binary protocol, so that commands reach a
//! broker of which only the web port is published. This is a Hulse extension.

use super::prelude::*;
use crate::http::upgrade::PulsarUpgrade;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/hulse/connect")
        .route(GET, "", Authenticated, AnyBroker, connect);
}

async fn connect(broker: BrokerFacade, upgrade: PulsarUpgrade) -> Response {
    upgrade.accept(broker)
}
