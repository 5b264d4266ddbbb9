//! Route declarations. A route can only be registered together with its permission and the broker
//! that it runs on.

use crate::Api;
use crate::authorization::Permission;
use crate::ownership::RunsOn;
use axum::extract::Request;
use axum::handler::Handler;
use axum::http::Method;
use axum::response::Response;
use std::pin::Pin;
use std::sync::Arc;

pub(super) type ResponseFuture = Pin<Box<dyn Future<Output = Response> + Send>>;

/// A declared route.
pub struct Route {
    pub method: Method,
    /// The path, with `{name}` parameters.
    pub path: String,
    pub permission: Permission,
    pub runs_on: RunsOn,
    /// A probe or a lookup, which must be answered when other requests have to wait.
    pub is_urgent: bool,
    /// Only `router` calls this, after its checks.
    pub(super) handler: Arc<dyn Fn(Request, Api) -> ResponseFuture + Send + Sync>,
}

/// All declared routes.
#[derive(Default)]
pub struct Routes(Vec<Route>);

/// Declares routes under a common prefix.
pub struct Scope<'a> {
    routes: &'a mut Routes,
    prefixes: Vec<String>,
    is_urgent: bool,
}

impl Routes {
    /// Starts declaring routes under `prefix`. `{domain}` stands for one route per topic domain.
    pub fn under(&mut self, prefix: &str) -> Scope<'_> {
        let domains = ["persistent", "non-persistent"];
        let mut prefixes = Vec::from(domains.map(|domain| prefix.replace("{domain}", domain)));
        prefixes.dedup();
        Scope {
            routes: self,
            prefixes,
            is_urgent: false,
        }
    }

    pub fn into_vec(self) -> Vec<Route> {
        self.0
    }
}

impl Scope<'_> {
    /// Makes the routes that follow [urgent](Route::is_urgent).
    pub fn urgent(&mut self) -> &mut Self {
        self.is_urgent = true;
        self
    }

    /// Declares a route. A GET route also answers HEAD.
    pub fn route<T: 'static>(
        &mut self,
        method: Method,
        path: &str,
        permission: Permission,
        runs_on: RunsOn,
        handler: impl Handler<T, Api>,
    ) -> &mut Self {
        let handler = Arc::new(move |request, api| -> ResponseFuture {
            Box::pin(handler.clone().call(request, api))
        });
        for prefix in &self.prefixes {
            self.routes.0.push(Route {
                method: method.clone(),
                path: format!("{prefix}{path}"),
                permission,
                runs_on,
                is_urgent: self.is_urgent,
                handler: handler.clone(),
            });
        }
        self
    }
}
