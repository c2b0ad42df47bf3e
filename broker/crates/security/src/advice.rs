//! Startup warnings about security misconfigurations that would otherwise show up late or never. Each includes the fix.

use broker_common::principal::Principal;
use broker_common::sasl_mechanism::SaslMechanism;
use broker_common::scram::ScramMechanism;
use broker_config::first_users::FirstUser;
use broker_config::tls::ClientAuth;
use broker_config::{BrokerConfig, Endpoint, Exceptions, SecurityProtocol};
use controller::image::security::ScramImage;

use super::tls::NodeTls;

/// A listener that nodes use to connect to each other, and this node's principal on it.
#[derive(Debug)]
struct Introduction<'a> {
    listener: &'a str,
    principal: Principal,
}

/// Returns the security warnings for a configuration, given the cluster's SCRAM users.
pub fn advice(config: &BrokerConfig, tls: &NodeTls, scram: &ScramImage) -> Vec<String> {
    let mut advice: Vec<String> =
        config.listeners.bound.iter().filter_map(|one| readable(config, one)).collect();
    advice.extend(config.controller.first_users.iter().filter_map(|user| unused(user, scram)));
    advice.extend(strange_hosts(config, tls));
    if let Some(exceptions) = &config.authorizer {
        let introductions = introductions(config, tls);
        advice.extend(introductions.iter().filter_map(|one| unknown_node(exceptions, one)));
        advice.extend(open_to_all(config, exceptions));
        advice.extend(nobodies(config, exceptions, &introductions, scram));
    }
    advice
}

/// Warns about SASL/PLAIN without TLS, which sends passwords in cleartext.
fn readable(config: &BrokerConfig, endpoint: &Endpoint) -> Option<String> {
    let is_plain = config.listeners.protocol(&endpoint.name) == SecurityProtocol::SaslPlaintext;
    let has_plain = mechanisms(config, &endpoint.name).any(|one| one == SaslMechanism::Plain);
    let is_local = matches!(endpoint.host.as_str(), "localhost" | "127.0.0.1" | "::1");
    (is_plain && has_plain && !is_local).then(|| {
        format!(
            "{endpoint}: PLAIN without TLS sends passwords in cleartext. Use SASL_SSL or a SCRAM mechanism"
        )
    })
}

/// Returns a warning for each certificate that does not cover the advertised host of its listener.
pub fn strange_hosts(config: &BrokerConfig, tls: &NodeTls) -> Vec<String> {
    let own = config.listeners.bound.iter().chain(&config.listeners.controller);
    let named = own.flat_map(|listener| {
        let name = &*listener.name;
        config.hosts_of(name).into_iter().map(move |host| (name, host))
    });
    let strange = named.filter_map(|(listener, host)| {
        let named = tls.server(listener)?.names_instead_of(host)?;
        Some(format!(
            "Listener {listener} advertises {host}, but its certificate is for {named}: create a \
             certificate that includes {host} (barnabas certificate), or set advertised.listeners \
             to a name in the certificate"
        ))
    });
    strange.collect()
}

/// Warns if this node is not a super user, the most common reason why a cluster with an authorizer fails to bootstrap.
fn unknown_node(exceptions: &Exceptions, one: &Introduction<'_>) -> Option<String> {
    let Introduction { listener, principal } = one;
    if exceptions.super_users.contains(principal) || exceptions.everyone_if_no_acl_found {
        return None;
    }
    let what =
        format!("super.users: this node authenticates as {principal} on listener {listener}");
    Some(if *principal == Principal::anonymous() {
        format!(
            "{what}, like any unauthenticated client, so other nodes reject its requests. Enable \
             authentication on that listener (SSL with ssl.client.auth=required, or SASL). Add \
             {principal} only on a fully isolated network"
        )
    } else {
        let mut all: Vec<String> = exceptions.super_users.iter().map(ToString::to_string).collect();
        all.push(principal.to_string());
        all.sort();
        format!(
            "{what}, so other nodes reject its requests unless an ACL allows ClusterAction. Set \
             on all nodes: super.users={}",
            all.join(";")
        )
    })
}

/// Returns this node's principal on the controller listener if it is not a super user. Until the ACLs are loaded, this
/// node then rejects peers with the same principal.
pub fn unknown_here(config: &BrokerConfig, tls: &NodeTls) -> Option<Principal> {
    let exceptions = config.authorizer.as_ref()?;
    let to_controllers = config.listeners.to_controllers.as_deref();
    let mut introductions = introductions(config, tls).into_iter();
    let own = introductions.find(|one| Some(one.listener) == to_controllers)?.principal;
    (!exceptions.super_users.contains(&own)).then_some(own)
}

/// Warns if `User:ANONYMOUS` is a super user and a listener does not require authentication.
fn open_to_all(config: &BrokerConfig, exceptions: &Exceptions) -> Option<String> {
    if !exceptions.super_users.contains(&Principal::anonymous()) {
        return None;
    }
    let open = config.listeners.bound.iter().filter(|one| !asks_for_name(config, &one.name));
    let open: Vec<String> = open.map(ToString::to_string).collect();
    (!open.is_empty()).then(|| {
        format!(
            "super.users contains User:ANONYMOUS, so any client that can reach {} has full \
             access, regardless of the ACLs",
            open.join(", ")
        )
    })
}

/// Warns about super users that have no credentials on any listener.
fn nobodies(
    config: &BrokerConfig,
    exceptions: &Exceptions,
    nodes: &[Introduction<'_>],
    scram: &ScramImage,
) -> Option<String> {
    let listeners = || config.listeners.bound.iter().map(|endpoint| &*endpoint.name);
    let by_certificate = |name| {
        let protocol = config.listeners.protocol(name);
        protocol == SecurityProtocol::Ssl && client_auth(config, name) != ClientAuth::None
    };
    // An external CA can issue a certificate for any name.
    if listeners().any(by_certificate) {
        return None;
    }
    let known = |user: &str| {
        listeners().any(|name| {
            let Some(sasl) = config.sasl.listener(name) else { return false };
            sasl.mechanisms.iter().any(|one| match one.mechanism {
                SaslMechanism::Plain => one.jaas.plain_password(user).is_some(),
                // An identity provider can issue a token for any name.
                _ => {
                    ScramMechanism::of(one.mechanism).is_none_or(|_| has_scram(config, scram, user))
                }
            })
        })
    };
    let is_nobody = |one: &&Principal| {
        **one != Principal::anonymous()
            && !nodes.iter().any(|node| node.principal == **one)
            && !known(&one.name)
    };
    let mut nobodies: Vec<&Principal> = exceptions.super_users.iter().filter(is_nobody).collect();
    nobodies.sort_by_cached_key(ToString::to_string);
    let first = &nobodies.first()?.name;
    let all: Vec<String> = nobodies.iter().map(ToString::to_string).collect();
    let mut enabled = listeners().flat_map(|name| mechanisms(config, name));
    let remedy = match enabled.find_map(ScramMechanism::of).map(ScramMechanism::name) {
        None => format!("Add user_{first}=\"PASSWORD\" to the sasl.jaas.config of a listener"),
        Some(_) if ScramMechanism::ALL.iter().any(|one| scram.is_removed(first, one.code())) => {
            format!(
                "{first} was deleted. If no other user can recreate it, add another user to \
                 super.users and barnabas.add.scram, and restart this node"
            )
        }
        Some(mechanism) => format!(
            "Set barnabas.add.scram={mechanism}=[name={first},password=PASSWORD] and restart this node"
        ),
    };
    Some(format!(
        "super.users: no client can authenticate as {}: no listener has such a user. {remedy}",
        all.join(", ")
    ))
}

/// Returns whether the SCRAM user exists or will be created from `barnabas.add.scram`.
fn has_scram(config: &BrokerConfig, scram: &ScramImage, user: &str) -> bool {
    let is_made = |first: &FirstUser| {
        first.name() == user && !scram.is_removed(user, first.mechanism().code())
    };
    scram.of_user(user).next().is_some() || config.controller.first_users.iter().any(is_made)
}

/// Warns about a bootstrap user whose password was changed or that was deleted.
fn unused(user: &FirstUser, scram: &ScramImage) -> Option<String> {
    let (name, mechanism) = (user.name(), user.mechanism().code());
    let why = match scram.get(name, mechanism) {
        Some(known) if !user.has_password_of(known) => "now has a different password",
        None if scram.is_removed(name, mechanism) => "was deleted",
        Some(_) | None => return None,
    };
    Some(format!(
        "barnabas.add.scram is ignored: {name} {why}, and the cluster metadata takes precedence. \
         Change the user with kafka-configs.sh --alter --entity-type users --entity-name {name} \
         --add-config '{}=[password=...]'. If no authorized user can authenticate, add another \
         user here and to super.users",
        user.mechanism().name()
    ))
}

fn mechanisms<'a>(
    config: &'a BrokerConfig,
    listener: &str,
) -> impl Iterator<Item = SaslMechanism> + use<'a> {
    let sasl = config.sasl.listener(listener);
    sasl.into_iter().flat_map(|sasl| sasl.mechanisms.iter().map(|one| one.mechanism))
}

fn asks_for_name(config: &BrokerConfig, listener: &str) -> bool {
    match config.listeners.protocol(listener) {
        SecurityProtocol::Plaintext => false,
        SecurityProtocol::Ssl => client_auth(config, listener) == ClientAuth::Required,
        SecurityProtocol::SaslPlaintext | SecurityProtocol::SaslSsl => true,
    }
}

fn client_auth(config: &BrokerConfig, listener: &str) -> ClientAuth {
    config.tls(listener).map_or(ClientAuth::None, |tls| tls.client_auth)
}

/// Returns the principals that other nodes see for this node, as far as they can be determined locally.
fn introductions<'a>(config: &'a BrokerConfig, tls: &NodeTls) -> Vec<Introduction<'a>> {
    if config.controller.quorum.is_empty() {
        return Vec::new();
    }
    let listeners = &config.listeners;
    // A controller-only node needs no permissions on brokers.
    let to_brokers = Some(&*listeners.inter_broker).filter(|_| !listeners.bound.is_empty());
    let to_brokers = to_brokers.map(|name| (name, &config.sasl.to_brokers));
    let to_controllers = listeners.to_controllers.as_deref();
    let to_controllers = to_controllers.map(|name| (name, &config.sasl.to_controllers));
    let nodes = to_brokers.into_iter().chain(to_controllers);
    let introduced = nodes.filter_map(|(listener, identity)| {
        let principal = match (identity, config.listeners.protocol(listener)) {
            (Some(identity), _) => Principal::user(&identity.user),
            (None, SecurityProtocol::Ssl) => by_certificate(config, tls, listener)?,
            (None, _) => Principal::anonymous(),
        };
        Some(Introduction { listener, principal })
    });
    introduced.collect()
}

/// Returns the principal of this node's certificate under the listener's mapping rules, or `None` without such a
/// listener.
fn by_certificate(config: &BrokerConfig, tls: &NodeTls, listener: &str) -> Option<Principal> {
    if client_auth(config, listener) == ClientAuth::None {
        return Some(Principal::anonymous());
    }
    tls.server(listener)?.own_principal().ok()
}

#[cfg(test)]
mod tests;
