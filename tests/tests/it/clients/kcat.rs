//! kcat, the librdkafka command-line client, against Barnabas and Kafka.

use crate::differential::compare_with_kafka;
use tests::tool::kcat;

#[test]
#[ignore = "needs kcat; run ./test full"]
fn metadata_names_the_broker_and_the_topic() {
    compare_with_kafka(|bootstrap| {
        let _ = kcat(bootstrap, "-P -t kcat-metadata", "one\n");
        let output = kcat(bootstrap, "-L -t kcat-metadata", "").replace(bootstrap, "BOOTSTRAP");
        // The first line names the connection that responded first, which varies.
        output.lines().skip(1).collect::<Vec<_>>().join("\n")
    });
}

/// Debian's kcat is built without zstd, so the console tool tests cover that codec.
#[test]
#[ignore = "needs kcat; run ./test full"]
fn produce_and_consume_compressed() {
    compare_with_kafka(|bootstrap| {
        ["none", "gzip", "snappy", "lz4"]
            .map(|codec| {
                let topic = format!("kcat-{codec}");
                let lines = "k1:alpha\nk2:beta\nk3:gamma\n".repeat(100);
                let _ = kcat(bootstrap, &format!("-P -t {topic} -K: -z {codec} -H h=1"), &lines);
                kcat(bootstrap, &format!("-C -t {topic} -e -o beginning -f %o|%k|%h|%s\\n"), "")
            })
            .concat()
    });
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn offsets_are_found_by_position_and_time() {
    compare_with_kafka(|bootstrap| {
        let _ = kcat(bootstrap, "-P -t kcat-offsets", "a\nb\nc\nd\n");
        let mut output = kcat(bootstrap, "-C -t kcat-offsets -p 0 -o 2 -e -f %o%s\\n", "");
        output += &kcat(bootstrap, "-C -t kcat-offsets -p 0 -o -1 -e -f %o%s\\n", "");
        output += &kcat(bootstrap, "-Q -t kcat-offsets:0:1", "");
        output += &kcat(bootstrap, "-Q -t kcat-offsets:0:-1", "");
        output + &kcat(bootstrap, "-Q -t kcat-offsets:0:-2", "")
    });
}

#[test]
#[ignore = "needs kcat; run ./test full"]
fn a_group_reads_each_record_once() {
    compare_with_kafka(|bootstrap| {
        let _ = kcat(bootstrap, "-P -t kcat-group", "a\nb\nc\n");
        let first = "-G kcat-g -X auto.offset.reset=earliest -c 3 -f %s\\n kcat-group";
        let mut output = kcat(bootstrap, first, "");
        let _ = kcat(bootstrap, "-P -t kcat-group", "d\ne\n");
        let second = "-G kcat-g -X auto.offset.reset=earliest -c 2 -f %s\\n kcat-group";
        output += &kcat(bootstrap, second, "");
        output
    });
}
