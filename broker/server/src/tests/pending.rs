//! Tests of the queue of a connection's in-flight requests.

use std::task::Waker;

use broker_security::context::RequestContext;

use crate::run::testing::TestNode;
use broker_data_plane::connection::pending::InFlightRequests;
use broker_data_plane::dispatch::running::InFlightRequest;
use broker_data_plane::dispatch::running::RequestTrace;
use broker_data_plane::response::RequestFuture;
use broker_data_plane::response::Response;
use broker_data_plane::response::{CompletedRequest, Fault, Reply};
use broker_transport::output::Output;
use protocol_codec::ApiKey;
use std::task::Context;

#[tokio::test(flavor = "multi_thread")]
async fn no_response_follows_a_missing_one() {
    let node = TestNode::start(&[]).await;
    let net = node.net();
    let context = RequestContext::internal(ApiKey::Produce, 9);
    let mut requests = InFlightRequests::new(&net.waiting, &context.connection, node.broker());
    let later = CompletedRequest::from(Reply::Response(Response::bare(b"later")));
    for result in [Err(Fault::SlowValidation), Ok(later)] {
        let api = broker_data_plane::api::find(ApiKey::Produce).unwrap();
        let metrics = node.broker().metrics();
        let future = Box::pin(std::future::ready(result));
        let request = InFlightRequest::new(api, 0, metrics, RequestTrace::new(&context), future);
        requests.start(request, &mut Context::from_waker(Waker::noop()));
    }
    let mut output = Output::default();
    // A connection calls it once more before it closes.
    for fails in [true, false] {
        assert_eq!(requests.take_finished(&mut output, &net.response_budget).is_err(), fails);
    }
    assert!(output.is_empty());
    drop(requests);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_starts_behind_a_failed_one() {
    let node = TestNode::start(&[]).await;
    let broker = node.broker();
    let context = RequestContext::internal(ApiKey::Produce, 9);
    let api = broker_data_plane::api::find(ApiKey::Produce).unwrap();
    let mut requests = InFlightRequests::new(&node.net().waiting, &context.connection, broker);
    for fails in [false, true] {
        let future: RequestFuture<'_> = Box::pin(async move {
            if !fails {
                std::future::pending::<()>().await;
            }
            Err(Fault::SlowValidation)
        });
        let request =
            InFlightRequest::new(api, 0, broker.metrics(), RequestTrace::new(&context), future);
        requests.start(request, &mut Context::from_waker(Waker::noop()));
        assert_eq!(requests.may_start(&ApiKey::Produce.code().to_be_bytes()), !fails);
    }
    drop(requests);
    node.stop().await;
}
