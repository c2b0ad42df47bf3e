//! Keys for authentication, authorization, TLS and pluggable policies.

use super::reasons;
use super::row::{
    ConfigKey, Validator, boolean, class, double, int, list, long, password, short, string,
};

#[rustfmt::skip]
pub(super) const KEYS: &[ConfigKey] = &[
    class("alter.config.policy.class.name").rejected(
        "A class that validates every config change."),
    string("authorizer.class.name").default("").implemented(
        "Set this to org.apache.kafka.metadata.authorizer.StandardAuthorizer to enforce ACLs. If \
         it is empty, all operations are allowed."),
    class("client.quota.callback.class").rejected(
        "A class that decides which quota applies to a client."),
    class("create.topic.policy.class.name").rejected(
        "A class that validates every request to create a topic."),
    long("delegation.token.expiry.check.interval.ms").default("3600000").min(1).implemented(
        "How often expired delegation tokens are removed."),
    long("delegation.token.expiry.time.ms").default("86400000").min(1).implemented(
        "How long a delegation token is valid before it must be renewed."),
    long("delegation.token.max.lifetime.ms").default("604800000").min(1).implemented(
        "The maximum lifetime of a delegation token, including renewals."),
    password("delegation.token.secret.key").implemented(
        "The secret key that generates and verifies delegation tokens. It must be the same on all nodes."),
    class("principal.builder.class")
        .default("org.apache.kafka.common.security.authenticator.DefaultKafkaPrincipalBuilder")
        .equivalent(&["io.strimzi.kafka.oauth.server.OAuthKafkaPrincipalBuilder"])
        .per_broker().rejected(
        "The class that turns an authenticated connection into a principal."),
    class("sasl.client.callback.handler.class").not_applicable(reasons::JAVA_LOGIN,
        "The class that handles SASL callbacks of inter-broker connections."),
    list("sasl.enabled.mechanisms").default("GSSAPI").per_broker().implemented(
        "SASL mechanisms that clients may use."),
    password("sasl.jaas.config").per_broker().implemented(
        "The JAAS config of a SASL mechanism. For a listener it needs a prefix: \
         listener.name.LISTENER.MECHANISM.sasl.jaas.config."),
    string("sasl.kerberos.kinit.cmd").default("/usr/bin/kinit").per_broker()
        .not_applicable(reasons::KERBEROS_RENEWAL,
        "Path of the kinit command."),
    long("sasl.kerberos.min.time.before.relogin").default("60000").per_broker()
        .not_applicable(reasons::KERBEROS_RENEWAL,
        "The minimum time between two Kerberos logins."),
    list("sasl.kerberos.principal.to.local.rules").default("DEFAULT").per_broker().implemented(
        "Rules that map Kerberos principals to short names."),
    string("sasl.kerberos.service.name").per_broker().implemented(
        "The first component of the Kerberos principals of the other nodes, usually kafka."),
    double("sasl.kerberos.ticket.renew.jitter").default("0.05").per_broker()
        .not_applicable(reasons::KERBEROS_RENEWAL,
        "The jitter of the Kerberos renewal time."),
    double("sasl.kerberos.ticket.renew.window.factor").default("0.8").per_broker()
        .not_applicable(reasons::KERBEROS_RENEWAL,
        "The fraction of a ticket's lifetime after which it is renewed."),
    class("sasl.login.callback.handler.class").implemented(
        "The class that obtains OAUTHBEARER tokens. Only the handlers of Kafka and Strimzi are \
         accepted. Other mechanisms use the credentials in sasl.jaas.config."),
    class("sasl.login.class").not_applicable(reasons::JAVA_LOGIN,
        "The class that performs the SASL login."),
    int("sasl.login.connect.timeout.ms").implemented(
        "The connect timeout for an external identity provider."),
    int("sasl.login.read.timeout.ms").implemented(
        "The read timeout for an external identity provider."),
    short("sasl.login.refresh.buffer.seconds").default("300").per_broker()
        .implemented(
        "The minimum time between the refresh of a credential and its expiry."),
    short("sasl.login.refresh.min.period.seconds").default("60").per_broker()
        .implemented(
        "The minimum time before a credential is refreshed."),
    double("sasl.login.refresh.window.factor").default("0.8").per_broker()
        .implemented(
        "The fraction of a credential's lifetime after which it is refreshed."),
    double("sasl.login.refresh.window.jitter").default("0.05").per_broker()
        .implemented(
        "The jitter of the credential refresh time."),
    long("sasl.login.retry.backoff.max.ms").default("10000").implemented(
        "The maximum backoff between login attempts at an identity provider."),
    long("sasl.login.retry.backoff.ms").default("100").implemented(
        "The initial backoff between login attempts at an identity provider."),
    string("sasl.mechanism.controller.protocol").default("GSSAPI").implemented(
        "The SASL mechanism for connections to controllers."),
    string("sasl.mechanism.inter.broker.protocol").default("GSSAPI").per_broker().implemented(
        "The SASL mechanism for inter-broker connections."),
    boolean("sasl.oauthbearer.allow.unverified.audience").default("false").implemented(
        "Whether tokens are accepted without verifying their audience (aud)."),
    boolean("sasl.oauthbearer.allow.unverified.issuer").default("false").implemented(
        "Whether tokens are accepted without verifying their issuer (iss)."),
    string("sasl.oauthbearer.assertion.algorithm").default("RS256")
        .valid(Validator::OneOfIgnoreCase(&["ES256", "RS256"])).implemented(
        "Signature algorithm of the OAuth client assertion."),
    string("sasl.oauthbearer.assertion.claim.aud").implemented(
        "Audience claim of the OAuth client assertion."),
    int("sasl.oauthbearer.assertion.claim.exp.seconds").default("300").range(0, 86400)
        .implemented(
        "The lifetime of the OAuth client assertion."),
    string("sasl.oauthbearer.assertion.claim.iss").implemented(
        "Issuer claim of the OAuth client assertion."),
    boolean("sasl.oauthbearer.assertion.claim.jti.include").default("false")
        .implemented(
        "Whether the OAuth client assertion carries a unique id."),
    int("sasl.oauthbearer.assertion.claim.nbf.seconds").default("60").range(0, 3600)
        .implemented(
        "How long before its creation the OAuth client assertion is valid."),
    string("sasl.oauthbearer.assertion.claim.sub").implemented(
        "Subject claim of the OAuth client assertion."),
    string("sasl.oauthbearer.assertion.file").implemented(
        "A file with a pre-generated OAuth client assertion."),
    string("sasl.oauthbearer.assertion.private.key.file").implemented(
        "A file with the key that signs the OAuth client assertion."),
    password("sasl.oauthbearer.assertion.private.key.passphrase")
        .implemented(
        "The passphrase of the key that signs the OAuth client assertion."),
    string("sasl.oauthbearer.assertion.template.file").implemented(
        "A file with additional claims of the OAuth client assertion."),
    string("sasl.oauthbearer.client.credentials.client.id").implemented(
        "Client id of the OAuth client credentials grant."),
    password("sasl.oauthbearer.client.credentials.client.secret")
        .implemented(
        "Client secret of the OAuth client credentials grant."),
    int("sasl.oauthbearer.clock.skew.seconds").default("30").implemented(
        "The allowed clock skew when tokens are validated."),
    list("sasl.oauthbearer.expected.audience").default("").implemented(
        "The accepted audiences. A token must contain at least one of them."),
    string("sasl.oauthbearer.expected.issuer").implemented("The issuer a token must have."),
    long("sasl.oauthbearer.jwks.endpoint.refresh.ms").default("3600000").implemented(
        "How often the JWKS of the identity provider is refreshed."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.max.ms").default("10000").implemented(
        "The maximum backoff between attempts to fetch the JWKS."),
    long("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms").default("100").implemented(
        "The initial backoff between attempts to fetch the JWKS."),
    string("sasl.oauthbearer.jwks.endpoint.url").implemented(
        "The URL of the identity provider's JWKS."),
    class("sasl.oauthbearer.jwt.retriever.class")
        .default("org.apache.kafka.common.security.oauthbearer.DefaultJwtRetriever")
        .implemented(
        "The class that fetches tokens. Only Kafka's own retrievers are accepted."),
    class("sasl.oauthbearer.jwt.validator.class")
        .default("org.apache.kafka.common.security.oauthbearer.DefaultJwtValidator")
        .equivalent(&["org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator"])
        .rejected(
        "The class that validates tokens. Only Kafka's DefaultJwtValidator and \
         BrokerJwtValidator are built in."),
    string("sasl.oauthbearer.scope").implemented(
        "The scope requested with the OAuth client credentials grant."),
    string("sasl.oauthbearer.scope.claim.name").default("scope").implemented(
        "The claim that holds the scope."),
    string("sasl.oauthbearer.sub.claim.name").default("sub").implemented(
        "The claim that holds the subject."),
    string("sasl.oauthbearer.token.endpoint.url").implemented(
        "The URL of the identity provider's token endpoint."),
    class("sasl.server.callback.handler.class").implemented(
        "The class that handles SASL server callbacks. Only Kafka's own handlers and Strimzi's \
         OAuth validator are accepted."),
    int("sasl.server.max.receive.size").default("524288").implemented(
        "The maximum size of a SASL message before authentication."),
    string("security.inter.broker.protocol").default("PLAINTEXT")
        .one_of(&["PLAINTEXT", "SSL", "SASL_PLAINTEXT", "SASL_SSL"]).implemented(
        "The security protocol between brokers, if inter.broker.listener.name is not set."),
    string("security.providers").rejected(
        "Java security providers, which can replace the verification of certificates."),
    boolean("ssl.allow.dn.changes").default("false").implemented(
        "Whether a reloaded certificate may have a different distinguished name."),
    boolean("ssl.allow.san.changes").default("false").implemented(
        "Whether a reloaded certificate may omit subject alternative names of the old one."),
    list("ssl.cipher.suites").default("").per_broker().implemented("TLS cipher suites that may be used."),
    string("ssl.client.auth").default("none").one_of(&["required", "requested", "none"])
        .per_broker().implemented("Whether clients must present a certificate."),
    list("ssl.enabled.protocols").default("TLSv1.2,TLSv1.3").per_broker().implemented(
        "TLS versions that may be used."),
    string("ssl.endpoint.identification.algorithm").default("https").per_broker().implemented(
        "How a server's hostname is verified against its certificate. An empty value disables verification."),
    class("ssl.engine.factory.class").per_broker().rejected("The class that creates TLS engines."),
    password("ssl.key.password").per_broker().implemented("Password of the private key."),
    string("ssl.keymanager.algorithm").default("SunX509").per_broker()
        .equivalent(&["NewSunX509", "PKIX"]).rejected(
        "Java's key manager algorithm. SunX509, NewSunX509 and PKIX are accepted."),
    password("ssl.keystore.certificate.chain").per_broker().implemented(
        "The certificate chain, as PEM text."),
    password("ssl.keystore.key").per_broker().implemented("The private key, as PEM text."),
    string("ssl.keystore.location").per_broker().implemented("The keystore file, with the private key and the certificate."),
    password("ssl.keystore.password").per_broker().implemented("The password of the keystore file."),
    string("ssl.keystore.type").default("JKS").per_broker().implemented("Ignored: JKS, PKCS12 and PEM are detected from the file's contents."),
    string("ssl.principal.mapping.rules").default("DEFAULT").implemented(
        "Rules that map the distinguished name of a certificate to a username."),
    string("ssl.protocol").default("TLSv1.3").per_broker().not_applicable(reasons::JAVA_TLS_CONTEXT,
        "The protocol of Java's SSLContext."),
    string("ssl.provider").per_broker().equivalent(&["SunJSSE"]).rejected(
        "Java's TLS provider, which can restrict the algorithms, as in FIPS mode. SunJSSE is \
         accepted."),
    string("ssl.secure.random.implementation").per_broker().not_applicable(reasons::JAVA_RANDOM,
        "Java's random number generator."),
    string("ssl.trustmanager.algorithm").default("PKIX").per_broker()
        .equivalent(&["SunPKIX", "SunX509", "X509"]).rejected(
        "Java's trust manager algorithm, which decides which certificates are trusted. PKIX, \
         SunPKIX, SunX509 and X509 are accepted."),
    password("ssl.truststore.certificates").per_broker().implemented(
        "Trusted certificates, as PEM text."),
    string("ssl.truststore.location").per_broker().implemented("The truststore file, with the trusted certificates."),
    password("ssl.truststore.password").per_broker().implemented("The password of the truststore file."),
    string("ssl.truststore.type").default("JKS").per_broker().implemented("Ignored: JKS, PKCS12 and PEM are detected from the file's contents."),
];
