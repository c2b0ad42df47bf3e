//! Keeps a broker from serving clients while it is less protected than its cluster.
//!
//! A starting broker compares itself with the registrations, including its own previous one. A running broker is not
//! stopped for that, so a rolling restart can add security. Only the brokers that form a cluster register in any order, so a
//! node keeps comparing itself with those that join soon after its start.

use std::collections::BTreeSet;
use std::time::Duration;

use broker_config::{BrokerConfig, SecurityProtocol, WEAKER_SECURITY};
use broker_data_plane::broker::Broker;
use broker_security::advice::requires_authentication;
use controller::MetadataImage;
use controller::image::brokers::BrokerFeature;
use controller::image::restrictions::Restriction;
use node_common::principal::Principal;
use protocol_codec::BrokerId;
use tokio::time::timeout;

use super::StartError;

/// How long a node compares itself with the brokers that join after it.
const FORMATION_TIME: Duration = Duration::from_secs(300);

/// Returns each restriction that this node can have, and whether it has it. Without an authorizer, a dedicated controller
/// would let any user change the password of another.
fn possible(config: &BrokerConfig) -> Vec<(Restriction<'_>, bool)> {
    let authorizer = config.authorizer.as_ref();
    let names = || config.listeners.bound.iter().map(|endpoint| endpoint.name.as_str());
    let authenticates = |name| requires_authentication(config, name);
    let encrypts = |name| config.listeners.protocol(name).has_tls();
    if !config.roles.is_broker() {
        return vec![(Restriction::Authorizer, authorizer.is_some())];
    }
    let mut all = vec![
        (Restriction::Authorizer, authorizer.is_some()),
        (Restriction::DenyByDefault, authorizer.is_some_and(|it| !it.everyone_if_no_acl_found)),
        (
            Restriction::NoAnonymousSuperUser,
            authorizer.is_some_and(|it| !it.super_users.contains(&Principal::anonymous())),
        ),
    ];
    for name in names() {
        all.push((Restriction::Authentication(name), authenticates(name)));
        all.push((Restriction::Encryption(name), encrypts(name)));
        let claim = config.layers().get_for(name, "barnabas.oauth.groups.claim");
        all.push((Restriction::Groups(name), claim.is_some_and(|(_, it)| !it.value.is_empty())));
        if config.listeners.protocol(name) == SecurityProtocol::Ssl
            && let Ok(tls) = config.tls(name)
        {
            let has_rules = !["", "DEFAULT"].contains(&tls.principal_mapping_rules.trim());
            all.push((Restriction::Principals(name), has_rules || tls.uses_spiffe_id));
        }
    }
    all.push((Restriction::AuthenticationEverywhere, names().all(authenticates)));
    all.push((Restriction::EncryptionEverywhere, names().all(encrypts)));
    all
}

/// Returns the features with which a broker registers its restrictions.
pub(super) fn features(config: &BrokerConfig) -> impl Iterator<Item = BrokerFeature> {
    possible(config).into_iter().filter(|(_, has)| *has).map(|(it, _)| it.feature())
}

/// Returns the restrictions that the broker lacks without the consent of the operator.
fn lacking(config: &BrokerConfig) -> Vec<Restriction<'_>> {
    let is_lacking = |(_, has): &(Restriction<'_>, bool)| !has && !config.allows_weaker_security();
    possible(config).into_iter().filter(is_lacking).map(|(it, _)| it).collect()
}

/// Returns whether at least half of the brokers have a restriction. Fewer must not stop the others, because they may be a trial
/// or the beginning of a rolling restart.
fn is_common(restriction: Restriction<'_>, image: &MetadataImage) -> bool {
    let stricter = image.brokers.iter().filter(|broker| broker.enforces(restriction)).count();
    2 * stricter >= image.brokers.iter().count()
}

/// Fails if a registered broker has a restriction that this one lacks. Call it before the registration.
pub(super) fn check(
    config: &BrokerConfig,
    image: &MetadataImage,
) -> Result<Option<Formation>, StartError> {
    let previous = image.brokers.get(config.node_id);
    let is_unchanged = |restriction| {
        !config.roles.is_broker() || previous.is_some_and(|it| !it.enforces(restriction))
    };
    for restriction in lacking(config) {
        if is_unchanged(restriction) && !is_common(restriction, image) {
            continue;
        }
        let stricter = image.brokers.iter().filter(|broker| broker.enforces(restriction));
        match stricter.map(|broker| broker.id).min_by_key(|id| *id == config.node_id) {
            None => {}
            // No omission adds a super user, and an operator who is locked out of a single node needs one.
            Some(id)
                if id == config.node_id && restriction == Restriction::NoAnonymousSuperUser => {}
            Some(id) if id == config.node_id => return Err(weaker(restriction, "its last run")),
            Some(id) => return Err(weaker(restriction, &format!("broker {id}"))),
        }
    }
    Ok(Formation::begin(config, image))
}

/// Fails if the active controller is no broker, and has an authorizer that this one lacks. The response to the registration reveals that.
pub(super) fn check_controller(broker: &Broker) -> Result<(), StartError> {
    let controller = broker.controller();
    if controller.leader().is_some_and(|id| broker.image().brokers.get(id).is_none())
        && controller.leader_acl_exceptions().is_some()
        && lacking(&broker.config()).contains(&Restriction::Authorizer)
    {
        return Err(weaker(Restriction::Authorizer, "the active controller"));
    }
    Ok(())
}

/// The brokers that a node has compared itself with.
#[derive(Clone, Debug)]
pub(in crate::run) struct Formation(BTreeSet<BrokerId>);

impl Formation {
    /// Returns `None` if the broker needs no further comparison after [`check`] has accepted `image`.
    fn begin(config: &BrokerConfig, image: &MetadataImage) -> Option<Self> {
        let is_alone = config.listeners.to_controllers.is_none();
        let known = image.brokers.iter().map(|broker| broker.id).chain([config.node_id]);
        (!is_alone).then(|| Self(known.collect()))
    }

    /// Returns an error once a joining broker makes this one less protected than half of the cluster, or `None` when the
    /// formation has ended.
    pub(in crate::run) async fn watch(mut self, broker: &Broker) -> Option<StartError> {
        let watching = async {
            loop {
                let image = broker.image();
                if let Some(error) = self.compare(&broker.config(), &image) {
                    return Some(error);
                }
                let next = image.last_applied.index + 1;
                drop(image);
                broker.controller().wait_for_applied(next).await.ok()?;
            }
        };
        timeout(FORMATION_TIME, watching).await.ok()?
    }

    fn compare(&mut self, config: &BrokerConfig, image: &MetadataImage) -> Option<StartError> {
        image.brokers.iter().filter(|other| self.0.insert(other.id)).find_map(|joined| {
            let is_due = |it: &Restriction<'_>| joined.enforces(*it) && is_common(*it, image);
            let restriction = lacking(config).into_iter().find(is_due)?;
            Some(weaker(restriction, &format!("broker {}", joined.id)))
        })
    }
}

fn weaker(restriction: Restriction<'_>, other: &str) -> StartError {
    let (difference, fix) = match restriction {
        Restriction::Authorizer => (
            "it has no authorizer".to_owned(),
            "Set authorizer.class.name, and the super.users of the cluster",
        ),
        Restriction::DenyByDefault => (
            "it opens the resources without ACLs to everyone".to_owned(),
            "Remove allow.everyone.if.no.acl.found",
        ),
        Restriction::NoAnonymousSuperUser => (
            "anonymous clients are super users".to_owned(),
            "Remove User:ANONYMOUS from super.users",
        ),
        Restriction::AuthenticationEverywhere => (
            "one of its listeners accepts anonymous clients".to_owned(),
            "Use SASL or ssl.client.auth=required on every listener",
        ),
        Restriction::Authentication(name) => (
            format!("listener {name} accepts anonymous clients"),
            "Use SASL or ssl.client.auth=required on it",
        ),
        Restriction::EncryptionEverywhere => (
            "one of its listeners does not use TLS".to_owned(),
            "Use SSL or SASL_SSL on every listener",
        ),
        Restriction::Principals(name) => (
            format!("listener {name} gives certificates other names than the deny ACLs have"),
            "Set ssl.principal.mapping.rules or barnabas.ssl.principal.source",
        ),
        Restriction::Groups(name) => (
            format!("listener {name} ignores the deny ACLs of groups"),
            "Set barnabas.oauth.groups.claim",
        ),
        Restriction::Encryption(name) => {
            (format!("listener {name} does not use TLS"), "Correct listener.security.protocol.map")
        }
    };
    StartError::LessProtected(format!(
        "this node is less protected than {other}: {difference}. {fix}. To reduce the security on \
         purpose, set {WEAKER_SECURITY}=true until all brokers have restarted"
    ))
}
