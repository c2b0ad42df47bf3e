//! Repeats the admin, config and tool scenarios on a broker whose dedicated controller has other static configs.

use tests::dedicated::DedicatedCluster;

use super::assert_same;

/// The name prefixes of the repeated tests.
const REPEATED: &[&str] = &[
    "api::alter_",
    "api::create_",
    "api::delete_",
    "api::describe_",
    "api::elect_leaders",
    "api::incremental_alter_configs",
    "api::list_config_resources",
    "api::list_partition_reassignments",
    "api::metadata",
    "api::unregister_broker",
    "commands::",
    "ecosystem::tools::configs",
    "ecosystem::tools::features",
    "ecosystem::tools::topics",
];

/// The transcripts of these tests contain the ID of the controller.
const EXCLUDED: &str = "api::describe_quorum";

/// Configs that must have no effect on a dedicated controller.
const ON_CONTROLLER: &[(&str, &str)] = &[
    ("auto.create.topics.enable", "false"),
    ("log.retention.ms", "777777"),
    ("message.max.bytes", "77777"),
    ("num.replica.fetchers", "16"),
];

/// Asserts that `scenario` returns the transcript of a combined node, if the current test is one of the repeated ones.
/// Both nodes get `configs`.
pub(super) fn repeat(combined: &str, configs: &[(&str, &str)], scenario: &dyn Fn(&str) -> String) {
    let test = std::thread::current().name().unwrap_or_default().to_owned();
    if test.starts_with(EXCLUDED) || !REPEATED.iter().any(|prefix| test.starts_with(prefix)) {
        return;
    }
    let cluster = DedicatedCluster::start(&[configs, ON_CONTROLLER].concat(), configs);
    let dedicated = scenario(&cluster.bootstrap());
    assert_same(
        ("A broker with a dedicated controller", &dedicated),
        ("a combined node", combined),
        "",
    );
}
