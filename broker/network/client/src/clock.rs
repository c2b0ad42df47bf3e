//! The extension of ApiVersions with which a Barnabas broker reports its time.

use protocol_codec::messages::api_versions;

/// Returns the request for the state of a broker's clock. It needs version 3 or later.
pub fn clock_request() -> api_versions::Request {
    api_versions::Request {
        client_software_name: "barnabas".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        barnabas_check_clock: true,
        ..Default::default()
    }
}
