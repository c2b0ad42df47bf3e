//! The fault rules of `barnabas dev`, with which applications test their error handling. The dispatcher applies them.

use std::time::Duration;

use parking_lot::Mutex;
use protocol_codec::{ApiKey, ErrorCode};

const RULES_MAX: usize = 1000;

/// The effect of a rule on a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultAction {
    /// Processes the request after this time.
    Delay(Duration),
    /// Closes the connection without processing the request.
    Disconnect,
    /// Processes the request, and closes the connection instead of responding.
    DropResponse,
    /// Returns this error for the topic of the rule, or for the whole request if the rule has none.
    Error(ErrorCode),
}

/// An action and the requests that it applies to.
#[derive(Clone, Debug)]
pub struct FaultRule {
    pub api: ApiKey,
    pub topic: Option<String>,
    pub client_id: Option<String>,
    pub action: FaultAction,
    /// The number of requests after which the rule has no more effect. `None` means unlimited.
    pub count: Option<u64>,
}

/// A rule that was added, and the number of requests that it has affected.
#[derive(Clone, Debug)]
pub struct AddedRule {
    pub id: u64,
    pub rule: FaultRule,
    pub matches: u64,
}

/// The reason why a rule cannot be added.
#[derive(Debug, thiserror::Error)]
pub enum AddRuleError {
    #[error("a rule for {0} cannot have a topic; only Produce, Fetch and OffsetCommit support one")]
    Topic(ApiKey),
    #[error(
        "a rule for {0} cannot return an error; only Produce, Fetch, OffsetCommit and EndTxn support one"
    )]
    ErrorAction(ApiKey),
    #[error("the broker already has {RULES_MAX} fault rules; remove some")]
    TooMany,
}

/// The fault rules of a broker.
#[derive(Debug, Default)]
pub struct FaultRules(Mutex<RuleList>);

#[derive(Debug, Default)]
struct RuleList {
    last_id: u64,
    rules: Vec<AddedRule>,
}

impl AddedRule {
    fn applies_to(&self, api: ApiKey, client_id: &str) -> bool {
        self.rule.api == api
            && self.rule.count.is_none_or(|count| self.matches < count)
            && self.rule.client_id.as_deref().is_none_or(|id| id == client_id)
    }
}

impl FaultRules {
    /// Adds a rule and returns its ID.
    ///
    /// # Errors
    /// The API does not support the rule, or there are too many rules.
    pub fn add(&self, rule: FaultRule) -> Result<u64, AddRuleError> {
        let has_topics = matches!(rule.api, ApiKey::Produce | ApiKey::Fetch | ApiKey::OffsetCommit);
        if rule.topic.is_some() && !has_topics {
            return Err(AddRuleError::Topic(rule.api));
        }
        if matches!(rule.action, FaultAction::Error(_)) && !has_topics && rule.api != ApiKey::EndTxn
        {
            return Err(AddRuleError::ErrorAction(rule.api));
        }
        let mut list = self.0.lock();
        if list.rules.len() >= RULES_MAX {
            return Err(AddRuleError::TooMany);
        }
        list.last_id += 1;
        let id = list.last_id;
        list.rules.push(AddedRule { id, rule, matches: 0 });
        Ok(id)
    }

    /// Returns all rules, oldest first, including those that have reached their count.
    pub fn list(&self) -> Vec<AddedRule> {
        self.0.lock().rules.clone()
    }

    /// Removes a rule and returns it, or returns `None` if the ID is unknown.
    pub fn remove(&self, id: u64) -> Option<AddedRule> {
        let mut list = self.0.lock();
        let index = list.rules.iter().position(|added| added.id == id)?;
        Some(list.rules.remove(index))
    }

    /// Returns whether a rule for such a request depends on its body.
    pub(crate) fn needs_body(&self, api: ApiKey, client_id: &str) -> bool {
        self.0.lock().rules.iter().any(|added| {
            added.applies_to(api, client_id)
                && (added.rule.topic.is_some()
                    || matches!(added.rule.action, FaultAction::Error(_)))
        })
    }

    /// Counts a match of the oldest rule that matches a request, and returns the rule. `accepts` checks the parts of a
    /// rule that depend on the body.
    pub(crate) fn take(
        &self,
        api: ApiKey,
        client_id: &str,
        accepts: &dyn Fn(&FaultRule) -> bool,
    ) -> Option<FaultRule> {
        let mut list = self.0.lock();
        let added = list
            .rules
            .iter_mut()
            .find(|added| added.applies_to(api, client_id) && accepts(&added.rule))?;
        added.matches += 1;
        tracing::info!(rule = added.id, %api, client_id, action = ?added.rule.action, "Injecting a fault");
        Some(added.rule.clone())
    }
}
