//! Replacements for [`routing::get`] and [`routing::post`] that give all handlers the same type, so that axum's service
//! code is compiled once instead of once per route.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::handler::Handler;
use axum::response::Response;
use axum::routing::{self, MethodFilter, MethodRouter};
use controller::BoxFuture;

use crate::HttpState;

type AnyHandler = Arc<dyn Fn(Request, HttpState) -> BoxFuture<Response> + Send + Sync>;

pub(super) fn get<T: 'static>(handler: impl Handler<T, HttpState>) -> MethodRouter<HttpState> {
    on(MethodFilter::GET, erase(handler))
}

pub(super) fn post<T: 'static>(handler: impl Handler<T, HttpState>) -> MethodRouter<HttpState> {
    on(MethodFilter::POST, erase(handler))
}

fn erase<T: 'static>(handler: impl Handler<T, HttpState>) -> AnyHandler {
    Arc::new(move |request: Request, state: HttpState| -> BoxFuture<Response> {
        Box::pin(handler.clone().call(request, state))
    })
}

fn on(method: MethodFilter, handler: AnyHandler) -> MethodRouter<HttpState> {
    routing::on(method, move |State(state): State<HttpState>, request: Request| {
        handler(request, state)
    })
}
