//! Authentication, authorisation, TLS and pluggable policies.

use super::reasons;
use super::row::{
    ConfigKey, Valid, boolean, class, double, int, list, long, password, short, string,
};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    class("alter.config.policy.class.name").protects(
        "A class that judges every change of a config."),
    string("authorizer.class.name").default("").acted(
        "Who decides who may do what: org.apache.kafka.metadata.authorizer.StandardAuthorizer, which goes \
         by ACLs. Empty: everyone may do everything."),
    class("client.quota.callback.class").protects(
        "A class that decides which quota applies to a client."),
    class("create.topic.policy.class.name").protects(
        "A class that judges every request to create a topic."),
    long("delegation.token.expiry.check.interval.ms").default("3600000").min(1).acted(
        "How often expired delegation tokens are removed."),
    long("delegation.token.expiry.time.ms").default("86400000").min(1).acted(
        "How long a delegation token is valid before it must be renewed."),
    long("delegation.token.max.lifetime.ms").default("604800000").min(1).acted(
        "Longest life of a delegation token, renewals included."),
    password("delegation.token.secret.key").acted(
        "The secret that delegation tokens are made with. It must be the same on all brokers."),
    class("principal.builder.class")
        .default("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder")
        .per_broker().protects(
        "The class that turns an authenticated connection into a principal."),
    class("sasl.client.callback.handler.class").not_applicable(reasons::JAVA_LOGIN,
        "The class that answers SASL callbacks of broker-to-broker connections."),
    list("sasl.enabled.mechanisms").default("GSSAPI").per_broker().acted(
        "SASL mechanisms that clients may use."),
    password("sasl.jaas.config").per_broker().acted(
        "Login settings of a SASL mechanism, in JAAS form. For listeners only with their prefix, as \
         listener.name.LISTENER.MECHANISM.sasl.jaas.config."),
    string("sasl.kerberos.kinit.cmd").default("/usr/bin/kinit").per_broker()
        .not_implemented(reasons::KERBEROS,
        "Path of the kinit command."),
    long("sasl.kerberos.min.time.before.relogin").default("60000").per_broker()
        .not_implemented(reasons::KERBEROS,
        "Shortest time between two Kerberos logins."),
    list("sasl.kerberos.principal.to.local.rules").default("DEFAULT").per_broker()
        .not_implemented(reasons::KERBEROS,
        "Rules from Kerberos principals to short names."),
    string("sasl.kerberos.service.name").per_broker().not_implemented(reasons::KERBEROS,
        "The Kerberos name of the broker."),
    double("sasl.kerberos.ticket.renew.jitter").default("0.05").per_broker()
        .not_implemented(reasons::KERBEROS,
        "Random part of the Kerberos renewal time."),
    double("sasl.kerberos.ticket.renew.window.factor").default("0.8").per_broker()
        .not_implemented(reasons::KERBEROS,
        "Share of a ticket's life after which it is renewed."),
    class("sasl.login.callback.handler.class").not_applicable(reasons::JAVA_LOGIN,
        "The class that answers SASL login callbacks."),
    class("sasl.login.class").not_applicable(reasons::JAVA_LOGIN,
        "The class that logs in."),
    int("sasl.login.connect.timeout.ms").not_implemented(reasons::OAUTH_CLIENT,
        "Connect timeout towards an external identity provider."),
    int("sasl.login.read.timeout.ms").not_implemented(reasons::OAUTH_CLIENT,
        "Read timeout towards an external identity provider."),
    short("sasl.login.refresh.buffer.seconds").default("300").per_broker()
        .not_implemented(reasons::OAUTH_CLIENT,
        "Time before expiry at which a login is refreshed at the latest."),
    short("sasl.login.refresh.min.period.seconds").default("60").per_broker()
        .not_implemented(reasons::OAUTH_CLIENT,
        "Shortest wait before a login is refreshed."),
    double("sasl.login.refresh.window.factor").default("0.8").per_broker()
        .not_implemented(reasons::OAUTH_CLIENT,
        "Share of a credential's life after which it is refreshed."),
    double("sasl.login.refresh.window.jitter").default("0.05").per_broker()
        .not_implemented(reasons::OAUTH_CLIENT,
        "Random part of the refresh time."),
    long("sasl.login.retry.backoff.max.ms").default("10000").not_implemented(reasons::OAUTH_CLIENT,
        "Longest wait between login attempts at an identity provider."),
    long("sasl.login.retry.backoff.ms").default("100").not_implemented(reasons::OAUTH_CLIENT,
        "First wait between login attempts at an identity provider."),
    string("sasl.mechanism.controller.protocol").default("GSSAPI").acted(
        "SASL mechanism towards controllers."),
    string("sasl.mechanism.inter.broker.protocol").default("GSSAPI").per_broker().acted(
        "SASL mechanism between brokers."),
    boolean("sasl.oauthbearer.allow.unverified.audience").default("false").acted(
        "Whether tokens are accepted without checking whom they are for."),
    boolean("sasl.oauthbearer.allow.unverified.issuer").default("false").acted(
        "Whether tokens are accepted without checking who issued them."),
    string("sasl.oauthbearer.assertion.algorithm").default("RS256")
        .valid(Valid::OneOfIgnoreCase(&["ES256", "RS256"])).not_implemented(reasons::OAUTH_CLIENT,
        "Signature algorithm of the OAuth client assertion."),
    string("sasl.oauthbearer.assertion.claim.aud").not_implemented(reasons::OAUTH_CLIENT,
        "Audience claim of the OAuth client assertion."),
    int("sasl.oauthbearer.assertion.claim.exp.seconds").default("300").range(0, 86400)
        .not_implemented(reasons::OAUTH_CLIENT,
        "Life of the OAuth client assertion."),
    string("sasl.oauthbearer.assertion.claim.iss").not_implemented(reasons::OAUTH_CLIENT,
        "Issuer claim of the OAuth client assertion."),
    boolean("sasl.oauthbearer.assertion.claim.jti.include").default("false")
        .not_implemented(reasons::OAUTH_CLIENT,
        "Whether the OAuth client assertion carries a unique id."),
    int("sasl.oauthbearer.assertion.claim.nbf.seconds").default("60").range(0, 3600)
        .not_implemented(reasons::OAUTH_CLIENT,
        "How long before its creation the OAuth client assertion is valid."),
    string("sasl.oauthbearer.assertion.claim.sub").not_implemented(reasons::OAUTH_CLIENT,
        "Subject claim of the OAuth client assertion."),
    string("sasl.oauthbearer.assertion.file").not_implemented(reasons::OAUTH_CLIENT,
        "A file with a ready OAuth client assertion."),
    string("sasl.oauthbearer.assertion.private.key.file").not_implemented(reasons::OAUTH_CLIENT,
        "A file with the key that signs the OAuth client assertion."),
    password("sasl.oauthbearer.assertion.private.key.passphrase")
        .not_implemented(reasons::OAUTH_CLIENT,
        "Passphrase of that key."),
    string("sasl.oauthbearer.assertion.template.file").not_implemented(reasons::OAUTH_CLIENT,
        "A file with further claims of the OAuth client assertion."),
    string("sasl.oauthbearer.client.credentials.client.id").not_implemented(reasons::OAUTH_CLIENT,
        "Client id of the OAuth client credentials grant."),
    password("sasl.oauthbearer.client.credentials.client.secret")
        .not_implemented(reasons::OAUTH_CLIENT,
        "Client secret of the OAuth client credentials grant."),
    int("sasl.oauthbearer.clock.skew.seconds").default("30").acted(
        "Clock difference that is allowed when tokens are checked."),
    list("sasl.oauthbearer.expected.audience").default("").acted(
        "Audiences of which a token must name one."),
    string("sasl.oauthbearer.expected.issuer").acted("The issuer a token must have."),
    long("sasl.oauthbearer.jwks.endpoint.refresh.ms").default("3600000").acted(
        "How often the keys of the identity provider are read again."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms").default("10000").acted(
        "Longest wait between attempts to read those keys."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms").default("100").acted(
        "First wait between attempts to read those keys."),
    string("sasl.oauthbearer.jwks.endpoint.url").acted(
        "Where the keys of the identity provider are."),
    class("sasl.oauthbearer.jwt.retriever.class")
        .default("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever")
        .not_implemented(reasons::OAUTH_CLIENT,
        "The class that fetches tokens."),
    class("sasl.oauthbearer.jwt.validator.class")
        .default("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator")
        .equivalent(&["org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator"])
        .protects(
        "The class that validates tokens. Only Kafka's DefaultJwtValidator and \
         BrokerJwtValidator are built in."),
    string("sasl.oauthbearer.scope").not_implemented(reasons::OAUTH_CLIENT,
        "Scope asked for with the OAuth client credentials grant."),
    string("sasl.oauthbearer.scope.claim.name").default("scope").acted(
        "The claim that holds the scope."),
    string("sasl.oauthbearer.sub.claim.name").default("sub").acted(
        "The claim that holds the subject."),
    string("sasl.oauthbearer.token.endpoint.url").not_implemented(reasons::OAUTH_CLIENT,
        "Where tokens are fetched."),
    class("sasl.server.callback.handler.class").acted(
        "The class that answers SASL server callbacks."),
    int("sasl.server.max.receive.size").default("524288").acted(
        "Largest SASL message that is read before authentication."),
    string("security.inter.broker.protocol").default("PLAINTEXT")
        .one_of(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]).acted(
        "Security protocol between brokers, if inter.broker.listener.name is not given."),
    string("security.providers").protects(
        "Java security providers, which can replace the verification of certificates."),
    boolean("ssl.allow.dn.changes").default("false").acted(
        "Whether a new certificate may carry another name."),
    boolean("ssl.allow.san.changes").default("false").acted(
        "Whether a new certificate may carry other alternative names."),
    list("ssl.cipher.suites").default("").per_broker().acted("TLS cipher suites that may be used."),
    string("ssl.client.auth").default("none").one_of(&["required", "requested", "none"])
        .per_broker().acted("Whether clients must show a certificate."),
    list("ssl.enabled.protocols").default("TLSv1.2,TLSv1.3").per_broker().acted(
        "TLS versions that may be used."),
    string("ssl.endpoint.identification.algorithm").default("https").per_broker().acted(
        "How the name of the other end is checked against its certificate."),
    class("ssl.engine.factory.class").per_broker().protects("The class that makes TLS engines."),
    password("ssl.key.password").per_broker().acted("Password of the private key."),
    string("ssl.keymanager.algorithm").default("SunX509").per_broker()
        .equivalent(&["NewSunX509", "PKIX"]).protects(
        "Java's key manager algorithm. SunX509, NewSunX509 and PKIX are accepted."),
    password("ssl.keystore.certificate.chain").per_broker().acted(
        "The certificate chain, as PEM text."),
    password("ssl.keystore.key").per_broker().acted("The private key, as PEM text."),
    string("ssl.keystore.location").per_broker().acted("File with the key and the certificate."),
    password("ssl.keystore.password").per_broker().acted("Password of that file."),
    string("ssl.keystore.type").default("JKS").per_broker().acted("Not asked: the file's bytes say whether it is JKS, PKCS12 or PEM."),
    string("ssl.principal.mapping.rules").default("DEFAULT").acted(
        "Rules from certificate names to short names."),
    string("ssl.protocol").default("TLSv1.3").per_broker().not_applicable(reasons::JAVA_TLS_CONTEXT,
        "The protocol of Java's SSLContext."),
    string("ssl.provider").per_broker().equivalent(&["SunJSSE"]).protects(
        "Java's TLS provider, which can restrict the algorithms, as in FIPS mode. SunJSSE is \
         accepted."),
    string("ssl.secure.random.implementation").per_broker().not_applicable(reasons::JAVA_RANDOM,
        "Java's random number generator."),
    string("ssl.trustmanager.algorithm").default("PKIX").per_broker()
        .equivalent(&["SunPKIX", "SunX509", "X509"]).protects(
        "Java's trust manager algorithm, which decides which certificates are trusted. PKIX, \
         SunPKIX, SunX509 and X509 are accepted."),
    password("ssl.truststore.certificates").per_broker().acted(
        "Trusted certificates, as PEM text."),
    string("ssl.truststore.location").per_broker().acted("File with the trusted certificates."),
    password("ssl.truststore.password").per_broker().acted("Password of that file."),
    string("ssl.truststore.type").default("JKS").per_broker().acted("Not asked: the file's bytes say whether it is JKS, PKCS12 or PEM."),
];
