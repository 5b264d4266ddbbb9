//! The configuration keys that can change while brokers run.

use super::prelude::*;
use hulse_broker::BrokerSettings;
use hulse_broker::dynamic_configuration::{READ_AT_START, set};
use hulse_resources::dynamic_configuration;
use hulse_session::Principal;

#[rustfmt::skip]
pub fn declare(routes: &mut Routes) {
    routes.under("/admin/v2/brokers/configuration")
        .route(GET, "", Superuser, AnyBroker, keys)
        .route(GET, "/runtime", Superuser, AnyBroker, runtime)
        .route(GET, "/values", Superuser, AnyBroker, values)
        .route(POST, "/{configName}/{configValue}", Superuser, AnyBroker, update)
        .route(DELETE, "/{configName}", Superuser, AnyBroker, delete);
}

async fn keys(broker: BrokerFacade) -> Json<Vec<&'static str>> {
    Json(broker.settings().dynamic.keys.lines().collect())
}

/// The effective configuration, with secrets hidden.
async fn runtime(broker: BrokerFacade) -> ApiResult<Json<Properties>> {
    let settings = broker.runtime_settings().await?;
    Ok(Json(settings.configuration.into_iter().collect()))
}

/// Leaves out what other programs stored and this broker ignores, which may be secrets.
async fn values(broker: BrokerFacade) -> ApiResult<Json<Properties>> {
    let stored: Properties =
        decode_stored(broker.read_metadata(dynamic_configuration::get).await?)?;
    let mut settings = broker.settings().clone();
    let show = |(key, value): (String, String)| {
        let accepted = set(&mut settings, &key, &value).ok()?;
        Some((key, accepted.shown))
    };
    Ok(Json(stored.into_iter().filter_map(show).collect()))
}

async fn update(broker: BrokerFacade, caller: Caller, target: Target) -> ApiResult<Warned<Empty>> {
    let (key, value) = (
        target.parameter("configName"),
        target.parameter("configValue"),
    );
    let mut settings = broker.settings().clone();
    let accepted = set(&mut settings, key, value).map_err(|reason| ApiError::new(412, reason))?;
    if key == "superUserRoles" {
        check_superusers(&settings, caller.principal())?;
    }
    let warning = match accepted.has_effect {
        false => Some(format!("stored, but {key} has no effect in Hulse")),
        true => (READ_AT_START.contains(&key))
            .then(|| format!("stored; each broker reads {key} when it starts")),
    };
    broker
        .change_metadata(|view| dynamic_configuration::set(view, key, Some(value)))
        .await?;
    Ok(Warned(Empty::Ok, warning))
}

/// The stored roles override the file's for good. A typing error must therefore not lock everyone
/// out, and nobody may leave a role behind for the day that authorization is enabled.
fn check_superusers(settings: &BrokerSettings, caller: &Principal) -> ApiResult<()> {
    let roles = &settings.authorization.superuser_roles;
    let reason = match caller {
        _ if !settings.authorization.is_enabled => {
            "can change only while authorizationEnabled is true"
        }
        Principal::Role(role) if roles.contains(role) => return Ok(()),
        Principal::Proxied { proxy, original }
            if roles.contains(proxy) && roles.contains(original) =>
        {
            return Ok(());
        }
        _ => "must include the caller's role; another superuser can remove it",
    };
    Err(ApiError::new(412, format!("superUserRoles {reason}")))
}

async fn delete(broker: BrokerFacade, target: Target) -> ApiResult<Empty> {
    let key = target.parameter("configName").to_owned();
    if !broker.settings().dynamic.contains(&key) {
        return Err(ApiError::new(412, "Can't delete non-dynamic configuration"));
    }
    broker
        .change_metadata(|view| dynamic_configuration::set(view, &key, None))
        .await?;
    Ok(Empty::Ok)
}
