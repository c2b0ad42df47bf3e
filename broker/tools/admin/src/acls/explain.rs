//! Explains to an operator why an operation is allowed or denied.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::net::IpAddr;

use broker_config::AuthorizerConfig;
use broker_security::audit::MatchingRule;
use broker_security::standard;
use broker_security::standard::{AclIndex, AclMatch, Requester};
use broker_security::{Decision, Operation, ResourceType};
use controller::acl::{ALLOW, AclBinding, LITERAL, PREFIXED, WILDCARD};
use controller::image::security::AclsImage;
use node_common::principal::{Groups, Principal};
use node_common::{shell, terminal};

use super::operation_name;

/// The maximum number of near-miss ACLs to show.
const HINTS_MAX: usize = 5;

/// The ACLs and authorizer configs that a broker reported.
#[derive(Debug)]
pub enum AuthorizerState {
    NoAuthorizer,
    Acls {
        acls: Vec<AclBinding>,
        /// This field and the next are `None` if the broker hides the config.
        super_users: Option<HashSet<Principal>>,
        everyone_if_no_acl_found: Option<bool>,
    },
}

/// An operation of a client on one resource.
#[derive(Clone, Debug)]
pub struct AccessCheck {
    pub principal: Principal,
    pub groups: Groups,
    /// The IP address of the client.
    pub address: IpAddr,
    pub operation: Operation,
    pub kind: ResourceType,
    pub name: String,
}

/// Returns whether the operation is allowed, and an explanation. `broker` is the `-b` option for suggested commands,
/// and `has_registry` is the result of [`belongs_to_registry`](super::belongs_to_registry).
pub fn explain(
    state: &AuthorizerState,
    check: &AccessCheck,
    has_registry: bool,
    broker: &str,
) -> (bool, String) {
    let (acls, super_users, allow_if_no_acl) = match state {
        AuthorizerState::NoAuthorizer => {
            let output = "Yes: authorizer.class.name is not set, so all operations are allowed.\n";
            return (true, output.to_owned());
        }
        AuthorizerState::Acls { acls, super_users, everyone_if_no_acl_found } => {
            (acls, super_users, *everyone_if_no_acl_found)
        }
    };
    let is_super = super_users.as_ref().is_some_and(|users| users.contains(&check.principal));
    let exceptions = AuthorizerConfig {
        super_users: HashSet::new(),
        everyone_if_no_acl_found: allow_if_no_acl.unwrap_or(false),
    };
    let index = index(acls);
    let found = index.find(check.client(), check.operation, check.kind, &check.name);
    let rule = if is_super {
        MatchingRule::SuperUser
    } else {
        check.rule(&exceptions, &index, has_registry)
    };
    let is_allowed = rule.decision() == Decision::Allowed;
    if !is_allowed && check.is_implied_by_write(&exceptions, &index) {
        let principal = terminal::escape(&check.principal.to_string());
        let output =
            format!("Yes: {principal} may write to a topic, which implies IdempotentWrite.\n");
        return (true, output);
    }
    let mut output = describe_decision(check, rule);
    if !is_super
        && check.groups.is_empty()
        && acls.iter().any(|acl| acl.principal.starts_with("Group:"))
    {
        output.push_str("This assumes that the user is a member of no group; name any groups with --member-of.\n");
    }
    if is_allowed {
        if !is_super {
            output.push_str(&check.missing_group_hint(&exceptions, &index, broker));
        }
        return (is_allowed, output);
    }
    if let MatchingRule::Acl(acl) = rule {
        let _ = write!(output, "To delete that ACL:\n  {}\n", command(acl, "delete", broker));
        return (is_allowed, output);
    }
    let principal_name = check.principal.to_string();
    let is_known = acls.iter().any(|acl| *acl.principal == *principal_name);
    acls.iter()
        // If the principal has no ACLs, its name may be misspelled, so consider other principals' ACLs too.
        .filter(|acl| !is_known || *acl.principal == *principal_name)
        .filter_map(|acl| check.near_miss(acl, has_registry))
        .take(HINTS_MAX)
        .for_each(|hint| output.push_str(&hint));
    let _ = write!(output, "To allow it:\n  {}\n", check.allow_command(broker));
    if super_users.is_none() {
        output.push_str(
            "It is allowed if the user is in super.users, which this broker does not reveal.\n",
        );
    }
    if allow_if_no_acl.is_none() && found == AclMatch::NoAcl {
        output.push_str(
            "It is also allowed if allow.everyone.if.no.acl.found is true, which this broker does not reveal.\n",
        );
    }
    (is_allowed, output)
}

fn describe_decision(check: &AccessCheck, rule: MatchingRule<'_>) -> String {
    let AccessCheck { principal, operation, kind, name, .. } = check;
    let principal = terminal::escape(&principal.to_string());
    let resource = match kind {
        ResourceType::Cluster => "the cluster".to_owned(),
        kind => format!("{} {name}", option(*kind).trim_start_matches('-')),
    };
    let action = format!("{} {}", operation_name(operation.code()), terminal::escape(&resource));
    match rule {
        MatchingRule::SuperUser => format!("Yes: {principal} is one of super.users.\n"),
        MatchingRule::DefaultAllow => format!(
            "Yes: {principal} may {action} because the resource has no ACLs and \
             allow.everyone.if.no.acl.found is true.\n"
        ),
        MatchingRule::Acl(acl) if acl.permission_type == ALLOW => {
            format!("Yes: {principal} may {action} because of this ACL:\n  {}\n", arguments(acl))
        }
        MatchingRule::Acl(acl) => {
            format!(
                "No: {principal} may not {action} because this deny ACL overrides any allow ACL:\n  {}\n",
                arguments(acl)
            )
        }
        MatchingRule::InternalResource => {
            format!("No: {principal} may not {action}: it is internal, so an ACL must name it.\n")
        }
        MatchingRule::DefaultDeny | MatchingRule::NotReady => {
            format!("No: {principal} may not {action}: no ACL allows it.\n")
        }
    }
}

impl AccessCheck {
    /// Returns the command that allows the operation. `broker` is as in [`explain`].
    pub fn allow_command(&self, broker: &str) -> String {
        command(&self.allowing_acl(), "create", broker)
    }

    fn client(&self) -> Requester<'_> {
        Requester { principal: &self.principal, groups: &self.groups, address: self.address }
    }

    fn rule<'a>(
        &self,
        exceptions: &AuthorizerConfig,
        index: &'a AclIndex,
        has_registry: bool,
    ) -> MatchingRule<'a> {
        let action = (self.operation, self.kind, self.name.as_str());
        standard::deciding_rule(exceptions, index, has_registry, self.client(), action)
    }

    /// Returns whether this checks IdempotentWrite and the user may write to some topic, which implies it (KIP-679).
    fn is_implied_by_write(&self, exceptions: &AuthorizerConfig, index: &AclIndex) -> bool {
        let action = (self.operation, self.kind);
        action == (Operation::IdempotentWrite, ResourceType::Cluster)
            && standard::allow_any(
                exceptions,
                index,
                self.client(),
                Operation::Write,
                ResourceType::Topic,
            )
    }

    /// Returns an ACL that would allow the operation.
    fn allowing_acl(&self) -> AclBinding {
        AclBinding {
            resource_type: self.kind.code(),
            resource_name: self.name.as_str().into(),
            pattern_type: LITERAL,
            principal: self.principal.to_string().into(),
            host: WILDCARD.into(),
            operation: self.operation.code(),
            permission_type: ALLOW,
        }
    }

    fn is_allowed_by(&self, acl: AclBinding, has_registry: bool) -> bool {
        let index = index(&[acl]);
        self.rule(&AuthorizerConfig::default(), &index, has_registry).decision()
            == Decision::Allowed
    }

    /// Returns a hint if changing one field of `acl` would allow the operation.
    fn near_miss(&self, acl: &AclBinding, has_registry: bool) -> Option<String> {
        let wanted = self.allowing_acl();
        let with = |change: &dyn Fn(&mut AclBinding)| {
            let mut changed = acl.clone();
            change(&mut changed);
            self.is_allowed_by(changed, has_registry)
        };
        let prefix = &*acl.resource_name;
        let reason = if with(&|acl| acl.principal = wanted.principal.clone()) {
            format!("is for {}", acl.principal)
        } else if with(&|acl| acl.host = wanted.host.clone()) {
            format!("only applies to host {}", acl.host)
        } else if with(&|acl| acl.operation = wanted.operation) {
            format!("allows {} only", operation_name(acl.operation))
        } else if acl.pattern_type == PREFIXED && with(&|acl| acl.pattern_type = LITERAL) {
            // Only `*` matches more names as a literal than as a prefix.
            "matches names that start with an asterisk; omit --prefixed to match all names"
                .to_owned()
        } else if acl.pattern_type == LITERAL && with(&|acl| acl.pattern_type = PREFIXED) {
            format!("only matches the exact name {prefix}; add --prefixed to match it as a prefix")
        } else {
            return None;
        };
        let reason = terminal::escape(&reason);
        Some(format!("This ACL nearly allows it, but it {reason}:\n  {}\n", arguments(acl)))
    }

    /// Returns a hint if the user may read the topic but no group, which most consumers also need.
    fn missing_group_hint(
        &self,
        exceptions: &AuthorizerConfig,
        index: &AclIndex,
        broker: &str,
    ) -> String {
        let reads = (self.operation, self.kind) == (Operation::Read, ResourceType::Topic);
        let read = Operation::Read;
        let group = ResourceType::Group;
        if !reads || standard::allow_any(exceptions, index, self.client(), read, group) {
            return String::new();
        }
        let any = AclBinding {
            resource_type: group.code(),
            resource_name: WILDCARD.into(),
            ..self.allowing_acl()
        };
        format!(
            "To consume in a group, the user also needs Read on the group, but has it on no group:\n  {}\n",
            command(&any, "create", broker)
        )
    }
}

fn index(acls: &[AclBinding]) -> AclIndex {
    let acls: AclsImage = acls.iter().cloned().collect();
    AclIndex::default().updated(&AclsImage::default(), &acls)
}

fn command(acl: &AclBinding, action: &str, broker: &str) -> String {
    format!("barnabas acl {action}{broker} {}", arguments(acl))
}

/// Formats an ACL as arguments for `barnabas acl create`.
fn arguments(acl: &AclBinding) -> String {
    // A bare name that contains a colon would be parsed as a full principal.
    let name = acl.principal.strip_prefix("User:").filter(|name| !name.contains(':'));
    let name = name.unwrap_or(&acl.principal);
    let mut output = format!(
        "{} --operation {}",
        shell::option("--principal", name),
        operation_name(acl.operation)
    );
    let kind = ResourceType::ALL.into_iter().find(|kind| kind.code() == acl.resource_type);
    // Writing to a string cannot fail.
    let _ = match kind {
        None | Some(ResourceType::Cluster) => write!(output, " --cluster"),
        Some(kind) => write!(output, " {}", shell::option(option(kind), &acl.resource_name)),
    };
    if acl.pattern_type == PREFIXED {
        output.push_str(" --prefixed");
    }
    if &*acl.host != WILDCARD {
        let _ = write!(output, " {}", shell::option("--host", &acl.host));
    }
    if acl.permission_type != ALLOW {
        output.push_str(" --deny");
    }
    output
}

/// The option for a kind of resource.
fn option(kind: ResourceType) -> &'static str {
    match kind {
        ResourceType::Topic => "--topic",
        ResourceType::Group => "--group",
        ResourceType::Cluster => "--cluster",
        ResourceType::TransactionalId => "--transactional-id",
        ResourceType::DelegationToken => "--delegation-token",
        ResourceType::User => "--token-owner",
    }
}
