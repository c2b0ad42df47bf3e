//! The restrictions that a broker enforces on clients.
//!
//! A broker registers each one as a feature that it supports. Unlike a new field, a new feature name is readable by every
//! release, so it protects a cluster without a higher `barnabas.version`. A broker of release 0.1.0 registers none.

use std::sync::Arc;

use super::brokers::{BrokerFeature, BrokerRegistration};

/// A rule that keeps some clients from the records of a broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restriction<'a> {
    Authorizer,
    /// A resource without ACLs is closed.
    DenyByDefault,
    /// `User:ANONYMOUS` is not a super user.
    NoAnonymousSuperUser,
    /// Every listener authenticates its clients.
    AuthenticationEverywhere,
    /// Every listener uses TLS.
    EncryptionEverywhere,
    /// The listener with this name authenticates its clients.
    Authentication(&'a str),
    /// The listener with this name uses TLS.
    Encryption(&'a str),
    /// The listener with this name applies the ACLs of a token's groups.
    Groups(&'a str),
    /// The listener with this name maps certificates to the principals that the ACLs name.
    Principals(&'a str),
}

impl Restriction<'_> {
    fn name(self) -> Arc<str> {
        let (name, listener) = match self {
            Self::Authorizer => ("authorizer", ""),
            Self::DenyByDefault => ("deny.by.default", ""),
            Self::NoAnonymousSuperUser => ("no.anonymous.super.user", ""),
            Self::AuthenticationEverywhere => ("authentication", ""),
            Self::EncryptionEverywhere => ("encryption", ""),
            Self::Principals(listener) => ("principals.", listener),
            Self::Authentication(listener) => ("authentication.", listener),
            Self::Encryption(listener) => ("encryption.", listener),
            Self::Groups(listener) => ("groups.", listener),
        };
        format!("barnabas.security.{name}{listener}").into()
    }

    /// Returns the entry for the registration of a broker.
    pub fn feature(self) -> BrokerFeature {
        BrokerFeature { name: self.name(), min_supported: 0, max_supported: 1 }
    }
}

impl BrokerRegistration {
    /// Returns whether the broker had `restriction` when it registered.
    pub fn enforces(&self, restriction: Restriction<'_>) -> bool {
        let name = restriction.name();
        self.features.iter().any(|feature| feature.name == name)
    }
}
