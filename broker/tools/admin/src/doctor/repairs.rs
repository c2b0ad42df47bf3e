//! Checks for damaged or slow replicas and for broken links, which Barnabas brokers report in tagged
//! fields of ApiVersions.

use protocol_codec::messages::api_versions::Response;

use super::finding::{Check, Finding};

/// Returns the findings for broker `id`. A count is -1 if the broker does not report it.
pub(super) fn evaluate(id: i32, state: &Response) -> Vec<Finding> {
    let mut findings = Vec::new();
    if state.barnabas_damaged_replicas > 0 {
        let message = format!(
            "broker {id} has {} damaged replica(s), and has logged their names; it repairs them if another \
             replica has the records. Otherwise, restore the files, or stop the broker and run barnabas storage \
             repair LOG_DIR, which drops the records from the damage on; see docs/operate/recovery.md#a-file-is-damaged",
            state.barnabas_damaged_replicas
        );
        findings.push(Finding::problem(Check::Repairs, message));
    }
    if state.barnabas_unreachable_brokers > 0 {
        let message = format!(
            "broker {id} cannot reach {} other broker(s), so leaders avoid the broken links and preferred \
             leader election is paused; its log names them. See docs/operate/recovery.md#network-partitions",
            state.barnabas_unreachable_brokers
        );
        findings.push(Finding::problem(Check::Cluster, message));
    }
    if state.barnabas_slow_replicas > 0 {
        let message = format!(
            "broker {id} fsyncs much more slowly than the other brokers, so commits do not wait for the fsyncs of \
             {} of its replicas; check its disks, and see docs/operate/durability.md#one-slow-disk",
            state.barnabas_slow_replicas
        );
        findings.push(Finding::advice(Check::Disks, message));
    }
    if state.barnabas_repairs > 0 {
        let message = format!(
            "broker {id} has made {} repair(s) since it started; check its disks and its kernel log, \
             and see docs/operate/recovery.md#a-file-is-damaged",
            state.barnabas_repairs
        );
        findings.push(Finding::advice(Check::Repairs, message));
    }
    findings
}

#[cfg(test)]
mod tests {
    use super::super::Level;
    use super::*;

    #[test]
    fn a_completed_repair_is_only_advice() {
        let levels = |state| evaluate(3, &state).iter().map(|it| it.level).collect::<Vec<_>>();
        assert_eq!(levels(Response::default()), []);
        assert_eq!(
            levels(Response { barnabas_repairs: 2, ..Response::default() }),
            [Level::Advice]
        );
        let damaged = Response { barnabas_damaged_replicas: 1, ..Response::default() };
        assert_eq!(levels(damaged), [Level::Problem]);
    }
}
