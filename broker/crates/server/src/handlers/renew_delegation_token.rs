//! RenewDelegationToken: extends a token's expiry, up to its maximum lifetime.

use broker_security::context::RequestContext;
use controller::ApiError;
use controller::command::TokenChange;
use protocol_codec::messages::renew_delegation_token::{Request, Response};

use crate::broker::Broker;
use crate::handlers::delegation_tokens::{change, no_time};

pub async fn handle(broker: &Broker, context: &RequestContext, request: Request) -> Response {
    let most = broker.config().sasl.delegation_tokens.expiry_time_ms;
    let wanted = Some(request.renew_period_ms).filter(|wanted| *wanted > 0);
    let renew = TokenChange::Renew { period_ms: wanted.unwrap_or(most).min(most) };
    match change(broker, context, &request.hmac, renew).await {
        Ok(expiry_timestamp_ms) => Response { expiry_timestamp_ms, ..Response::default() },
        Err(ApiError { code, .. }) => {
            let expiry_timestamp_ms = no_time(code);
            Response { error_code: code.into(), expiry_timestamp_ms, ..Response::default() }
        }
    }
}
