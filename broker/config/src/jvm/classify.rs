//! Decides for each JVM option whether it is honoured, is ignored or prevents startup.
//!
//! An unknown property in a namespace for security prevents startup, so that no restriction is lost silently.

use super::{SystemProperties, is_listed};
use crate::error::ConfigError;
use crate::settings::Origin;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Treatment {
    Honoured,
    /// It only tunes Java, relaxes a check, or requires what Barnabas always does.
    Harmless,
    /// It is ignored, with this explanation.
    Warning(&'static str),
    /// It prevents startup, with this explanation.
    Rejected(&'static str),
}

/// Patterns for `name` or `name=value`, with the value in lower case. The first match applies.
#[rustfmt::skip]
const PROPERTIES: &[(&str, Treatment)] = &[
    ("java.security.auth.login.config java.security.krb5.conf java.security.properties java.net.preferIPv4Stack \
      javax.net.ssl.trustStore javax.net.ssl.trustStorePassword com.sun.net.ssl.checkRevocation \
      jdk.tls.namedGroups jdk.tls.server.cipherSuites jdk.tls.client.cipherSuites \
      http.proxyHost http.proxyPort https.proxyHost https.proxyPort http.nonProxyHosts oauth.* \
      org.apache.kafka.sasl.oauthbearer.allowed.urls org.apache.kafka.sasl.oauthbearer.allowed.files \
      org.apache.kafka.allowed.login.modules org.apache.kafka.disallowed.login.modules",
     Treatment::Honoured),
    ("*.debug java.security.egd java.security.manager=allow java.security.manager=disallow java.security.policy \
      java.security.disableSystemPropertiesFile javax.security.auth.useSubjectCredsOnly sun.security.jgss.native \
      javax.net.ssl.trustStoreType javax.net.ssl.keyStoreType javax.net.ssl.keyStorePassword \
      javax.net.ssl.sessionCacheSize jdk.tls.ephemeralDHKeySize jdk.tls.rejectClientInitiatedRenegotiation \
      jdk.tls.acknowledgeCloseNotify jdk.tls.maxHandshakeMessageSize jdk.tls.server.protocols \
      jdk.tls.client.protocols=*tlsv1.2* https.protocols=*tlsv1.2* sun.security.ssl.allow* \
      com.sun.security.enableCRLDP com.sun.security.crl.* com.sun.security.ocsp.* com.redhat.fips=false \
      socksProxyHost= java.security.krb5.realm= java.security.krb5.kdc= org.bouncycastle.fips.*=false \
      java.security.auth.policy jdk.tls.useExtendedMasterSecret jdk.tls.allow*=true \
      jdk.tls.allowUnsafeServerCertChange jdk.tls.maxCertificateChainLength jdk.tls.server.newSessionTicket* \
      jdk.security.allowNonCaAnchor=false jdk.tls.trustNameService=false com.sun.security.enableAIAcaIssuers=false \
      javax.net.ssl.*StoreProvider=sun javax.net.ssl.*StoreProvider=sunjsse javax.net.ssl.*StoreProvider=bc",
     Treatment::Harmless),
    ("jdk.tls.disabledAlgorithms jdk.certpath.disabledAlgorithms ocsp.*",
     Treatment::Warning("as in Java, it is read only from the file in -Djava.security.properties")),
    ("java.security.edg java.security.networkaddress.* javax.net.ssl.truststore* javax.net.ssl.keystore* \
      javax.net.ssl.keyPassword javax.net.ssl.key*Alias sun.net.spi.nameservice.*",
     Treatment::Warning("Java 17 has no property of this name either")),
    ("jdk.security.allowNonCaAnchor jdk.tls.trustNameService com.sun.security.enableAIAcaIssuers",
     Treatment::Warning("certificates that are valid only with this option are rejected")),
    ("javax.net.ssl.keyStore",
     Treatment::Warning("listeners use ssl.keystore.location, and HTTPS requests present no certificate")),
    ("http*.proxyUser http*.proxyPassword java.net.useSystemProxies=true",
     Treatment::Warning("set HTTPS_PROXY=http://USER:PASSWORD@HOST:PORT instead of the proxy options")),
    ("java.net.preferIPv6Addresses=true",
     Treatment::Warning("outgoing connections follow the system's resolver; only listeners apply this option")),
    ("sun.security.krb5.* sun.security.jgss.* sun.security.spnego.*",
     Treatment::Warning("the system's Kerberos library reads its settings from krb5.conf")),
    ("jsse.enable* jdk.tls.*.enableSessionTicketExtension jdk.tls.*.enableStatusRequestExtension",
     Treatment::Warning("the TLS extensions are not configurable")),
    ("java.security.krb5.*",
     Treatment::Rejected("set the realm and its KDC in a file, and name it in -Djava.security.krb5.conf")),
    ("socksProxyHost",
     Treatment::Rejected("SOCKS proxies are not supported; use -Dhttps.proxyHost")),
    ("jdk.net.hosts.file",
     Treatment::Rejected("names are resolved by the system; move the entries to /etc/hosts")),
    ("java.security.* javax.security.* javax.net.ssl.* jdk.tls.* jdk.certpath.* jdk.security.* jsse.* \
      sun.security.* com.sun.security.* com.sun.net.ssl.* https.protocols https.cipherSuites com.redhat.fips \
      org.bouncycastle.fips.* org.apache.kafka.*allowed*",
     Treatment::Rejected("this security option is not supported; remove it to start the broker without it")),
];

/// The options that name a file with more options.
const OPTION_FILES: &str = "@* -XX:VMOptionsFile=*";

fn treatment(name: &str, value: &str) -> Treatment {
    let definition = format!("{name}={}", value.to_ascii_lowercase());
    let applies = |pattern: &str| {
        is_listed(pattern, if pattern.contains('=') { definition.as_str() } else { name })
    };
    let row = PROPERTIES.iter().find(|(patterns, _)| patterns.split_whitespace().any(applies));
    row.map_or(Treatment::Harmless, |(_, treatment)| *treatment)
}

impl SystemProperties {
    /// Returns whether `variable` defines a property that Barnabas honours.
    pub(crate) fn uses_variable(&self, variable: &str) -> bool {
        self.properties.iter().any(|(name, setting)| {
            matches!(&setting.origin, Origin::Env(origin) if origin == variable)
                && treatment(name, &setting.value) == Treatment::Honoured
        })
    }

    pub(super) fn validate(&self, warnings: &mut Vec<String>) -> Result<(), ConfigError> {
        for (name, setting) in &self.properties {
            match treatment(name, &setting.value) {
                Treatment::Honoured | Treatment::Harmless => {}
                Treatment::Warning(reason) => {
                    warnings.push(format!("{}: -D{name} is ignored: {reason}", setting.origin))
                }
                Treatment::Rejected(reason) => return Err(self.rejected(name, reason)),
            }
        }
        for option in &self.other_options {
            if is_listed(OPTION_FILES, &option.value) {
                let message = format!(
                    "{}: files with JVM options are not read; put the options into the variable",
                    option.value
                );
                return Err(ConfigError::Rejected { at: Some(option).into(), message });
            }
            if option.value.starts_with("-javaagent:") {
                warnings.push(format!(
                    "{}: -javaagent is ignored; barnabas.http.listeners serves Prometheus metrics",
                    option.origin
                ));
            }
        }
        self.validate_proxies()
    }
}
