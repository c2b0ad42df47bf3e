//! UnregisterBroker: removes the registration of a decommissioned broker.

use broker_security::context::RequestContext;
use controller::command::UnregisterBroker;
use protocol_codec::BrokerId;
use protocol_codec::messages::unregister_broker::{Request, Response};

use crate::handlers::submit::{code_and_message, submit};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let command = UnregisterBroker { broker_id: BrokerId(request.broker_id) };
    let result = submit(broker, context, command).await.flatten();
    let (error_code, error_message) = code_and_message(result);
    Response { error_code, error_message, ..Default::default() }
}
