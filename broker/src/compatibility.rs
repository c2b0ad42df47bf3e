//! `docs/COMPATIBILITY.md`, made from the tables of APIs and errors, and the test that the pages in the
//! repository are those that the tables make.

mod configuration;

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use protocol_codec::ApiKey;
use protocol_codec::error_code::ErrorCode;

use crate::cli::KAFKA_VERSION;
use crate::dispatch;

const COMMAND: &str = "UPDATE_DOCS=1 cargo test -p broker compatibility";

/// How a page begins that is made from tables.
fn begun(title: &str) -> String {
    format!(
        "# {title}\n\n\
         This page is made from the tables that the broker itself works with; do not edit it.\n\
         To make it again: `{COMMAND}`\n\n"
    )
}

/// The whole page.
fn document() -> String {
    let mut page = begun(&format!("Compatibility with Apache Kafka {KAFKA_VERSION}"));
    apis(&mut page);
    behaviour(&mut page);
    page.push_str(
        "## Configuration\n\n\
         Every key of Kafka is known. [CONFIGURATION.md](CONFIGURATION.md) says what each does, which \
         ones have no effect yet, and with which ones the broker refuses to start.\n\n",
    );
    errors(&mut page);
    page
}

fn apis(page: &mut String) {
    page.push_str(
        "## APIs\n\n\
         Versions served here, beside those of Kafka. An API that is not served is not advertised \
         by ApiVersions, so that clients do not try it.\n\n\
         | key | API | here | Kafka |\n|---:|---|---|---|\n",
    );
    for api in ApiKey::ALL {
        let kafka = api.versions();
        if kafka.is_empty() {
            continue;
        }
        let versions = |first: i16, last: i16| {
            if first == last { first.to_string() } else { format!("{first}-{last}") }
        };
        let here = dispatch::find(*api).map_or("not yet".to_owned(), |served| {
            versions(*served.versions.start(), *served.versions.end())
        });
        let theirs = versions(*kafka.start(), *kafka.end());
        let _ = writeln!(page, "| {} | {} | {here} | {theirs} |", api.code(), api.name());
    }
    page.push_str(
        "\nKeys without versions in Kafka 4 (those of the ZooKeeper era) are left out.\n\n",
    );
}

/// What a user can tell from Kafka, what Kafka does, what this broker does and why. Answers are
/// otherwise compared with Kafka's, field by field (`tests/tests/it/api`).
const DIFFERENCES: &[[&str; 3]] = &[
    [
        "CreateTopics with a timeout of 0 or less",
        "creates the topic and answers REQUEST_TIMED_OUT",
        "answers what was done: clients would ask again for what is there",
    ],
    [
        "More partitions for `__consumer_offsets` and the other internal topics",
        "made, and after the next restart most groups have lost their offsets",
        "INVALID_PARTITIONS: their number says where each group is kept",
    ],
    [
        "A login by SCRAM of a user who does not exist",
        "refused with the first message",
        "refused like a wrong password, at the end: nobody finds out who exists",
    ],
    [
        "The nodes' own SCRAM user",
        "has to be in the metadata before the first start (kafka-storage.sh --add-scram)",
        "gets in by the password in the nodes' settings, as long as the metadata has never had this user",
    ],
    [
        "Deleting the SCRAM user by which the nodes of a cluster log in at each other",
        "done: the nodes cannot connect any more, and nobody can undo it",
        "refused: first he needs another password, or the nodes another user",
    ],
    [
        "Connections by a delegation token that is ended before its time",
        "go on until the time that it had when they logged in",
        "end with it",
    ],
    [
        "The users of PLAIN (sasl.jaas.config of a listener)",
        "change with a restart",
        "change with kafka-configs.sh too; whoever is taken out is gone with his next request",
    ],
    [
        "DeleteRecords before a crash",
        "written down once a minute: the records can be back",
        "on disk before it is answered",
    ],
    [
        "Produce that names a partition twice",
        "keeps the last batch only",
        "appends both: what was sent is not dropped",
    ],
    [
        "DescribeGroups, OffsetFetch and others that repeat a name",
        "answers it as often",
        "answers it once: a short request must not have an endless answer",
    ],
    [
        "DescribeGroups about a consumer group of KIP-848",
        "says that it is dead: old tools and monitors see nobody",
        "shows its members and what they read",
    ],
    [
        "How soon members of such a group hear of a rebalance",
        "with the next heartbeat, after 5 s; the assignment a second later at times",
        "small groups are asked for a heartbeat every second, and twice a second while they rebalance, unless an interval is set; heartbeats of Kafka's Java client are answered when there is news; the answer has the assignment",
    ],
    [
        "How soon members of a classic group hear of a rebalance",
        "with the next heartbeat, within 3 s",
        "at once, where Kafka's Java client has nothing else to say meanwhile: its heartbeats are answered when there is news",
    ],
    [
        "The partitions of a consumer that was killed",
        "wait until its session is over (45 s)",
        "wait until it has missed three heartbeats since its connection ended (9 s). Static members keep theirs for the whole session",
    ],
    [
        "A static member that is back while its old self was killed",
        "refused until the session is over (45 s)",
        "takes its place once the old connection has ended",
    ],
    [
        "An application of Kafka Streams (group.protocol=streams) that comes back with another topology",
        "refused: the group has to be deleted first",
        "taken once none of its members is left",
    ],
    [
        "The first assignment of a streams group",
        "3 s after the first member has come",
        "at once: a member that comes later takes over its share",
    ],
    [
        "Tombstones and transaction markers of a compacted topic while a replica is not in sync",
        "go after `delete.retention.ms`: if the replica comes back later and leads, so do the deleted records",
        "stay until it is back, or is no replica any more",
    ],
    [
        "EndTxn, and what comes while a transaction is being finished",
        "answered before readers see the records; the next request gets CONCURRENT_TRANSACTIONS",
        "answered when all partitions know; the next request waits, for 5 s at most",
    ],
    [
        "A batch of a transaction that is repeated when this has ended, because its answer was lost",
        "refused with INVALID_TXN_STATE or TRANSACTION_ABORTABLE",
        "answered as the first time: it is in the log",
    ],
    [
        "A producer that repeats its own InitProducerId while its transaction is open",
        "fenced, which is fatal",
        "waits until that is aborted, and goes on",
    ],
    [
        "InitProducerId of a producer that was fenced, while its successor's transaction is open",
        "aborts that transaction",
        "refused, and the transaction goes on",
    ],
    [
        "A commit that succeeded, repeated by an older client than committed it (Flink after a restart)",
        "refused as fenced; Flink logs a loss of data",
        "succeeds",
    ],
    [
        "A transaction whose timeout is over",
        "aborted when the coordinator looks, every 10 s; a commit before that succeeds",
        "aborted at that moment",
    ],
    [
        "A commit that comes after its transaction's timeout, by EndTxn 5",
        "refused with INVALID_TXN_STATE; Kafka Streams dies",
        "refused as fenced, as by older versions; Kafka Streams goes on",
    ],
    ["Records of a transaction without a producer id", "taken, and belong to none", "refused"],
    [
        "EndTxn of a fenced producer after its successor has ended a transaction by version 4 or older",
        "may succeed: it is taken for the successor's, repeated",
        "refused as fenced",
    ],
    [
        "Transactional ids that nobody has used for `transactional.id.expiration.ms`",
        "forgotten: a producer that comes back dies",
        "forgotten only beyond 20,000 in a partition, the oldest first",
    ],
    [
        "`NaN` for a number, such as `min.cleanable.dirty.ratio`",
        "taken; the topic is then not cleaned",
        "refused: it is no number",
    ],
    [
        "`super.users` in `kafka-configs.sh --describe --all`",
        "hidden",
        "shown, for `barnabas acl check`",
    ],
    [
        "The first heartbeat of a share group's member",
        "is answered without partitions; they come with a later one",
        "is answered with its partitions",
    ],
    [
        "DescribeGroups and OffsetFetch of a share group",
        "there is no such group: monitors that do not know of share groups take it for dead",
        "tell its members, and from which offset on it has records to do",
    ],
    [
        "A share group that begins at the end of a partition",
        "looks for the end again when the leader changes before anything was acknowledged",
        "has it written down at once",
    ],
    [
        "A record of a share group that takes long",
        "holds up its partition as soon as 2,000 records behind it are done",
        "holds up nothing: only records that are open count",
    ],
    [
        "A share consumer that closes with records it has not begun with",
        "has used up one of their deliveries, which may have been the last one",
        "if it was the last one, they get one more",
    ],
    [
        "`__share_group_state`",
        "states and changes of them; what is outdated is deleted",
        "whole states, compacted. Both are read.",
    ],
    [
        "An ACL for all resources (`*`), and a group or transactional id that begins with `*`",
        "does not speak of it, even if it denies",
        "speaks of it too",
    ],
    [
        "An ACL for `ANY` resource type or for a `MATCH`, which no tool sends",
        "UNKNOWN_SERVER_ERROR for all of the request",
        "refused by itself, with the reason",
    ],
    [
        "DeleteAcls whose filters find more than 10,000 ACLs, those that several find counted as often",
        "refused if they are as many different ones",
        "refused: a short request must not have an endless answer",
    ],
    [
        "A SCRAM credential with a salt of more than 1 KiB",
        "taken",
        "refused: whoever begins to log in as this user is sent it",
    ],
    [
        "An IPv6 address as the host of an ACL",
        "matches only as Java writes it, `0:0:0:0:0:0:0:1`",
        "matches in every spelling, such as `::1`",
    ],
    [
        "A batch that is larger than what a consumer's quota lets through in ten seconds",
        "never fetched: each answer is without records",
        "fetched once the consumer has fetched nothing for that long",
    ],
    [
        "Limits on new connections, where more than 256 IPv6 addresses of one network (/64) come",
        "each address has its own",
        "all further ones share one: a network has as many addresses as its user likes",
    ],
    [
        "Quotas of client ids, where one user has more than 25,000 of them",
        "each has its own",
        "all further ones share one, so that nobody fills the memory with ids",
    ],
    [
        "Clients without a `client.id` where there is a quota for the default one",
        "not limited",
        "limited: leaving it out must be no way round",
    ],
    [
        "Log levels (`broker-loggers`)",
        "Java's loggers",
        "this program's modules, such as `broker::net`",
    ],
    [
        "Lookaround and back references in `match` of a client-metrics subscription",
        "taken",
        "refused: matching takes time that is linear in the text",
    ],
    [
        "Keys of tiered storage that contradict each other",
        "refused",
        "each is checked by itself: there is no tiered storage yet",
    ],
];

fn behaviour(page: &mut String) {
    page.push_str("## What is different on purpose\n\n| | Kafka | here |\n|---|---|---|\n");
    for [what, kafka, here] in DIFFERENCES {
        let _ = writeln!(page, "| {what} | {kafka} | {here} |");
    }
    page.push('\n');
}

fn errors(page: &mut String) {
    page.push_str(
        "## Error codes\n\n\
         The codes of the protocol, all of which have Kafka's meaning here. [ERRORS.md](ERRORS.md) says \
         what helps against those that people meet.\n\n\
         | code | name | retriable |\n|---:|---|---|\n",
    );
    for error in (-1..=i16::MAX).filter_map(ErrorCode::from_code) {
        let retriable = if error.is_retriable() { "yes" } else { "" };
        let _ = writeln!(page, "| {} | {} | {retriable} |", error.code(), error.name());
    }
}

fn page(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs").join(name)
}

/// The page in the repository is the one that the tables make; with `UPDATE_DOCS` it becomes that.
fn compare(name: &str, made: &str) {
    let path = page(name);
    if std::env::var_os("UPDATE_DOCS").is_some() {
        std::fs::write(&path, made).unwrap();
    }
    let found = std::fs::read_to_string(&path).unwrap_or_default();
    let differs = made.lines().zip(found.lines()).position(|(made, found)| made != found);
    let line = differs.unwrap_or(found.lines().count()) + 1;
    assert!(
        made == found,
        "docs/{name} no longer says what the tables say (line {line}); make it again with: {COMMAND}"
    );
}

#[test]
fn the_page_in_the_repository_is_up_to_date() {
    compare("COMPATIBILITY.md", &document());
}

/// `docs/ERRORS.md` is written by hand, and says of names, numbers and who tries again what the table says.
#[test]
fn errors_are_called_as_in_the_table() {
    let page = std::fs::read_to_string(page("ERRORS.md")).unwrap();
    let rows = page.lines().filter(|line| line.starts_with("| `"));
    let cells: Vec<&str> = rows.filter_map(|row| row.split(" | ").next()).collect();
    assert!(cells.len() > 30, "only {} were found", cells.len());
    for cell in cells {
        let is_named =
            |error: &&ErrorCode| cell.contains(&format!("`{}` ({})", error.name(), error.code()));
        let named: Vec<_> = ErrorCode::ALL.iter().filter(is_named).collect();
        assert_eq!(named.len(), cell.matches(" (").count(), "{cell}");
        assert!(named.iter().all(|error| error.is_retriable() == cell.contains('↻')), "{cell}");
    }
}
