//! The private APIs of features, whose requests and responses have JSON bodies. Kafka has no such APIs.
//!
//! The server applies the size limit, authorizes the request and logs a change before it calls [`JsonApi::execute`].

use broker_client::json_api::JsonRequest;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use bytes::Bytes;
use controller::ApiError;

/// The request handling of one private API.
pub trait JsonApi: Sync {
    /// The body of a request.
    type Request: JsonRequest;

    /// The checks that precede the parsing of a body. An API needs at least one that applies to any client.
    const GUARDS: &'static [BodyGuard];

    /// Returns the operation on the cluster that `request` needs, or `None` if [`JsonApi::execute`] authorizes it.
    fn operation(request: &Self::Request) -> Option<Operation>;

    /// Describes the change in `request`, to follow "requested" in the log. Returns `None` for no log line.
    fn change(_request: &Self::Request) -> Option<String> {
        None
    }

    /// Executes an authorized request, and returns the body of the response.
    ///
    /// # Errors
    /// The error code and the message of the response.
    fn execute(
        &self,
        caller: &dyn Caller,
        request: Self::Request,
    ) -> impl Future<Output = Result<Bytes, ApiError>> + Send;
}

/// A check that keeps untrusted input away from the parser. A broker is any principal with `ClusterAction`.
#[derive(Clone, Copy, Debug)]
pub enum BodyGuard {
    /// A principal other than a broker needs `Describe` on the cluster, which `Alter` implies.
    Describe,
    /// The size limit of all bodies in bytes, and the advice for a larger one.
    Size(usize, &'static str),
    /// Like [`BodyGuard::Size`], for principals other than brokers.
    ClientSize(usize, &'static str),
}

/// The sender of a request, and its access to this broker.
pub trait Caller: Sync {
    /// Returns the connection and the header of the request.
    fn context(&self) -> &RequestContext;

    /// Checks that the sender may perform `operation` on `resource`.
    ///
    /// # Errors
    /// Kafka's authorization error for the type of `resource`.
    fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ApiError>;

    /// Returns whether a listing may include `resource`.
    fn is_visible(&self, operation: Operation, resource: Resource<'_>) -> bool;

    /// Returns the reason that applications must wait for a restore of the cluster, if they must.
    fn pending_restore(&self) -> Option<String>;
}
