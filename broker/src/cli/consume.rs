//! `barnabas consume`: reads a topic, from where one likes to where one likes.
//!
//! Without `--group` no group is made and none is asked about, so the right to read the topic is enough.

pub(super) mod delivery;
pub(super) mod end;
mod form;
mod grouped;
pub(super) mod kafka_form;
mod place;
pub(super) mod printer;
pub(super) mod reading;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use broker_client::admin::topics;
use broker_client::cluster::{Cluster, ClusterError};
use broker_client::consumer::offsets::{Place, find};
use broker_client::consumer::{Consumer, Section};
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use clap::{Args, ValueEnum};
use protocol_codec::ErrorCode;
use regex::bytes::Regex;
use tokio::time::{sleep, timeout};

use self::delivery::{Delivery, LAST_TIME};
use self::end::Stop;
use self::form::Form;
use self::printer::Printer;
use self::reading::{Absence, Reading, Until};
use super::failure::Failure;
use super::session::ClusterArgs;
use super::zone::{ZoneArgs, now_ms};

const EXAMPLES: &str = "Examples:\n  barnabas consume letters\n      Print all existing records, one value per \
     line.\n  barnabas consume letters --from end\n      Print new records as they arrive.\n  \
     barnabas consume letters --from -10m --grep Klamm -o json\n      Print the records of the \
     last ten minutes that contain Klamm, with all their fields.\n  barnabas consume letters \
     --format '%p@%o %D %k: %v\\n'\n      Use a custom format: %t topic, %p partition, %o offset, \
     %k key, %v value, %h headers, %T timestamp in ms,\n      %D date and time, %K and %V sizes \
     in bytes, %% a percent sign, and the escapes \\n, \\t and \\xNN.\n  barnabas consume \
     letters.DLT -o json | barnabas produce letters --from-json\n      Copy records to another \
     topic, byte for byte.";

#[derive(Debug, Args)]
#[command(after_help = EXAMPLES)]
pub(super) struct ConsumeArgs {
    topic: String,
    /// Begin here: start, end, an offset, -10 for the last ten of each partition, or a time: 2026-12-17T10:00,
    /// or -10m for ten minutes ago. With --group only where it has not read yet.
    #[arg(
        long,
        alias = "offset",
        value_name = "POSITION",
        default_value = "start",
        allow_hyphen_values = true
    )]
    from: String,
    /// End before this place; a time to come is waited for [default: what is the end now].
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true, conflicts_with = "follow")]
    until: Option<String>,
    /// Go on with what comes, until Ctrl-C. Goes without saying with --from end.
    #[arg(short, long)]
    follow: bool,
    /// Read these partitions only.
    #[arg(short, long, value_name = "N", value_delimiter = ',', conflicts_with = "group")]
    partition: Vec<i32>,
    /// End after so many records.
    #[arg(short = 'n', long, alias = "max-messages", value_name = "N")]
    count: Option<u64>,
    /// Only records whose key or value matches this regular expression.
    #[arg(long, value_name = "REGEX")]
    grep: Option<Regex>,
    /// Read as a member of this group: share the partitions with the others, and go on where it was. For the next
    /// five use -n 5: after | head -5 they all come again.
    #[arg(short, long)]
    group: Option<String>,
    /// Show records of transactions too that are not ended or were given up.
    #[arg(long)]
    uncommitted: bool,
    /// How records are written: their values as lines, in hexadecimal digits, or all there is as JSON.
    #[arg(short, long, value_enum, value_name = "FORMAT", default_value_t = Output::Text)]
    output: Output,
    /// A pattern for each record, as kcat takes it; see the examples.
    #[arg(long, value_name = "PATTERN", value_parser = Form::pattern)]
    format: Option<Form>,
    /// Show keys and values that were written with a schema (Avro, Protobuf, JSON Schema) as JSON; the schema registry that
    /// has it is here, perhaps as http://user:password@host.
    #[arg(long, value_name = "URL")]
    registry: Option<String>,
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Output {
    Text,
    Hex,
    /// One object a line, which produce --from-json takes back.
    Json,
}

/// What is read, with all that was asked for understood.
#[derive(Clone, Copy, Debug)]
pub(super) struct Range {
    pub(super) from: Place,
    pub(super) until: Until,
    pub(super) isolation: Isolation,
    pub(super) patience: Duration,
}

/// Who reads what.
#[derive(Clone, Copy, Debug)]
pub(super) struct Reader<'a> {
    pub(super) topic: &'a str,
    /// All of them, if none is named. Groups share them by themselves.
    pub(super) partitions: &'a [i32],
    pub(super) group: Option<&'a str>,
    pub(super) range: Range,
}

impl ConsumeArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let range = self.range(now_ms()).map_err(Failure::usage)?;
        let mut printer = Printer::new(self)?;
        self.cluster.run_beside(async |cluster| {
            // A group has to be told that a member goes.
            let (stop, delivery) = match self.group {
                Some(_) => (Stop::new(true)?, Delivery::patient()),
                None => (Stop::new(false)?, Delivery::blocking()),
            };
            let reader = Reader {
                topic: &self.topic,
                partitions: &self.partition,
                group: self.group.as_deref(),
                range,
            };
            reader.read(&cluster, (&mut printer, &delivery), stop).await
        })
    }

    fn range(&self, now_ms: i64) -> Result<Range, String> {
        let place = |text: &String| place::place(text, &self.zone, now_ms);
        let from = place(&self.from)?;
        let until = match self.until.as_ref().map(place).transpose()? {
            Some(Place::Time(time)) if time > now_ms => Until::Later(time),
            Some(place) => Until::Place(place),
            None if self.follow || from == Place::End => Until::Never,
            None => Until::Place(Place::End),
        };
        let isolation =
            if self.uncommitted { Isolation::ReadUncommitted } else { Isolation::ReadCommitted };
        Ok(Range { from, until, isolation, patience: self.cluster.patience() })
    }
}

impl Reader<'_> {
    /// Reads until there is nothing more to be read, or until `stop`.
    pub(super) async fn read(
        &self,
        cluster: &Cluster,
        (printer, delivery): (&mut Printer, &Delivery),
        mut stop: Stop,
    ) -> Result<(), Failure> {
        let Self { topic, partitions, group, range } = *self;
        if let Some(group) = group {
            let output = (printer, delivery);
            return grouped::consume(cluster, (group, topic), range, output, stop).await;
        }
        let begin = || async {
            let topic = Topic::find(cluster, topic).await?;
            let chosen = match partitions {
                [] => topic.leaders.keys().copied().collect(),
                named => named.to_vec(),
            };
            let from = chosen.into_iter().map(|partition| (partition, range.from));
            let sections = range.sections(cluster, &topic, &Vec::from_iter(from)).await?;
            let consumer = Consumer::new(cluster, topic, sections, range.isolation, range.patience);
            let is_of_all = partitions.is_empty() && range.until.is_to_come();
            Ok(if is_of_all { consumer.of_all_partitions() } else { consumer })
        };
        let consumer = match cluster.persist(begin).await {
            Ok(consumer) => consumer,
            Err(error) => return Err(not_begun(cluster, topic, error).await),
        };
        let reading = Reading::new(consumer, (&mut *printer, delivery), range.until);
        tokio::select! {
            printed = reading.print() => printed,
            () = stop.reached() => {
                printer.pause(delivery);
                // A record that has begun is brought to its end, if somebody reads it.
                let _ = timeout(LAST_TIME, delivery.write()).await;
                Ok(())
            }
        }
    }
}

/// Why nothing can be read; whoever has misspelt the topic hears which one he may mean.
async fn not_begun(cluster: &Cluster, topic: &str, error: ClusterError) -> Failure {
    if error.code() != Some(ErrorCode::UnknownTopicOrPartition) {
        return error.into();
    }
    match topics::perhaps_misspelt(cluster, &[topic], error).await {
        Ok(error) | Err(error) => error.into(),
    }
}

/// Between two attempts while no broker answers.
const ABSENCE_PAUSE: Duration = Duration::from_millis(500);

impl Range {
    /// Tries again while brokers are away: who waits for what is to come waits for them too, others for some time.
    async fn outlast<T, A>(&self, attempt: impl Fn() -> A) -> Result<T, ClusterError>
    where
        A: Future<Output = Result<T, ClusterError>>,
    {
        let began = Instant::now();
        let is_patient = || self.until.is_to_come() || began.elapsed() < self.patience;
        let may_pass =
            |error: &ClusterError| error.may_pass_later() && !error.is_of_unknown_topic();
        let mut absence = Absence::Unsaid;
        loop {
            match attempt().await {
                Err(error) if may_pass(&error) && is_patient() => {
                    absence = absence.tell(Some((&error, began.elapsed())));
                    sleep(ABSENCE_PAUSE).await;
                }
                ended => return ended,
            }
        }
    }

    /// What is read of each partition that is begun there.
    async fn sections(
        &self,
        cluster: &Cluster,
        topic: &Topic,
        from: &[(i32, Place)],
    ) -> Result<Vec<(i32, Section)>, ClusterError> {
        let until = match self.until {
            Until::Place(place) => {
                let places: Vec<_> =
                    from.iter().map(|(partition, _)| (*partition, place)).collect();
                find(cluster, topic, &places, self.isolation).await?
            }
            Until::Never | Until::Later(_) => BTreeMap::new(),
        };
        let from = find(cluster, topic, from, self.isolation).await?;
        let section = |(partition, from): (&i32, &i64)| {
            (*partition, Section { from: *from, until: until.get(partition).copied() })
        };
        Ok(from.iter().map(section).collect())
    }
}
