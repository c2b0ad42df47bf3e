//! Authorizes requests. A subject has the ACLs of its topic, and a whole context has those of the cluster.

use std::fmt;

use broker_security::{Operation, Purpose, Resource};

use super::route::{Action, Route};
use crate::error::{Result, fail};
use crate::subject;

/// The authenticated sender of a request.
#[derive(Clone, Copy)]
pub struct Caller<'a> {
    /// The principal, such as `User:alice`.
    pub principal: &'a str,
    /// Returns whether the authorizer allows an operation for the principal.
    pub allows: &'a dyn Fn(Operation, Resource<'_>, Purpose) -> bool,
}

impl fmt::Debug for Caller<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Caller").field("principal", &self.principal).finish_non_exhaustive()
    }
}

impl Caller<'_> {
    /// Checks the permission for the subject in the path. Routes without one filter their results instead.
    pub(super) fn authorize(&self, route: &Route<'_>) -> Result<()> {
        let subject = route.subject.as_str();
        match route.action {
            Action::Register => self.require(Operation::Write, subject),
            Action::DeleteSubject | Action::DeleteVersion => {
                self.require(Operation::Delete, subject)
            }
            Action::Set(_) | Action::Unset(_) | Action::DeleteContext => {
                self.require(Operation::AlterConfigs, subject)
            }
            _ if subject::topic(subject).is_none() => Ok(()),
            Action::Get(_) if self.may(Operation::DescribeConfigs, subject, Purpose::Filter) => {
                Ok(())
            }
            _ => self.require_read(subject),
        }
    }

    pub(crate) fn may_read(&self, subject: &str) -> bool {
        self.may(Operation::Read, subject, Purpose::Filter)
            || self.may(Operation::Write, subject, Purpose::Filter)
    }

    pub(super) fn require_read(&self, subject: &str) -> Result<()> {
        if self.may_read(subject) { Ok(()) } else { self.require(Operation::Read, subject) }
    }

    pub(super) fn require(&self, operation: Operation, subject: &str) -> Result<()> {
        if !self.may(operation, subject, Purpose::Act) {
            let resource = subject::topic(subject)
                .map_or_else(|| "cluster".to_owned(), |topic| format!("topic '{topic}'"));
            fail!(
                FORBIDDEN,
                "{} needs the permission {operation:?} on the {resource}.",
                self.principal
            );
        }
        Ok(())
    }

    fn may(&self, operation: Operation, subject: &str, purpose: Purpose) -> bool {
        (self.allows)(
            operation,
            subject::topic(subject).map_or(Resource::Cluster, Resource::Topic),
            purpose,
        )
    }
}
