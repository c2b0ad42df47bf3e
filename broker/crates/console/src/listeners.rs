//! Binds the HTTP listeners (`barnabas.http.listeners`).

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use std::sync::Arc;

use broker_config::listeners::HTTPS;
use broker_config::{Endpoint, HttpConfig};
use broker_server::broker::Broker;
use broker_server::run::StartError;
use tokio::net::TcpListener;

use crate::{Site, serve};

/// Opens the listeners for metrics and the page, and returns where they are. The default one may be taken by
/// another node on this machine: then this one has none.
pub async fn serve_http(broker: &Arc<Broker>) -> Result<Vec<String>, StartError> {
    let HttpConfig { listeners, is_asked_for, .. } = broker.config().http.clone();
    let site = Site::new(broker.clone());
    let mut addresses = Vec::new();
    for Endpoint { name, host, port } in listeners {
        let bound = if host.is_empty() {
            // Every address: of IPv6 and IPv4 or, where IPv6 is switched off, of IPv4.
            let any = [(Ipv6Addr::UNSPECIFIED, port).into(), (Ipv4Addr::UNSPECIFIED, port).into()];
            TcpListener::bind(&any[..] as &[SocketAddr]).await
        } else {
            TcpListener::bind((host.as_str(), port)).await
        };
        let scheme = name.to_lowercase();
        let address = format!("{scheme}://{host}:{port}");
        let bound = bound.and_then(|listener| Ok((listener.local_addr()?, listener)));
        match bound {
            Ok((bound_at, listener)) => {
                // Where it is reached by every address, this is the one that works here.
                let local = format!("localhost:{}", bound_at.port());
                let is_any = bound_at.ip().is_unspecified();
                let place = if is_any { local } else { bound_at.to_string() };
                addresses.push(format!("{scheme}://{place}"));
                let tls = (name == HTTPS).then(|| broker.tls().server(&name).cloned()).flatten();
                tokio::spawn(serve(listener, tls, site.clone()));
            }
            Err(error) if is_asked_for => return Err(StartError::Http { address, error }),
            Err(error) => tracing::info!(
                "The web console and metrics are disabled: cannot listen on {address} ({error}). \
                 Set barnabas.http.listeners=http://host:port to use another address"
            ),
        }
    }
    Ok(addresses)
}
