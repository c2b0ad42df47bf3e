//! Injects one fault at a time, and waits until the cluster has recovered.
//!
//! A restart frees all memory and would hide a leak, so the survivor is only paused.

use std::time::Duration;

use tests::cluster::NODES;

use crate::deployment::Deployment;
use crate::samples::Recorder;
use crate::workload::Run;

/// The longest duration of a fault. The controller fences a broker after 6 s.
const OUTAGE: Duration = Duration::from_secs(12);

#[derive(Clone, Copy, Debug)]
enum Fault {
    Kill,
    Pause,
    Stop,
    BucketOutage,
    SurvivorPause,
    Wipe,
    SourceKill,
}

/// The faults in the order in which they repeat.
const FAULTS: [Fault; 7] = [
    Fault::Kill,
    Fault::Pause,
    Fault::Stop,
    Fault::BucketOutage,
    Fault::SurvivorPause,
    Fault::Wipe,
    Fault::SourceKill,
];

pub(crate) fn inject(run: &Run<'_>, deployment: &mut Deployment, recorder: &Recorder) {
    let interval = run.options.fault_interval;
    let outage = OUTAGE.min(interval / 4);
    let survivor = deployment.survivor;
    let others: Vec<i32> = NODES.into_iter().filter(|id| *id != survivor).collect();
    for (number, fault) in (1_u32..).zip(FAULTS.into_iter().cycle()) {
        if !run.sleep_until(interval * number) {
            return;
        }
        // A fault of the active controller lets the survivor become active again.
        let controller = deployment.cluster.active_controller(-1);
        let id = match fault {
            Fault::SurvivorPause => survivor,
            _ if controller != survivor => controller,
            _ => others[number as usize / 2 % others.len()],
        };
        let description = match fault {
            Fault::Kill => format!("kill node {id}"),
            Fault::Pause | Fault::SurvivorPause => format!("pause node {id}"),
            Fault::Stop => format!("stop node {id}"),
            Fault::Wipe => format!("kill node {id} and erase its disk"),
            Fault::BucketOutage => "make the bucket unavailable".to_owned(),
            Fault::SourceKill => "kill the source of the mirror".to_owned(),
        };
        let seconds = run.elapsed().as_secs();
        println!("{seconds:>5} s  Fault: {description}. The active controller is {controller}.");
        recorder.add_fault(run.elapsed());
        if matches!(fault, Fault::Kill | Fault::Stop | Fault::Wipe) {
            deployment.save_log(id, &run.options.output);
        }
        apply(deployment, fault, id, outage);
        recorder.set_processes(deployment);
        deployment.cluster.wait_until_healthy();
    }
}

fn apply(deployment: &mut Deployment, fault: Fault, id: i32, outage: Duration) {
    let cluster = &mut deployment.cluster;
    match fault {
        Fault::Kill | Fault::Wipe => cluster.kill(id),
        Fault::Stop => cluster.stop(id),
        Fault::Pause | Fault::SurvivorPause => cluster.freeze(id),
        Fault::BucketOutage => deployment.bucket.suspend(),
        Fault::SourceKill => return deployment.restart_source(),
    }
    std::thread::sleep(outage);
    match fault {
        Fault::Wipe => cluster.wipe(id),
        Fault::Pause | Fault::SurvivorPause => cluster.thaw(id),
        Fault::BucketOutage => deployment.bucket.resume(),
        Fault::Kill | Fault::Stop | Fault::SourceKill => {}
    }
    cluster.start_all();
}
