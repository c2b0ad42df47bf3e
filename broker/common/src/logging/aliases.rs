//! Maps logger names such as `broker::group` to the crates that hold the modules.
//!
//! A log line's target is its module path, such as `broker_coordinator::group`. Operators need not know which crate holds a
//! module. The name `broker` needs no alias, because a filter matches every target that starts with it.

/// The crates with several top-level modules that a `broker::` name can refer to.
const CRATES: [&str; 4] =
    ["node_common", "broker_coordinator", "broker_data_plane", "broker_server"];

/// Returns the comma-separated filter `directives`, followed in place by the aliases of each `broker::` name.
pub(super) fn expand(directives: &str) -> String {
    let mut expanded = Vec::new();
    for directive in directives.split(',') {
        expanded.push(directive.to_owned());
        let Some(rest) = directive.trim().strip_prefix("broker::") else { continue };
        expanded.push(format!("broker_{rest}"));
        expanded.extend(CRATES.map(|name| format!("{name}::{rest}")));
        if let Some(level) = rest.strip_prefix("net=") {
            expanded
                .push(format!("broker_data_plane::connection={level},broker_transport={level}"));
        }
        if let Some(level) = rest.strip_prefix("http=") {
            expanded.push(format!("broker_console={level}"));
        }
    }
    // This crate logs every retry. Its callers log the final error, without credentials.
    expanded.push("object_store=off".to_owned());
    expanded.join(",")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logger_names_cover_the_crates_that_hold_them() {
        let expanded = expand("info,broker::group=debug,broker::config=warn,broker::net=trace");
        let directives: Vec<_> = expanded.split(',').collect();
        assert_eq!(directives[0], "info");
        for alias in
            ["broker_coordinator::group=debug", "broker_config=warn", "broker_transport=trace"]
        {
            assert!(directives.contains(&alias), "{alias} is missing from {expanded}");
        }
        assert!(expand("broker::http=warn").contains(",broker_console=warn,"));
    }
}
