//! Binds the HTTP listeners (`barnabas.http.listeners` and `barnabas.http.metrics.listeners`).

use std::io;
use std::sync::Arc;

use axum::Router;
use broker_config::Endpoint;
use broker_config::listeners::HTTP;
use broker_data_plane::broker::Broker;
use broker_server::run::StartError;

use crate::{HttpState, console_router, metrics_router, sampler};

/// Starts the listeners, and returns the URLs of the web console. If the default port is in use, for example by another
/// node on this machine, the node runs without it.
pub(crate) async fn serve_http(broker: &Arc<Broker>) -> Result<Vec<String>, StartError> {
    let config = broker.config().http.clone();
    let state = HttpState::new(broker.clone());
    let mut urls = Vec::new();
    for endpoint in &config.listeners {
        let router = console_router(state.clone());
        match serve(broker, "barnabas.http.listeners", endpoint, router).await {
            Ok(url) => urls.push(url),
            Err(error) if config.is_explicit => return Err(error),
            Err(error) => tracing::info!(
                "The web console is disabled: {error}. Set barnabas.http.listeners=http://host:port \
                 to use another address"
            ),
        }
    }
    let metrics_listeners = config.metrics_listeners.unwrap_or_default();
    for endpoint in &metrics_listeners {
        let router = metrics_router(state.clone());
        let url = serve(broker, "barnabas.http.metrics.listeners", endpoint, router).await?;
        tracing::info!("Metrics: {url}/metrics");
    }
    if broker.config().roles.is_broker() && !(urls.is_empty() && metrics_listeners.is_empty()) {
        sampler::start(broker);
    }
    Ok(urls)
}

/// Serves `router` at `endpoint`, which the config `key` lists, and returns its URL.
async fn serve(
    broker: &Broker,
    key: &'static str,
    endpoint: &Endpoint,
    router: Router,
) -> Result<String, StartError> {
    let Endpoint { name, host, port } = endpoint;
    let scheme = if name == HTTP { "http" } else { "https" };
    let failed =
        |error| StartError::Http { key, address: format!("{scheme}://{host}:{port}"), error };
    let no_tls = || {
        failed(io::Error::other(format!(
            "listener.security.protocol.map disables TLS for {name}; give that Kafka listener another name"
        )))
    };
    let tls = (name != HTTP).then(|| broker.tls().server(name).cloned().ok_or_else(no_tls));
    let tls = tls.transpose()?;
    let (listener, authority) = broker_http::bind(host, *port).await.map_err(failed)?;
    tokio::spawn(broker_http::serve(listener, tls, router));
    Ok(format!("{scheme}://{authority}"))
}
