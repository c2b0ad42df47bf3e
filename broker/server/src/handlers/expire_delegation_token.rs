//! ExpireDelegationToken: shortens a token's lifetime or expires it immediately.

use broker_security::context::RequestContext;
use controller::ApiError;
use controller::command::TokenChange;
use protocol_codec::messages::expire_delegation_token::{Request, Response};

use crate::handlers::delegation_tokens::{change, error_timestamp};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let end = match request.expiry_time_period_ms {
        ..0 => TokenChange::Remove,
        period_ms => TokenChange::Expire { period_ms },
    };
    match change(broker, context, &request.hmac, end).await {
        Ok(expiry_timestamp_ms) => Response { expiry_timestamp_ms, ..Response::default() },
        Err(ApiError { code, .. }) => {
            let expiry_timestamp_ms = error_timestamp(code);
            Response { error_code: code.into(), expiry_timestamp_ms, ..Response::default() }
        }
    }
}
