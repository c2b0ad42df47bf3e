//! Generates the code that wraps each handler from its row of the [API table](crate::api).

/// Generates `handler(key)`, which returns the [`Handler`](crate::broker::Handler) of an API if it belongs to
/// `$own_group`. Pass this macro to [`api_table`](crate::api_table) in the parent of the handlers' modules.
#[macro_export]
macro_rules! dispatch_table {
    ($own_group:ident; $($key:ident $min:literal..=$max:literal $group:ident::$module:ident $serves:ident $runs:ident
        $([$cost:ident])? $($waits:ident)? => $check:ident $args:tt;)*) => {
        pub(crate) fn handler(key: ::protocol_codec::ApiKey) -> Option<$crate::broker::Handler> {
            #[allow(unreachable_patterns, reason = "the table may serve every API")]
            match key {
                $(::protocol_codec::ApiKey::$key => {
                    $crate::dispatch_table!(@row $own_group $group $module $serves [$($cost)?] $check $args)
                })*
                _ => None,
            }
        }
    };
    (@row data admin $($row:tt)*) => { None };
    (@row admin data $($row:tt)*) => { None };
    (@row $own_group:ident $group:ident $module:ident $serves:ident $cost:tt $check:ident $args:tt) => {
        Some(|broker, context, reader, request_bytes| Box::pin(async move {
            let cost = &$crate::dispatch_table!(@cost $cost);
            let mut request = ::protocol_codec::messages::$module::Request::default();
            let mut admission = $crate::dispatch::cost::admit(broker, &context, cost, reader, &mut request).await?;
            $crate::dispatch_table!(@authorize $check $args $module (broker context request request_bytes));
            let handler = ::std::pin::pin!($module::handle(broker, &context, request));
            let response = admission.run(broker, cost, handler).await;
            let serves = $crate::api::Serves::$serves;
            let completed = $crate::dispatch::finish(broker, &context, request_bytes, response, serves)?;
            Ok(admission.finish(completed))
        }))
    };
    (@cost []) => { $crate::dispatch::cost::Cost::DEFAULT };
    (@cost [$cost:ident]) => { $crate::dispatch::cost::Cost::$cost };
    (@authorize unchecked $reason:literal $module:ident $request:tt) => {};
    (@authorize handler $actions:tt $module:ident $request:tt) => {};
    (@authorize $operation:ident $kind:ident $module:ident
        ($broker:ident $context:ident $request:ident $request_bytes:ident)) => {
        let resource = $crate::dispatch_table!(@resource $kind $request);
        if !$broker.allows(&$context, ::broker_security::Operation::$operation, resource) {
            let error_code = resource.denied().into();
            #[allow(clippy::needless_update, reason = "some responses have no other fields")]
            let response = ::protocol_codec::messages::$module::Response { error_code, ..Default::default() };
            return $crate::dispatch::deny($broker, &$context, $request_bytes, response);
        }
    };
    (@resource Cluster $request:ident) => { ::broker_security::Resource::Cluster };
    (@resource Group $request:ident) => { ::broker_security::Resource::Group(&$request.group_id) };
}
