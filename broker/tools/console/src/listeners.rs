//! Binds the HTTP listeners (`barnabas.http.listeners`).

use std::sync::Arc;

use broker_config::listeners::HTTPS;
use broker_config::{Endpoint, HttpConfig};
use broker_data_plane::broker::Broker;
use broker_server::run::StartError;

use crate::{HttpState, sampler, serve};

/// Starts the listeners for metrics and the web console, and returns their URLs. If the default port is in use, for
/// example by another node on this machine, the node runs without them.
pub(crate) async fn serve_http(broker: &Arc<Broker>) -> Result<Vec<String>, StartError> {
    let HttpConfig { listeners, is_explicit, .. } = broker.config().http.clone();
    let site = HttpState::new(broker.clone());
    let mut addresses = Vec::new();
    for Endpoint { name, host, port } in listeners {
        let scheme = name.to_lowercase();
        let address = format!("{scheme}://{host}:{port}");
        match broker_http::bind(&host, port).await {
            Ok((listener, authority)) => {
                addresses.push(format!("{scheme}://{authority}"));
                let tls = (name == HTTPS).then(|| broker.tls().server(&name).cloned()).flatten();
                tokio::spawn(serve(listener, tls, site.clone()));
            }
            Err(error) if is_explicit => return Err(StartError::Http { address, error }),
            Err(error) => tracing::info!(
                "The web console and metrics are disabled: cannot listen on {address} ({error}). \
                 Set barnabas.http.listeners=http://host:port to use another address"
            ),
        }
    }
    if !addresses.is_empty() && broker.config().roles.is_broker() {
        sampler::start(broker);
    }
    Ok(addresses)
}
