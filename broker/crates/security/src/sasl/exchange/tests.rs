//! Tests of the SASL state machine, with a two-step mechanism that accepts any name.

use broker_common::principal::Principal;

use super::*;

#[derive(Debug, Default)]
struct Trusting {
    name: Option<String>,
    expires_at_ms: Option<i64>,
}

impl Mechanism for Trusting {
    fn step(&mut self, message: &[u8], _now_ms: i64) -> Result<Step, Refusal> {
        let message = String::from_utf8_lossy(message).into_owned();
        let Some(name) = &self.name else {
            self.name = Some(message);
            return Ok(Step::Challenge(b"really?".to_vec()));
        };
        if message != "yes" {
            return Err(Refusal::silent("the client did not confirm"));
        }
        let login = Login {
            principal: Principal::user(name),
            expires_at_ms: self.expires_at_ms,
            credential: Credential::Scram { user: name.as_str().into(), mechanism: 1 },
        };
        Ok(Step::Done { answer: Vec::new(), login })
    }

    fn claims(&self) -> Option<&str> {
        self.name.as_deref()
    }
}

/// One connection, with its clock and session limits.
struct Client {
    exchange: Exchange,
    now: Now,
    max_reauth: Option<Duration>,
    expires_at_ms: Option<i64>,
}

const ONE_MINUTE: Duration = Duration::from_secs(60);

impl Client {
    fn new(max_reauth: Option<Duration>) -> Self {
        let now = Now { instant: Instant::now(), wall_ms: 1_000_000 };
        Self { exchange: Exchange::default(), now, max_reauth, expires_at_ms: None }
    }

    fn wait(&mut self, time: Duration) {
        self.now.instant += time;
        self.now.wall_ms += i64::try_from(time.as_millis()).unwrap();
    }

    fn admit(&mut self, api: ApiKey) -> Result<Frame, Unexpected> {
        self.exchange.admit(Some(api.code()), self.now.instant, |_, as_of| Ok(as_of))
    }

    fn handshake(&mut self, mechanism: SaslMechanism, framing: Framing) -> bool {
        self.admit(ApiKey::SaslHandshake).unwrap();
        let server = Trusting { name: None, expires_at_ms: self.expires_at_ms };
        let may_begin = self.exchange.may_begin(self.now.instant);
        if may_begin {
            self.exchange.begin((mechanism, Box::new(server)), framing, 0, self.now.instant);
        }
        may_begin
    }

    fn step(&mut self, message: &str) -> Result<Progress, Refusal> {
        assert_eq!(self.admit(ApiKey::SaslAuthenticate), Ok(Frame::Request));
        self.exchange.step(message.as_bytes(), self.now, self.max_reauth).unwrap()
    }

    fn log_in(&mut self, name: &str) -> Result<Known, Refusal> {
        assert!(self.handshake(SaslMechanism::Plain, Framing::Requests));
        assert_eq!(self.step(name).unwrap(), Progress { answer: b"really?".to_vec(), known: None });
        self.step("yes").map(|progress| progress.known.unwrap())
    }
}

#[test]
fn nothing_is_taken_from_a_stranger_but_what_makes_him_known() {
    let mut client = Client::new(None);
    assert_eq!(client.admit(ApiKey::ApiVersions), Ok(Frame::Request));
    client.exchange.versions_told();
    let again = Client::new(None).admit(ApiKey::Metadata).unwrap_err();
    assert_eq!(again, Unexpected::Request("Metadata".to_owned()));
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
    assert!(client.step("yes").unwrap().known.is_some());
    for api in [ApiKey::Produce, ApiKey::ApiVersions, ApiKey::SaslHandshake] {
        assert_eq!(client.admit(api), Ok(Frame::Request), "{api}");
    }
    // A session without an expiry cannot re-authenticate.
    assert!(!client.handshake(SaslMechanism::Plain, Framing::Requests));
    assert_eq!(client.exchange.step(b"k", client.now, None), None);
}

#[test]
fn who_is_refused_stays_refused() {
    let mut client = Client::new(None);
    assert!(client.handshake(SaslMechanism::Plain, Framing::Requests));
    client.step("k").unwrap();
    let refusal = client.step("no").unwrap_err();
    assert_eq!((&*refusal.user, refusal.told), ("k", None));
    for api in [ApiKey::SaslAuthenticate, ApiKey::SaslHandshake, ApiKey::ApiVersions] {
        assert!(client.admit(api).is_err(), "{api}");
    }
    assert!(!client.exchange.may_begin(client.now.instant));
}

#[test]
fn after_an_old_handshake_messages_come_bare() {
    let mut client = Client::new(None);
    assert!(client.handshake(SaslMechanism::Plain, Framing::Bare));
    for message in ["k", "yes"] {
        assert_eq!(client.admit(ApiKey::Produce), Ok(Frame::Bare));
        client.exchange.step(message.as_bytes(), client.now, None).unwrap().unwrap();
    }
    assert_eq!(client.admit(ApiKey::Produce), Ok(Frame::Request));
}

#[test]
fn a_stranger_does_not_go_on_for_ever() {
    let mut client = Client::new(None);
    let asked = (0..1000).take_while(|_| client.admit(ApiKey::ApiVersions).is_ok()).count();
    assert_eq!(asked, usize::from(FRAMES_MAX));
}

#[test]
fn a_session_ends_unless_he_authenticates_again() {
    let mut client = Client::new(Some(ONE_MINUTE));
    assert_eq!(client.log_in("k").unwrap().lifetime, Some(ONE_MINUTE));
    client.wait(ONE_MINUTE);
    assert!(client.admit(ApiKey::Produce).is_ok());
    assert!(client.log_in("k").is_ok());
    // It is too soon to re-authenticate again.
    assert!(!client.handshake(SaslMechanism::Plain, Framing::Requests));
    client.wait(ONE_MINUTE + Duration::from_millis(1));
    assert_eq!(client.admit(ApiKey::Produce), Err(Unexpected::Expired));
    // Late re-authentication is allowed, because only other requests close an expired session.
    assert!(client.log_in("k").is_ok());
}

#[test]
fn nobody_becomes_somebody_else() {
    let mut client = Client::new(Some(ONE_MINUTE));
    client.log_in("k").unwrap();
    client.wait(Duration::from_secs(2));
    let refusal = client.log_in("frieda").unwrap_err();
    let told = "Cannot change principals during re-authentication from User.k: User.frieda";
    assert_eq!(refusal.told.as_deref(), Some(told));
    assert!(client.admit(ApiKey::Produce).is_err());
    assert!(!client.exchange.is_known());

    let mut client = Client::new(Some(ONE_MINUTE));
    client.log_in("k").unwrap();
    client.wait(Duration::from_secs(2));
    assert!(client.handshake(SaslMechanism::ScramSha256, Framing::Requests));
    assert!(client.exchange.is_known());
    let interrupted = Err(Unexpected::Interrupted("Produce".to_owned()));
    assert_eq!(client.admit(ApiKey::Produce), interrupted);
    assert!(client.step("k").unwrap_err().told.unwrap().contains("'SCRAM-SHA-256'"));
}

#[test]
fn a_credential_that_expires_sooner_counts() {
    for (left_ms, max_reauth, lifetime) in [
        (Some(5000), Some(ONE_MINUTE), Some(Duration::from_secs(5))),
        (Some(90_000), Some(ONE_MINUTE), Some(ONE_MINUTE)),
        (Some(5000), None, Some(Duration::from_secs(5))),
        (Some(-5000), None, Some(Duration::ZERO)),
        (None, None, None),
    ] {
        let mut client = Client::new(max_reauth);
        client.expires_at_ms = left_ms.map(|left| client.now.wall_ms + left);
        assert_eq!(client.log_in("k").unwrap().lifetime, lifetime);
    }
}

#[test]
fn who_was_removed_is_gone_with_his_next_request() {
    let mut client = Client::new(None);
    client.log_in("k").unwrap();
    let revoked = |credential: &Credential, _| {
        assert_eq!(*credential, Credential::Scram { user: "k".into(), mechanism: 1 });
        Err(Revoked)
    };
    let admitted = client.exchange.admit(Some(0), client.now.instant, revoked);
    assert_eq!(admitted, Err(Unexpected::Revoked));
}
