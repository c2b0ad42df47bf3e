//! DescribeAcls: returns the ACLs that match a filter, grouped by resource.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker_security::context::RequestContext;
use controller::acl::{AclBinding, AclBindingFilter};
use protocol_codec::messages::describe_acls::{
    AclDescription, DescribeAclsResource, Request, Response,
};
use protocol_codec::{ErrorCode, StrBytes};

use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    _context: &RequestContext,
    request: Request,
) -> Response {
    if broker.config().authorizer.is_none() {
        let message = StrBytes::from_static("No Authorizer is configured on the broker");
        return failed(ErrorCode::SecurityDisabled, message);
    }
    let text = |text: &Option<StrBytes>| text.as_deref().map(Arc::from);
    let filter = AclBindingFilter {
        resource_type: request.resource_type_filter,
        resource_name: text(&request.resource_name_filter),
        pattern_type: request.pattern_type_filter,
        principal: text(&request.principal_filter),
        host: text(&request.host_filter),
        operation: request.operation,
        permission_type: request.permission_type,
    };
    let image = broker.image();
    let mut matching: Vec<&AclBinding> =
        image.acls.matching(&filter).into_iter().map(|entry| &entry.binding).collect();
    matching.sort_unstable();
    Response { resources: by_resource(&matching), ..Response::default() }
}

fn failed(error: ErrorCode, message: StrBytes) -> Response {
    Response { error_code: error.into(), error_message: Some(message), ..Response::default() }
}

fn by_resource(matching: &[&AclBinding]) -> Vec<DescribeAclsResource> {
    let mut resources: BTreeMap<(i8, &str, i8), Vec<AclDescription>> = BTreeMap::new();
    for acl in matching {
        let described = AclDescription {
            principal: StrBytes::from(&*acl.principal),
            host: StrBytes::from(&*acl.host),
            operation: acl.operation,
            permission_type: acl.permission_type,
        };
        let resource = (acl.resource_type, &*acl.resource_name, acl.pattern_type);
        resources.entry(resource).or_default().push(described);
    }
    let resource = |((resource_type, name, pattern_type), acls)| DescribeAclsResource {
        resource_type,
        resource_name: StrBytes::from(name),
        pattern_type,
        acls,
    };
    resources.into_iter().map(resource).collect()
}
