//! The registration of the private JSON APIs, and the checks that they share. Kafka has no such APIs.

mod console_api;

use broker_balancer::BalancerApi;
use broker_client::json_api::{JsonResponse as _, parse_request};
use broker_component::{BodyGuard, Caller, JsonApi};
use broker_mirror::MirrorApi;
use broker_registry::RegistryApi;
use broker_restore::{Node, TierApi};
use broker_schedule::ScheduleApi;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use bytes::Bytes;
use controller::ApiError;
use protocol_codec::messages;

use self::console_api::ConsoleApi;
use crate::features::Features;
use crate::handlers::submit::denied;
use broker_data_plane::broker::Broker;
use broker_data_plane::share::persister;

/// Defines the handler module of each API from an expression for its [`JsonApi`].
macro_rules! json_apis {
    (|$broker:ident| $($module:ident => $api:expr,)*) => {$(
        pub(crate) mod $module {
            use super::*;

            pub(crate) async fn handle(
                $broker: &Broker,
                context: &RequestContext,
                request: messages::$module::Request,
            ) -> messages::$module::Response {
                let sender = Sender { broker: $broker, context };
                messages::$module::Response::from_result(sender.serve($api, &request.body).await)
            }
        }
    )*};
}

json_apis! { |broker|
    balancer => BalancerApi(broker.controller()),
    console => ConsoleApi(broker),
    mirror => MirrorApi(&Features::of(broker).mirroring),
    registry => RegistryApi(&Features::of(broker).registry),
    schedule => ScheduleApi { node: broker.node(), scheduler: broker.scheduler() },
    tier => TierApi(restore_node(broker)),
}

fn restore_node(broker: &Broker) -> Option<Node<'_>> {
    Some(Node {
        tier: broker.tier()?,
        transport: broker.node().transport.as_deref()?,
        groups: broker.groups(),
        scheduler: broker.scheduler(),
        features: Features::of(broker).topic_backups(),
        client_for: Box::new(|id| broker.inter_broker_client(id)),
        change_share: Box::new(|key, request| {
            let context = broker.share_context().clone();
            Box::pin(async move {
                persister::change(&context, &key, &request).await.map_err(|it| it.code)
            })
        }),
        create_topic: Box::new(|name| broker.auto_topics().create([name], None)),
    })
}

/// The sender of one request.
struct Sender<'a> {
    broker: &'a Broker,
    context: &'a RequestContext,
}

impl Sender<'_> {
    async fn serve<A: JsonApi>(&self, api: A, body: &[u8]) -> Result<Bytes, ApiError> {
        A::GUARDS.iter().try_for_each(|guard| self.check(*guard, body.len()))?;
        let request = parse_request(body)?;
        if let Some(operation) = A::operation(&request) {
            self.authorize(operation, Resource::Cluster)?;
        }
        // A request that fails may still have made a part of its change.
        if let Some(change) = A::change(&request) {
            let connection = &self.context.connection;
            tracing::info!(
                "{} from {} requested {change}",
                connection.principal(),
                connection.peer.ip()
            );
        }
        api.execute(self, request).await
    }

    fn check(&self, guard: BodyGuard, bytes: usize) -> Result<(), ApiError> {
        let is_broker =
            || self.broker.would_allow(self.context, Operation::ClusterAction, Resource::Cluster);
        match guard {
            BodyGuard::Describe | BodyGuard::ClientSize(..) if is_broker() => Ok(()),
            BodyGuard::Describe => self.authorize(Operation::Describe, Resource::Cluster),
            BodyGuard::Size(max, advice) | BodyGuard::ClientSize(max, advice) if bytes > max => {
                Err(ApiError::invalid(format!(
                    "the request has {bytes} bytes, but the limit is {max}; {advice}"
                )))
            }
            BodyGuard::Size(..) | BodyGuard::ClientSize(..) => Ok(()),
        }
    }
}

impl Caller for Sender<'_> {
    fn context(&self) -> &RequestContext {
        self.context
    }

    fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<(), ApiError> {
        let is_allowed = self.broker.allows(self.context, operation, resource);
        is_allowed.then_some(()).ok_or_else(|| denied(resource))
    }

    fn is_visible(&self, operation: Operation, resource: Resource<'_>) -> bool {
        self.broker.is_visible(self.context, operation, resource)
    }

    fn pending_restore(&self) -> Option<String> {
        self.broker.pending_restore().map(|reason| reason.to_string())
    }
}
