//! Tests of the SASL state machine, with a two-step mechanism that accepts any name.

use node_common::principal::{Groups, Principal};

use super::*;

#[derive(Debug, Default)]
struct Trusting {
    name: Option<String>,
    expires_at_ms: Option<i64>,
}

impl Mechanism for Trusting {
    fn step(&mut self, message: &[u8], _now_ms: i64) -> Result<SaslStep, AuthFailure> {
        let message = String::from_utf8_lossy(message).into_owned();
        let Some(name) = &self.name else {
            self.name = Some(message);
            return Ok(SaslStep::Challenge(b"really?".to_vec()));
        };
        if message != "yes" {
            return Err(AuthFailure::private("the client did not confirm"));
        }
        let login = Login {
            principal: Principal::user(name),
            groups: Groups::default(),
            expires_at_ms: self.expires_at_ms,
            credential: Credential::Scram { user: name.as_str().into(), mechanism: 1 },
        };
        Ok(SaslStep::Done { response: Vec::new(), login })
    }

    fn claimed_user(&self) -> Option<&str> {
        self.name.as_deref()
    }
}

/// One connection, with its clock and session limits.
struct Client {
    exchange: SaslExchange,
    now: Now,
    max_reauth: Option<Duration>,
    expires_at_ms: Option<i64>,
}

const ONE_MINUTE: Duration = Duration::from_secs(60);

impl Client {
    fn new(max_reauth: Option<Duration>) -> Self {
        let now = Now { instant: Instant::now(), wall_ms: 1_000_000 };
        Self { exchange: SaslExchange::default(), now, max_reauth, expires_at_ms: None }
    }

    fn wait(&mut self, time: Duration) {
        self.now.instant += time;
        self.now.wall_ms += i64::try_from(time.as_millis()).unwrap();
    }

    fn admit(&mut self, api: ApiKey) -> Result<FrameKind, SaslViolation> {
        self.exchange.admit(Some(api.code()), self.now.instant, |_, as_of| Ok(as_of))
    }

    fn handshake(&mut self, mechanism: SaslMechanism, framing: Framing) -> bool {
        self.admit(ApiKey::SaslHandshake).unwrap();
        let server = Trusting { name: None, expires_at_ms: self.expires_at_ms };
        let can_start = self.exchange.can_start(self.now.instant);
        if can_start {
            self.exchange.start((mechanism, Box::new(server)), framing, 0, self.now.instant);
        }
        can_start
    }

    fn step(&mut self, message: &str) -> Result<SaslProgress, AuthFailure> {
        assert_eq!(self.admit(ApiKey::SaslAuthenticate), Ok(FrameKind::Request));
        self.exchange.step(message.as_bytes(), self.now, self.max_reauth).unwrap()
    }

    fn authenticate(&mut self, name: &str) -> Result<Authenticated, AuthFailure> {
        assert!(self.handshake(SaslMechanism::Plain, Framing::Requests));
        assert_eq!(
            self.step(name).unwrap(),
            SaslProgress { response: b"really?".to_vec(), authenticated: None }
        );
        self.step("yes").map(|progress| progress.authenticated.unwrap())
    }
}

#[test]
fn admits_only_sasl_requests_before_authentication() {
    let mut client = Client::new(None);
    assert_eq!(client.admit(ApiKey::ApiVersions), Ok(FrameKind::Request));
    client.exchange.on_api_versions();
    let error = Client::new(None).admit(ApiKey::Metadata).unwrap_err();
    assert_eq!(error, SaslViolation::Request("Metadata".to_owned()));
    assert!(client.admit(ApiKey::ApiVersions).is_err());
    assert!(client.admit(ApiKey::SaslAuthenticate).is_err());
    assert!(client.exchange.admit(Some(0x6082), client.now.instant, |_, as_of| Ok(as_of)).is_err());
    assert!(client.handshake(SaslMechanism::Plain, Framing::Requests));
    for api in [ApiKey::Produce, ApiKey::ApiVersions] {
        assert!(client.admit(api).is_err(), "{api}");
    }
    assert!(!client.handshake(SaslMechanism::Plain, Framing::Requests));
    assert!(client.step("k").is_ok());
    assert!(client.admit(ApiKey::Produce).is_err());
    assert!(client.step("yes").unwrap().authenticated.is_some());
    for api in [ApiKey::Produce, ApiKey::ApiVersions, ApiKey::SaslHandshake] {
        assert_eq!(client.admit(api), Ok(FrameKind::Request), "{api}");
    }
    // A session without an expiry cannot re-authenticate.
    assert!(!client.handshake(SaslMechanism::Plain, Framing::Requests));
    assert_eq!(client.exchange.step(b"k", client.now, None), None);
}

#[test]
fn failed_exchange_rejects_all_frames() {
    let mut client = Client::new(None);
    assert!(client.handshake(SaslMechanism::Plain, Framing::Requests));
    client.step("k").unwrap();
    let rejection = client.step("no").unwrap_err();
    assert_eq!((&*rejection.user, rejection.client_message), ("k", None));
    for api in [ApiKey::SaslAuthenticate, ApiKey::SaslHandshake, ApiKey::ApiVersions] {
        assert!(client.admit(api).is_err(), "{api}");
    }
    assert!(!client.exchange.can_start(client.now.instant));
}

#[test]
fn uses_raw_framing_after_handshake_v0() {
    let mut client = Client::new(None);
    assert!(client.handshake(SaslMechanism::Plain, Framing::Bare));
    for message in ["k", "yes"] {
        assert_eq!(client.admit(ApiKey::Produce), Ok(FrameKind::Bare));
        client.exchange.step(message.as_bytes(), client.now, None).unwrap().unwrap();
    }
    assert_eq!(client.admit(ApiKey::Produce), Ok(FrameKind::Request));
}

#[test]
fn limits_frames_before_authentication() {
    let mut client = Client::new(None);
    let admitted = (0..1000).take_while(|_| client.admit(ApiKey::ApiVersions).is_ok()).count();
    assert_eq!(admitted, usize::from(FRAMES_MAX));
}

#[test]
fn session_expires_without_reauthentication() {
    let mut client = Client::new(Some(ONE_MINUTE));
    assert_eq!(client.authenticate("k").unwrap().lifetime, Some(ONE_MINUTE));
    client.wait(ONE_MINUTE);
    assert!(client.admit(ApiKey::Produce).is_ok());
    assert!(client.authenticate("k").is_ok());
    // It is too soon to re-authenticate again.
    assert!(!client.handshake(SaslMechanism::Plain, Framing::Requests));
    client.wait(ONE_MINUTE + Duration::from_millis(1));
    assert_eq!(client.admit(ApiKey::Produce), Err(SaslViolation::Expired));
    // Late re-authentication is allowed, because only other requests close an expired session.
    assert!(client.authenticate("k").is_ok());
}

#[test]
fn reauthentication_keeps_principal_and_mechanism() {
    let mut client = Client::new(Some(ONE_MINUTE));
    client.authenticate("k").unwrap();
    client.wait(Duration::from_secs(2));
    let rejection = client.authenticate("frieda").unwrap_err();
    let expected = "Cannot change principals during re-authentication from User.k: User.frieda";
    assert_eq!(rejection.client_message.as_deref(), Some(expected));
    assert!(client.admit(ApiKey::Produce).is_err());
    assert!(!client.exchange.is_authenticated());

    let mut client = Client::new(Some(ONE_MINUTE));
    client.authenticate("k").unwrap();
    client.wait(Duration::from_secs(2));
    assert!(client.handshake(SaslMechanism::ScramSha256, Framing::Requests));
    assert!(client.exchange.is_authenticated());
    let interrupted = Err(SaslViolation::Interrupted("Produce".to_owned()));
    assert_eq!(client.admit(ApiKey::Produce), interrupted);
    assert!(client.step("k").unwrap_err().client_message.unwrap().contains("'SCRAM-SHA-256'"));
}

#[test]
fn session_ends_at_the_earlier_expiry() {
    for (left_ms, max_reauth, lifetime) in [
        (Some(5000), Some(ONE_MINUTE), Some(Duration::from_secs(5))),
        (Some(90_000), Some(ONE_MINUTE), Some(ONE_MINUTE)),
        (Some(5000), None, Some(Duration::from_secs(5))),
        (Some(-5000), None, Some(Duration::ZERO)),
        (None, None, None),
    ] {
        let mut client = Client::new(max_reauth);
        client.expires_at_ms = left_ms.map(|left| client.now.wall_ms + left);
        assert_eq!(client.authenticate("k").unwrap().lifetime, lifetime);
    }
}

#[test]
fn revoked_credential_fails_next_request() {
    let mut client = Client::new(None);
    client.authenticate("k").unwrap();
    let revoked = |credential: &Credential, _| {
        assert_eq!(*credential, Credential::Scram { user: "k".into(), mechanism: 1 });
        Err(Revoked)
    };
    let admitted = client.exchange.admit(Some(0), client.now.instant, revoked);
    assert_eq!(admitted, Err(SaslViolation::Revoked));
}
