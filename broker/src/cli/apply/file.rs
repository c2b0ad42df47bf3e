//! The format of the file, and the checks that need no cluster.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::num::NonZeroU32;
use std::path::{Path, PathBuf};

use broker_admin::acls::Acl;
use broker_admin::configs::units;
use broker_admin::quotas::{DEFAULT_NAME, Entity, Quota, parse_name};
use broker_admin::topics::protect_internal;
use broker_security::CLUSTER_NAME;
use controller::acl::{AclBinding, HostPattern, WILDCARD};
use node_common::bounded_file;
use node_common::principal::Principal;
use node_common::scram::ScramMechanism;
use node_common::sort::CollectBTree as _;
use serde::{Deserialize, Serialize};
use serde_saphyr::Spanned;

use super::rules::{self, Rules};
use crate::cli::quota::amount;

#[derive(Default, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub(super) struct ResourceFile {
    pub(super) topics: Vec<Spanned<TopicEntry>>,
    pub(super) users: Vec<Spanned<UserEntry>>,
    pub(super) acls: Vec<Spanned<AclEntry>>,
    pub(super) quotas: Vec<Spanned<QuotaEntry>>,
    /// `--prune` removes no policy if this is `None`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) policies: Option<Vec<Spanned<PolicyEntry>>>,
}

/// A topic. The file does not manage a field that is `None`.
#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct TopicEntry {
    pub(super) name: String,
    pub(super) partitions: Option<i32>,
    pub(super) replicas: Option<i16>,
    pub(super) configs: Option<BTreeMap<String, Spanned<String>>>,
}

#[derive(Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct UserEntry {
    pub(super) name: String,
    #[serde(skip_serializing)]
    pub(super) password_file: Option<PathBuf>,
    #[serde(skip_serializing)]
    pub(super) password_env: Option<String>,
    #[serde(default)]
    pub(super) mechanisms: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) iterations: Option<u32>,
}

#[derive(PartialEq, Eq, PartialOrd, Ord, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct AclEntry {
    pub(super) principal: String,
    pub(super) resource: String,
    pub(super) name: Option<String>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) prefixed: bool,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub(super) deny: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) host: Option<String>,
    pub(super) operations: Vec<String>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct QuotaEntry {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) user: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) client_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) ip: Option<String>,
    pub(super) limits: BTreeMap<String, String>,
}

#[derive(Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(super) struct PolicyEntry {
    pub(super) name: String,
    pub(super) rules: BTreeMap<String, String>,
}

/// A reason why the file cannot be applied.
pub(super) struct Problem {
    pub(super) line: u64,
    pub(super) message: String,
}

/// The valid entries of a file with their line numbers, without units and with the passwords read.
#[derive(Default)]
pub(super) struct Desired {
    pub(super) topics: Vec<(u64, TopicEntry)>,
    pub(super) users: Vec<(u64, DesiredUser)>,
    pub(super) acls: BTreeSet<AclBinding>,
    pub(super) quotas: Vec<(u64, Quota)>,
    pub(super) policies: Option<Vec<(u64, PolicyEntry)>>,
}

pub(super) struct DesiredUser {
    pub(super) name: String,
    /// The error is the reason why the password cannot be read.
    pub(super) password: Result<Option<String>, String>,
    pub(super) mechanisms: Vec<ScramMechanism>,
    pub(super) iterations: Option<NonZeroU32>,
}

/// The users whose passwords a run needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Passwords {
    All,
    OfNewUsers,
    /// The run only reports the missing users.
    Unneeded,
}

impl ResourceFile {
    /// Parses YAML or JSON. The error includes the line and column.
    pub(super) fn parse(text: &str) -> Result<Self, String> {
        let options = serde_saphyr::options! {
            // A snippet would print a password that was written into the file by mistake.
            with_snippet: false,
            // Many topics may share one anchor with their configs.
            budget: serde_saphyr::budget! { enforce_alias_anchor_ratio: false },
        };
        serde_saphyr::from_str_with_options(text, options)
            .map_err(|error| error.render_with_formatter(&serde_saphyr::UserMessageFormatter))
    }

    /// Checks every entry, and adds the invalid ones to `problems`. Password files are relative to `directory`.
    pub(super) fn resolve(
        self,
        directory: &Path,
        passwords: Passwords,
        problems: &mut Vec<Problem>,
    ) -> Desired {
        let mut desired = Desired::default();
        let mut lines = HashMap::new();
        let mut note = |line: u64, key: Option<String>, result: Result<(), String>| {
            let earlier = key.and_then(|key| lines.insert(key, line));
            let duplicate = earlier.map(|earlier| {
                format!("the name collides with the entry on line {earlier}; remove one of them")
            });
            problems.extend(result.err().or(duplicate).map(|message| Problem { line, message }));
        };
        for Spanned { value, referenced, .. } in self.topics {
            // Kafka does not allow two topics that differ only in these characters.
            let line = referenced.line();
            let key = format!("topic {}", value.name.replace('.', "_"));
            note(line, Some(key), value.resolve().map(|topic| desired.topics.push((line, topic))));
        }
        for Spanned { value, referenced, .. } in self.users {
            let line = referenced.line();
            let key = format!("user {}", value.name);
            note(
                line,
                Some(key),
                value.resolve(directory, passwords).map(|user| desired.users.push((line, user))),
            );
        }
        for Spanned { value, referenced, .. } in self.acls {
            note(referenced.line(), None, value.resolve().map(|acls| desired.acls.extend(acls)));
        }
        for Spanned { value, referenced, .. } in self.quotas {
            let line = referenced.line();
            let key = format!("quota {:?}", value.entity());
            note(line, Some(key), value.resolve().map(|quota| desired.quotas.push((line, quota))));
        }
        if let Some(entries) = self.policies {
            let policies = desired.policies.insert(Vec::new());
            for Spanned { value, referenced, .. } in entries {
                let line = referenced.line();
                let key = format!("policy {}", value.name);
                note(line, Some(key), value.check().map(|()| policies.push((line, value))));
            }
        }
        desired
    }
}

impl PolicyEntry {
    /// Returns the rules as the cluster stores them, without units.
    pub(super) fn qualified_rules(&self) -> Rules {
        let qualified = self.rules.iter().map(|(rule, text)| {
            let rule = (self.name.clone(), rule.clone());
            let value = units::to_plain(&rules::key(&rule), text.trim());
            (rule, value)
        });
        qualified.collect_btree()
    }

    fn check(&self) -> Result<(), String> {
        if self.name.is_empty() || self.name.contains('.') {
            return Err("the name of a policy must not be empty or contain a dot".to_owned());
        }
        rules::parse(&self.qualified_rules()).errors.pop().map_or(Ok(()), Err)
    }
}

impl TopicEntry {
    fn resolve(mut self) -> Result<Self, String> {
        if protect_internal(&self.name).is_err() {
            return Err(format!(
                "the cluster manages the internal topic {}; remove the entry",
                self.name
            ));
        }
        for (field, count) in
            [("partitions", self.partitions), ("replicas", self.replicas.map(i32::from))]
        {
            if let Some(count) = count.filter(|count| *count < 1) {
                return Err(format!(
                    "{field} is {count}, but must be at least 1; omit it to use the default"
                ));
            }
        }
        for (key, config) in self.configs.iter_mut().flatten() {
            config.value = units::to_plain(key, &config.value);
        }
        Ok(self)
    }
}

/// The maximum size of a file in `password_file`.
const PASSWORD_BYTES_MAX: u64 = 64 << 10;

impl UserEntry {
    fn read_password(&self, directory: &Path) -> Result<Option<String>, String> {
        let password = match (&self.password_file, &self.password_env) {
            (Some(file), _) => {
                let file = directory.join(file);
                let text = bounded_file::read_utf8_argument(&file, PASSWORD_BYTES_MAX)
                    .map_err(|error| format!("cannot read {}: {error}", file.display()))?;
                Some(text.lines().next().unwrap_or_default().to_owned())
            }
            (None, Some(name)) => Some(
                std::env::var(name)
                    .map_err(|_| format!("the variable {name} is not set or is not UTF-8"))?,
            ),
            (None, None) => None,
        };
        if password.as_deref() == Some("") {
            return Err("the password of a user must not be empty".to_owned());
        }
        Ok(password)
    }

    fn resolve(self, directory: &Path, passwords: Passwords) -> Result<DesiredUser, String> {
        if self.password_file.is_some() && self.password_env.is_some() {
            return Err("set only one of password_file and password_env".to_owned());
        }
        if self.name.is_empty() {
            return Err("the name of a user must not be empty".to_owned());
        }
        let password = match self.read_password(directory) {
            Err(message) if passwords == Passwords::All => return Err(message),
            result => result,
        };
        let min = ScramMechanism::ITERATIONS_MIN;
        let max = ScramMechanism::ITERATIONS_MAX;
        if let Some(count) = self.iterations.filter(|count| !(min..=max).contains(count)) {
            return Err(format!("iterations is {count}, but must be between {min} and {max}"));
        }
        let mechanism = |name: &String| {
            ScramMechanism::from_name(&name.to_uppercase()).ok_or_else(|| {
                format!("unknown mechanism {name}; expected SCRAM-SHA-256 or SCRAM-SHA-512")
            })
        };
        let mechanisms = self.mechanisms.iter().map(mechanism).collect::<Result<_, _>>()?;
        let iterations = self.iterations.and_then(NonZeroU32::new);
        Ok(DesiredUser { name: self.name, password, mechanisms, iterations })
    }
}

impl AclEntry {
    /// Repeats the broker's checks, because CreateAcls has no `validateOnly` field.
    fn resolve(&self) -> Result<Vec<AclBinding>, String> {
        let name = match (self.resource.eq_ignore_ascii_case("cluster"), self.name.as_deref()) {
            (true, None | Some(CLUSTER_NAME)) => CLUSTER_NAME,
            (true, Some(name)) => {
                return Err(format!("the cluster resource cannot be named {name}; omit the name"));
            }
            (false, None | Some("")) => {
                return Err("the ACL needs a name; \"*\" matches all names".to_owned());
            }
            (false, Some(name)) => name,
        };
        let host = self.host.as_deref().unwrap_or(WILDCARD);
        if self.principal.is_empty() || host.is_empty() || self.operations.is_empty() {
            return Err("the principal, host and operations of an ACL must not be empty".to_owned());
        }
        // A broker accepts a host name, but such an ACL would neither allow nor deny anything.
        if HostPattern::new(host) == HostPattern::Invalid {
            return Err(format!(
                "invalid host {host}; expected an IP address or a range such as 10.0.0.0/8"
            ));
        }
        let acl = |operation: &String| Acl {
            principal: Principal::parse_or_user(&self.principal).to_string(),
            allows: !self.deny,
            operation: operation.clone(),
            resource: self.resource.clone(),
            name: name.to_owned(),
            is_prefixed: self.prefixed,
            host: host.to_owned(),
        };
        self.operations.iter().map(|operation| acl(operation).binding()).collect()
    }
}

impl QuotaEntry {
    fn entity(&self) -> Entity {
        let mut entity = Entity::new();
        for (kind, name) in [("user", &self.user), ("client-id", &self.client_id), ("ip", &self.ip)]
        {
            if let Some(name) = name {
                entity.insert(kind.to_owned(), parse_name(name).map(str::to_owned));
            }
        }
        entity
    }

    fn resolve(&self) -> Result<Quota, String> {
        let mut quota = Quota { entity: self.entity(), values: BTreeMap::new() };
        if quota.entity.is_empty() {
            return Err(format!(
                "the quota needs a user, client or ip; {DEFAULT_NAME} selects the default"
            ));
        }
        for (key, text) in &self.limits {
            quota
                .values
                .insert(key.clone(), amount(text).map_err(|error| format!("{key}: {error}"))?);
        }
        Ok(quota)
    }
}
