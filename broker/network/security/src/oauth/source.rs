//! The tokens with which nodes and the CLI authenticate. A thread replaces each token before it expires.
//!
//! A token stays in use until there is a new one, and failed requests are retried indefinitely. The thread starts with
//! the first use, and ends when its source is dropped or reconfigured.

#[cfg(test)]
mod tests;

use std::fmt;
use std::hash::{BuildHasher as _, RandomState};
use std::sync::Arc;
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::thread;
use std::time::{Duration, Instant};

use broker_config::oauth::{CredentialSource, OauthLogin, TokenOrigin};
use node_common::clock::system_ms;
use parking_lot::Mutex;
use serde::Deserialize as _;
use serde_json::Value;
use storage_fs::isolate::catch_panic;
use tokio::sync::watch;

use super::jwt::Jwt;
use super::{credentials, request};

/// The minimum time between two successful refreshes.
const INTERVAL_MIN: Duration = Duration::from_secs(1);

/// A shorter backoff would busy-loop.
const BACKOFF_MIN: Duration = Duration::from_millis(10);

/// The refresh interval for a token that has neither `expires_in` nor an `exp` claim.
const UNKNOWN_LIFETIME_INTERVAL: Duration = Duration::from_secs(60);

/// The maximum refresh interval for a file, which is cheap to read.
const FILE_INTERVAL: Duration = Duration::from_secs(3);

/// The current token of a set of connections.
#[derive(Default)]
pub struct TokenSource(Mutex<Option<Refresher>>);

/// The reason why no token is available.
#[derive(Clone, Debug, thiserror::Error)]
#[error("cannot obtain an OAuth token: {0}")]
pub struct NoToken(String);

/// The handle of a refresh thread.
struct Refresher {
    login: Arc<OauthLogin>,
    state: watch::Receiver<State>,
    wake: SyncSender<()>,
}

struct State {
    token: Option<Token>,
    /// Set if the last attempt failed.
    error: Option<NoToken>,
}

#[derive(Clone)]
struct Token {
    /// The token and the SASL extensions, as they follow `Bearer` in the initial response (RFC 7628).
    text: String,
    obtained_at: Instant,
    lifetime: Option<Duration>,
}

impl TokenSource {
    /// Obtains the first token before it returns. This call blocks.
    ///
    /// # Errors
    /// The first attempt fails.
    pub fn connect(login: &Arc<OauthLogin>) -> Result<Self, NoToken> {
        let refresher = Refresher::start(login, Some(fetch(login)?), false)?;
        Ok(Self(Mutex::new(Some(refresher))))
    }

    /// Returns the current token for `login`, followed by its SASL extensions. It waits only for the first attempt to
    /// obtain one.
    ///
    /// # Errors
    /// The last attempt failed, and there is no earlier token that is still valid.
    pub async fn token(&self, login: &Arc<OauthLogin>) -> Result<String, NoToken> {
        let mut state = self.subscribe(login)?;
        loop {
            let outcome = state.borrow_and_update().outcome();
            if let Some(outcome) = outcome {
                return outcome;
            }
            state.changed().await.map_err(|_| NoToken("its config has changed".to_owned()))?;
        }
    }

    /// Replaces the token early, because a server has rejected it.
    pub fn request_refresh(&self) {
        if let Some(refresher) = self.0.lock().as_ref() {
            let _already_requested = refresher.wake.try_send(());
        }
    }

    /// Returns whether the last attempt failed or the token has expired.
    pub fn is_failing(&self) -> bool {
        self.0.lock().as_ref().is_some_and(|refresher| {
            let state = refresher.state.borrow();
            state.error.is_some() || state.token.as_ref().is_some_and(Token::is_expired)
        })
    }

    fn subscribe(&self, login: &Arc<OauthLogin>) -> Result<watch::Receiver<State>, NoToken> {
        let mut current = self.0.lock();
        if let Some(refresher) = current.as_ref().filter(|refresher| refresher.login == *login) {
            return Ok(refresher.state.clone());
        }
        let previous =
            current.as_ref().and_then(|refresher| refresher.state.borrow().token.clone());
        Ok(current.insert(Refresher::start(login, previous, true)?).state.clone())
    }
}

/// Omits the token.
impl fmt::Debug for TokenSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenSource")
    }
}

impl Refresher {
    /// Starts a thread that replaces `token`, at once if `is_due`.
    fn start(login: &Arc<OauthLogin>, token: Option<Token>, is_due: bool) -> Result<Self, NoToken> {
        let fresh = token.as_ref().filter(|_| !is_due);
        let delay = fresh.map_or(Duration::ZERO, |token| token.refresh_delay(login));
        let (sender, state) = watch::channel(State { token, error: None });
        let (wake, woken) = sync_channel(1);
        let config = login.clone();
        thread::Builder::new()
            .name("oauth-token".to_owned())
            .spawn(move || refresh(&config, delay, &sender, &woken))
            .map_err(|error| NoToken(format!("the refresh thread did not start: {error}")))?;
        Ok(Self { login: login.clone(), state, wake })
    }
}

impl State {
    /// Returns `None` during the first attempt. If the newest available token seems expired, the server decides,
    /// because the local clock may be wrong.
    fn outcome(&self) -> Option<Result<String, NoToken>> {
        let usable =
            self.token.as_ref().filter(|token| self.error.is_none() || !token.is_expired());
        usable.map(|token| Ok(token.text.clone())).or_else(|| self.error.clone().map(Err))
    }
}

impl Token {
    fn is_expired(&self) -> bool {
        self.lifetime.is_some_and(|lifetime| self.obtained_at.elapsed() >= lifetime)
    }

    fn refresh_delay(&self, login: &OauthLogin) -> Duration {
        let random = RandomState::new().hash_one(self.obtained_at);
        let delay = self.lifetime.map(|lifetime| login.refresh.delay(lifetime, random));
        let delay = delay.unwrap_or(UNKNOWN_LIFETIME_INTERVAL).max(INTERVAL_MIN);
        let is_file = matches!(login.origin, TokenOrigin::Local(CredentialSource::File(_)));
        if is_file { delay.min(FILE_INTERVAL) } else { delay }
    }
}

fn refresh(
    login: &OauthLogin,
    mut delay: Duration,
    state: &watch::Sender<State>,
    woken: &Receiver<()>,
) {
    let mut failures: u32 = 0;
    loop {
        // Requests for an early refresh must not flood the provider.
        let pause = delay.min(INTERVAL_MIN);
        thread::sleep(pause);
        if woken.recv_timeout(delay - pause) == Err(RecvTimeoutError::Disconnected) {
            return;
        }
        let fetched = catch_panic("obtaining an OAuth token", || fetch(login));
        match fetched.unwrap_or(Err(NoToken("the request panicked".to_owned()))) {
            Ok(token) => {
                if failures > 0 {
                    tracing::info!("Obtained an OAuth token after {failures} failed attempts");
                }
                failures = 0;
                delay = token.refresh_delay(login);
                state.send_replace(State { token: Some(token), error: None });
            }
            Err(error) => {
                if failures == 0 {
                    tracing::warn!("Failed to obtain an OAuth token, retrying: {}", error.0);
                }
                delay = login.refresh.backoff(failures).max(BACKOFF_MIN);
                failures = failures.saturating_add(1);
                state.send_modify(|state| state.error = Some(error));
            }
        }
    }
}

fn fetch(login: &OauthLogin) -> Result<Token, NoToken> {
    let (mut text, expires_in) = match &login.origin {
        TokenOrigin::Local(source) => {
            (credentials::resolve(source).map_err(|error| NoToken(error.to_string()))?, None)
        }
        TokenOrigin::Endpoint { endpoint, form } => {
            let url = &endpoint.url;
            let body = request::send(endpoint, form)
                .map_err(|error| NoToken(format!("{url}: {error}")))?;
            parse_response(&body)
                .ok_or_else(|| NoToken(format!("{url} did not return JSON with an access_token")))?
        }
    };
    // `expires_in` does not depend on the local clock.
    let lifetime = expires_in.or_else(|| Jwt::parse(&text).ok()?.remaining_lifetime(system_ms()));
    text.extend(login.extensions.iter().map(|(name, value)| format!("\u{1}{name}={value}")));
    Ok(Token { text, obtained_at: Instant::now(), lifetime })
}

/// Returns the token and its lifetime. Some providers respond to a JWT grant with only an `id_token`.
fn parse_response(body: &[u8]) -> Option<(String, Option<Duration>)> {
    let response: Value = node_common::json::from_slice(body).ok()?;
    let token = response.get("access_token").or(response.get("id_token"))?.as_str()?;
    let lifetime = response
        .get("expires_in")
        .and_then(|it| request::Seconds::deserialize(it).ok()?.duration());
    (!token.is_empty()).then(|| (token.to_owned(), lifetime))
}
