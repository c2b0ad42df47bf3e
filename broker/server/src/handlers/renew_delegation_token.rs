//! RenewDelegationToken: extends a token's expiry, up to its maximum lifetime.

use broker_security::context::RequestContext;
use controller::ApiError;
use controller::command::TokenChange;
use protocol_codec::messages::renew_delegation_token::{Request, Response};

use crate::handlers::delegation_tokens::{change, error_timestamp};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let max_ms = broker.config().sasl.delegation_tokens.expiry_time_ms;
    let requested = Some(request.renew_period_ms).filter(|requested| *requested > 0);
    let renew = TokenChange::Renew { period_ms: requested.unwrap_or(max_ms).min(max_ms) };
    match change(broker, context, &request.hmac, renew).await {
        Ok(expiry_timestamp_ms) => Response { expiry_timestamp_ms, ..Response::default() },
        Err(ApiError { code, .. }) => {
            let expiry_timestamp_ms = error_timestamp(code);
            Response { error_code: code.into(), expiry_timestamp_ms, ..Response::default() }
        }
    }
}
