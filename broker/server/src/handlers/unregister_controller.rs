//! UnregisterController: removes the registration of a decommissioned controller.

use broker_security::context::RequestContext;
use controller::command::UnregisterController;
use protocol_codec::BrokerId;
use protocol_codec::messages::unregister_controller::{Request, Response};

use crate::handlers::submit::{code_and_message, submit};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let command = UnregisterController { controller_id: BrokerId(request.controller_id) };
    let result = submit(broker, context, command).await.flatten();
    let (error_code, error_message) = code_and_message(result);
    Response { error_code, error_message, ..Default::default() }
}
