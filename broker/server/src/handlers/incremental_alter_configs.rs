//! IncrementalAlterConfigs: sets, deletes, appends to or subtracts from individual configs (KIP-339).

use std::sync::Arc;

use broker_config::alter::{AlterConfigError, WRONG_BROKER_FOR_LOGGERS, check_is_local_broker};
use broker_replication::error_mapping::ToErrorCode as _;
use broker_security::changes::log_changes;
use broker_security::context::RequestContext;
use broker_security::{Operation, Resource};
use controller::ApiError;
use controller::command::{ConfigChange, ConfigOperation, ConfigOperations};
use protocol_codec::ErrorCode;
use protocol_codec::messages::incremental_alter_configs::{
    AlterConfigsResource, AlterConfigsResourceResponse, AlterableConfig, Request, Response,
};

use crate::handlers::alter_configs::{alter, resource_of};
use crate::handlers::describe_configs::BROKER_LOGGER;
use crate::handlers::submit::{code_and_message, denied};
use broker_data_plane::broker::Broker;

pub(crate) async fn handle(
    broker: &Broker,
    context: &RequestContext,
    request: Request,
) -> Response {
    let persistent = request.resources.iter().filter(|resource| !is_logger(resource));
    let changes = persistent.map(|resource| change(broker, context, resource)).collect();
    let mut results = alter(broker, context, changes, request.validate_only).await.into_iter();
    let to_response = |resource: &AlterConfigsResource| {
        let result = if is_logger(resource) {
            alter_loggers(broker, context, resource, request.validate_only)
        } else {
            results.next().unwrap_or_else(|| Err(ApiError::bare(ErrorCode::UnknownServerError)))
        };
        let (error_code, error_message) = code_and_message(result);
        AlterConfigsResourceResponse {
            error_code,
            error_message,
            resource_type: resource.resource_type,
            resource_name: resource.resource_name.clone(),
        }
    };
    let responses = request.resources.iter().map(to_response).collect();
    Response { responses, ..Default::default() }
}

/// Log levels are local to this process and are not stored in the cluster metadata.
fn is_logger(resource: &AlterConfigsResource) -> bool {
    resource.resource_type == BROKER_LOGGER
}

fn alter_loggers(
    broker: &Broker,
    context: &RequestContext,
    resource: &AlterConfigsResource,
    validate_only: bool,
) -> Result<(), ApiError> {
    if !broker.allows(context, Operation::AlterConfigs, Resource::Cluster) {
        return Err(denied(Resource::Cluster));
    }
    let rejected = |error: AlterConfigError| ApiError::new(error.error_code(), error.to_string());
    check_is_local_broker(&resource.resource_name, broker.node_id(), WRONG_BROKER_FOR_LOGGERS)
        .map_err(rejected)?;
    let mut levels = Vec::with_capacity(resource.configs.len());
    for config in &resource.configs {
        match operation(config)? {
            (_, ConfigOperation::Set(_)) => levels.push((&*config.name, config.value.as_deref())),
            (_, ConfigOperation::Delete) => levels.push((&*config.name, None)),
            (_, ConfigOperation::Append(_)) => return Err(unsupported_logger_operation("APPEND")),
            (_, ConfigOperation::Subtract(_)) => {
                return Err(unsupported_logger_operation("SUBTRACT"));
            }
        }
    }
    broker.log_levels().alter(&levels, true).map_err(|error| rejected(error.into()))?;
    if !validate_only {
        // The line precedes the change, which may disable the log of changes.
        let describe = |(logger, level): &(&str, Option<&str>)| {
            format!("set the level of logger {logger} to {}", level.unwrap_or("its default"))
        };
        log_changes(context, &levels.iter().map(describe).collect::<Vec<_>>());
    }
    broker.log_levels().alter(&levels, validate_only).map_err(|error| rejected(error.into()))
}

fn unsupported_logger_operation(operation: &str) -> ApiError {
    let text = format!("{operation} operation is not allowed for the BROKER_LOGGER resource");
    ApiError::new(ErrorCode::InvalidRequest, text)
}

fn change(
    broker: &Broker,
    context: &RequestContext,
    resource: &AlterConfigsResource,
) -> Result<ConfigChange, ApiError> {
    let named = resource_of(broker, context, resource.resource_type, &resource.resource_name)?;
    let mut names: Vec<&str> = resource.configs.iter().map(|config| &*config.name).collect();
    names.sort_unstable();
    if names.windows(2).any(|pair| pair.first() == pair.last()) {
        let text = "Error due to duplicate config keys";
        return Err(ApiError::new(ErrorCode::InvalidRequest, text));
    }
    let operations = resource.configs.iter().map(operation).collect::<Result<_, _>>()?;
    Ok(ConfigChange { resource: named, operations: ConfigOperations::Incremental(operations) })
}

fn operation(config: &AlterableConfig) -> Result<(Arc<str>, ConfigOperation), ApiError> {
    let value = config.value.as_ref().map(|value| Arc::<str>::from(&**value));
    let operation = match config.config_operation {
        0 => ConfigOperation::Set(value),
        1 => ConfigOperation::Delete,
        2 => ConfigOperation::Append(value),
        3 => ConfigOperation::Subtract(value),
        other => {
            let text = format!("Unknown operation type {other}");
            return Err(ApiError::new(ErrorCode::InvalidRequest, text));
        }
    };
    Ok((Arc::from(&*config.name), operation))
}
