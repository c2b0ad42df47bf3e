//! Changes configs and modes. The scope of a setting is a subject, a context or, if it is empty, the whole registry.

use serde_json::{Value, json};

use super::Change;
use crate::error::{Result, fail};
use crate::records::{KeyType, OWNER, Record};
use crate::subject;

/// The maximum size of a config, of metadata and of a rule set.
const OBJECT_BYTES_MAX: usize = 64 << 10;

/// Their maximum depth. A record nests them further, and must remain within the recursion limit of `serde_json`.
const OBJECT_DEPTH_MAX: usize = 16;

const LEVELS: [&str; 7] = [
    "NONE",
    "BACKWARD",
    "BACKWARD_TRANSITIVE",
    "FORWARD",
    "FORWARD_TRANSITIVE",
    "FULL",
    "FULL_TRANSITIVE",
];
const MODES: [&str; 4] = ["READWRITE", "READONLY", "READONLY_OVERRIDE", "IMPORT"];

impl Change<'_> {
    /// Updates the fields that `body` contains, removes those that are null, and returns them.
    pub(crate) fn set_config(&mut self, scope: &str, body: &[u8]) -> Result<Value> {
        self.check_writable(scope)?;
        let request = parse_object(body)?;
        let mut config = self.store.setting(KeyType::Config, scope).unwrap_or_else(|| json!({}));
        let mut accepted = json!({});
        for (name, value) in request.as_object().into_iter().flatten() {
            let (is_valid, expected) = match name.as_str() {
                // Clients that modify the response of a GET request send both names.
                "compatibilityLevel" if !request["compatibility"].is_null() => continue,
                _ if value.is_null() => {
                    let stored =
                        if name == "compatibility" { "compatibilityLevel" } else { name.as_str() };
                    if let Some(fields) = config.as_object_mut() {
                        fields.remove(stored);
                    }
                    accepted[name] = Value::Null;
                    continue;
                }
                "compatibility" | "compatibilityLevel" => {
                    let Some(level) = one_of(&LEVELS, value) else {
                        fail!(
                            INVALID_LEVEL,
                            "The compatibility level {value} is invalid. Use one of {}.",
                            LEVELS.join(", ")
                        );
                    };
                    config["compatibilityLevel"] = json!(level);
                    accepted["compatibility"] = json!(level);
                    continue;
                }
                "normalize" | "validateFields" | "validateNewSchemas" => {
                    (value.is_boolean(), "a boolean")
                }
                "compatibilityPolicy" => {
                    (*value == "STRICT" || *value == "LENIENT", "STRICT or LENIENT")
                }
                "validateRules" => (*value == false, "false, because rules are not validated"),
                "alias" | "compatibilityGroup" => (value.is_string(), "a string"),
                "defaultMetadata" | "overrideMetadata" | "defaultRuleSet" | "overrideRuleSet" => {
                    (value.is_object(), "an object")
                }
                _ => fail!(BAD_REQUEST, "The field '{name}' is not supported. Remove it."),
            };
            if !is_valid {
                fail!(BAD_REQUEST, "The field '{name}' must be {expected}, but is {value}.");
            }
            config[name] = value.clone();
            accepted[name] = value.clone();
        }
        if accepted == json!({}) {
            fail!(
                INVALID_LEVEL,
                "The request changes no field. Set 'compatibility' to one of {}.",
                LEVELS.join(", ")
            );
        }
        self.push_within_limits(self.setting_record(KeyType::Config, scope, config), 0)?;
        Ok(accepted)
    }

    pub(crate) fn set_mode(&mut self, scope: &str, body: &[u8], force: bool) -> Result<Value> {
        let requested = &parse_object(body)?["mode"];
        let Some(mode) = one_of(&MODES, requested) else {
            fail!(
                INVALID_MODE,
                "The mode {requested} is invalid. Use one of {}.",
                MODES.join(", ")
            );
        };
        if mode == "IMPORT"
            && !force
            && !self.is_importing(scope)
            && self.store.in_scope(scope).any(|v| !v.deleted)
        {
            fail!(
                NOT_PERMITTED,
                "The mode {mode} requires that no schemas exist. Set force=true to add to the existing ones."
            );
        }
        let record = self.setting_record(KeyType::Mode, scope, json!({ "mode": mode }));
        if scope.is_empty() || self.store.setting(KeyType::Mode, scope).is_some() {
            // A full registry must be able to leave READONLY, or nothing could be deleted.
            self.records.push(record);
        } else {
            self.push_within_limits(record, 0)?;
        }
        Ok(json!({ "mode": mode }))
    }

    /// Deletes a config or mode, and returns its previous value.
    pub(crate) fn delete_setting(&mut self, kind: KeyType, scope: &str) -> Result<Value> {
        if kind == KeyType::Config {
            self.check_writable(scope)?;
        }
        if self.store.setting(kind, scope).is_some() {
            self.records.push(Record::unversioned(kind, scope, None));
        } else if subject::topic(scope).is_some() {
            fail!(SUBJECT_NOT_FOUND, "Subject '{scope}' has no such setting of its own.");
        }
        Ok(self.store.effective(kind, scope))
    }

    pub(super) fn clear_settings(&mut self, subject: &str) {
        for kind in [KeyType::Config, KeyType::Mode] {
            if self.store.setting(kind, subject).is_some() {
                self.records.push(Record::unversioned(kind, subject, None));
            }
        }
    }

    fn setting_record(&self, kind: KeyType, scope: &str, mut fields: Value) -> Record {
        if !scope.is_empty() {
            fields["subject"] = json!(scope);
        }
        fields[OWNER] = json!(self.principal);
        Record::unversioned(kind, scope, Some(&fields))
    }
}

fn one_of(names: &[&'static str], value: &Value) -> Option<&'static str> {
    let value = value.as_str()?;
    names.iter().copied().find(|name| name.eq_ignore_ascii_case(value))
}

pub(super) fn parse_object(text: &[u8]) -> Result<Value> {
    if text.len() > OBJECT_BYTES_MAX {
        fail!(
            TOO_LARGE,
            "The config, metadata or rule set has {} bytes, but the limit is {OBJECT_BYTES_MAX}.",
            text.len()
        );
    }
    match node_common::json::from_slice(text).map(Value::Object) {
        Ok(object) if depth(&object) <= OBJECT_DEPTH_MAX => Ok(object),
        Ok(_) => fail!(
            TOO_LARGE,
            "The config, metadata or rule set has more than {OBJECT_DEPTH_MAX} levels."
        ),
        Err(error) => fail!(BAD_REQUEST, "The request has a malformed JSON object: {error}."),
    }
}

fn depth(value: &Value) -> usize {
    match value {
        Value::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
        Value::Object(fields) => 1 + fields.values().map(depth).max().unwrap_or(0),
        _ => 0,
    }
}
