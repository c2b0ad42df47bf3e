//! Explains to an operator why an operation is allowed or denied.

use std::collections::HashSet;
use std::fmt::Write as _;
use std::net::IpAddr;

use broker_client::admin::acls::operation_name;
use broker_common::principal::Principal;
use broker_config::Exceptions;
use broker_security::audit::Rule;
use broker_security::standard;
use broker_security::standard::{AclIndex, Client, Found};
use broker_security::{Decision, Operation, ResourceType};
use controller::acl::{ALLOW, AclBinding, LITERAL, PREFIXED, WILDCARD};
use controller::image::security::AclsImage;

/// The maximum number of near-miss ACLs to show.
const HINTS_MAX: usize = 5;

/// The ACLs and authorizer configs that a broker reported.
#[derive(Debug)]
pub(super) enum Known {
    NoAuthorizer,
    Acls {
        acls: Vec<AclBinding>,
        /// This field and the next are `None` if the broker hides the config.
        super_users: Option<HashSet<Principal>>,
        everyone_if_no_acl_found: Option<bool>,
    },
}

#[derive(Clone, Debug)]
pub(super) struct Question {
    pub(super) principal: Principal,
    pub(super) address: IpAddr,
    pub(super) operation: Operation,
    pub(super) kind: ResourceType,
    pub(super) name: String,
}

/// Returns whether the operation is allowed, and an explanation. `broker` is the `-b` option for suggested commands.
pub(super) fn explain(known: &Known, question: &Question, broker: &str) -> (bool, String) {
    let (acls, super_users, everyone) = match known {
        Known::NoAuthorizer => {
            let said = "Yes: authorizer.class.name is not set, so all operations are allowed.\n";
            return (true, said.to_owned());
        }
        Known::Acls { acls, super_users, everyone_if_no_acl_found } => {
            (acls, super_users, *everyone_if_no_acl_found)
        }
    };
    let is_super = super_users.as_ref().is_some_and(|users| users.contains(&question.principal));
    let exceptions = Exceptions {
        super_users: HashSet::new(),
        everyone_if_no_acl_found: everyone.unwrap_or(false),
    };
    let index = index(acls);
    let found = index.find(question.client(), question.operation, question.kind, &question.name);
    let rule = if is_super { Rule::SuperUser } else { standard::judge(&exceptions, found) };
    let may = rule.decision() == Decision::Allowed;
    if !may && question.is_of_writers(&exceptions, &index) {
        let who = &question.principal;
        let said = format!("Yes: {who} may write to a topic, which implies IdempotentWrite.\n");
        return (true, said);
    }
    let mut said = answer(question, rule);
    if may {
        if !is_super {
            said.push_str(&question.group_forgotten(&exceptions, &index, broker));
        }
        return (may, said);
    }
    if let Rule::Acl(acl) = rule {
        let _ = write!(said, "To remove that ACL:\n  {}\n", command(acl, "remove", broker));
        return (may, said);
    }
    let him = question.principal.to_string();
    let is_known = acls.iter().any(|acl| *acl.principal == *him);
    acls.iter()
        // If the principal has no ACLs, its name may be misspelled, so consider other principals' ACLs too.
        .filter(|acl| !is_known || *acl.principal == *him)
        .filter_map(|acl| question.nearly(acl))
        .take(HINTS_MAX)
        .for_each(|hint| said.push_str(&hint));
    let _ = write!(said, "To allow it:\n  {}\n", command(&question.wanted(), "add", broker));
    if super_users.is_none() {
        said.push_str(
            "It is allowed if the user is in super.users, which this broker does not reveal.\n",
        );
    }
    if everyone.is_none() && found == Found::NoAcl {
        said.push_str(
            "It is also allowed if allow.everyone.if.no.acl.found is true, which this broker does not reveal.\n",
        );
    }
    (may, said)
}

fn answer(question: &Question, rule: Rule<'_>) -> String {
    let Question { principal, operation, kind, name, .. } = question;
    let what = match kind {
        ResourceType::Cluster => "the cluster".to_owned(),
        kind => format!("{} {name}", option(*kind).trim_start_matches('-')),
    };
    let what = format!("{} {what}", operation_name(operation.code()));
    match rule {
        Rule::SuperUser => format!("Yes: {principal} is one of super.users.\n"),
        Rule::DefaultAllow => format!(
            "Yes: {principal} may {what} because the resource has no ACLs and \
             allow.everyone.if.no.acl.found is true.\n"
        ),
        Rule::Acl(acl) if acl.permission_type == ALLOW => {
            format!("Yes: {principal} may {what} because of this ACL:\n  {}\n", arguments(acl))
        }
        Rule::Acl(acl) => {
            format!(
                "No: {principal} may not {what} because this deny ACL overrides any allow ACL:\n  {}\n",
                arguments(acl)
            )
        }
        Rule::DefaultDeny | Rule::NotReady => {
            format!("No: {principal} may not {what}: no ACL allows it.\n")
        }
    }
}

impl Question {
    fn client(&self) -> Client<'_> {
        Client { principal: &self.principal, address: self.address }
    }

    /// Returns whether this checks IdempotentWrite and the user may write to some topic, which implies it (KIP-679).
    fn is_of_writers(&self, exceptions: &Exceptions, index: &AclIndex) -> bool {
        let asked = (self.operation, self.kind);
        asked == (Operation::IdempotentWrite, ResourceType::Cluster)
            && standard::allow_any(
                exceptions,
                index,
                self.client(),
                Operation::Write,
                ResourceType::Topic,
            )
    }

    /// Returns an ACL that would allow the operation.
    fn wanted(&self) -> AclBinding {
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

    fn is_allowed_by(&self, acl: AclBinding) -> bool {
        let index = index(&[acl]);
        let found = index.find(self.client(), self.operation, self.kind, &self.name);
        standard::judge(&Exceptions::default(), found).decision() == Decision::Allowed
    }

    /// Returns a hint if changing one field of `acl` would allow the operation.
    fn nearly(&self, acl: &AclBinding) -> Option<String> {
        let wanted = self.wanted();
        let with = |change: &dyn Fn(&mut AclBinding)| {
            let mut changed = acl.clone();
            change(&mut changed);
            self.is_allowed_by(changed)
        };
        let prefix = &*acl.resource_name;
        let why = if with(&|acl| acl.principal = wanted.principal.clone()) {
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
        Some(format!("This ACL nearly allows it, but it {why}:\n  {}\n", arguments(acl)))
    }

    /// Returns a hint if the user may read the topic but no group, which most consumers also need.
    fn group_forgotten(&self, exceptions: &Exceptions, index: &AclIndex, broker: &str) -> String {
        let reads = (self.operation, self.kind) == (Operation::Read, ResourceType::Topic);
        let (read, group) = (Operation::Read, ResourceType::Group);
        if !reads || standard::allow_any(exceptions, index, self.client(), read, group) {
            return String::new();
        }
        let any = AclBinding {
            resource_type: group.code(),
            resource_name: WILDCARD.into(),
            ..self.wanted()
        };
        format!(
            "To consume in a group, the user also needs Read on the group, but has it on no group:\n  {}\n",
            command(&any, "add", broker)
        )
    }
}

fn index(acls: &[AclBinding]) -> AclIndex {
    let acls: AclsImage = acls.iter().cloned().collect();
    AclIndex::default().following(&AclsImage::default(), &acls)
}

fn command(acl: &AclBinding, action: &str, broker: &str) -> String {
    format!("barnabas acl {action}{broker} {}", arguments(acl))
}

/// Formats an ACL as arguments for `barnabas acl add`.
fn arguments(acl: &AclBinding) -> String {
    // A bare name that contains a colon would be parsed as a full principal.
    let name = acl.principal.strip_prefix("User:").filter(|name| !name.contains(':'));
    let name = name.unwrap_or(&acl.principal);
    let mut said = format!("--user {} --operation {}", quoted(name), operation_name(acl.operation));
    let kind = ResourceType::ALL.into_iter().find(|kind| kind.code() == acl.resource_type);
    // Writing to a string cannot fail.
    let _ = match kind {
        None | Some(ResourceType::Cluster) => write!(said, " --cluster"),
        Some(kind) => write!(said, " {} {}", option(kind), quoted(&acl.resource_name)),
    };
    if acl.pattern_type == PREFIXED {
        said.push_str(" --prefixed");
    }
    if &*acl.host != WILDCARD {
        let _ = write!(said, " --host {}", quoted(&acl.host));
    }
    if acl.permission_type != ALLOW {
        said.push_str(" --deny");
    }
    said
}

/// The option for a kind of resource.
fn option(kind: ResourceType) -> &'static str {
    match kind {
        ResourceType::Topic => "--topic",
        ResourceType::Group => "--group",
        ResourceType::Cluster => "--cluster",
        ResourceType::TransactionalId => "--transactional-id",
        ResourceType::DelegationToken => "--delegation-token",
        ResourceType::User => "--user-principal",
    }
}

/// Quotes text as one shell word.
fn quoted(text: &str) -> String {
    let is_plain = |c: char| c.is_alphanumeric() || "-_.:/=@,".contains(c);
    if !text.is_empty() && text.chars().all(is_plain) {
        return text.to_owned();
    }
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests;
