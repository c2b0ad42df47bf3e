//! `barnabas topic resend`: sends selected records, such as dead letters, back to their topic.

use std::pin::pin;
use std::sync::atomic::{AtomicBool, Ordering};

use broker_admin::resend::{self, Destination, Outcome, Plan, Selection, SelectionError};
use broker_client::cluster::Cluster;
use broker_client::list_offsets::Isolation;
use broker_client::topic::Topic;
use broker_records::consumer::offsets::find;
use broker_records::consumer::{Consumer, FetchRange};
use broker_records::offsets::Position;
use clap::Args;
use node_common::shell;

use crate::cli::confirm::ConfirmArgs;
use crate::cli::consume::filter::{DecodeArgs, FilterArgs};
use crate::cli::consume::position;
use crate::cli::consume::stop::StopSignal;
use crate::cli::failure::Failure;
use crate::cli::output::print_stderr;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::style::{counted, print_done};
use crate::cli::table::{heading, table};
use crate::cli::zone::{ZoneArgs, now_ms};

/// The plan keeps the offset of each record in memory.
const RECORDS_MAX: usize = 10_000_000;

/// A longer list of offsets is truncated in the plan.
const SHOWN_OFFSETS_BYTES: usize = 60;

#[derive(Debug, Args)]
pub(in crate::cli) struct ResendArgs {
    /// The topic that has the records, such as a dead-letter topic. They stay in it.
    topic: String,
    /// Return each dead letter to the partition in its headers, if that belongs to one of these topics. Without
    /// --return-to and --to, --dry-run lists the topics in the headers.
    #[arg(long, value_name = "TOPIC", value_delimiter = ',', required_unless_present_any = ["to", "dry_run"])]
    return_to: Vec<String>,
    /// Send all records to this topic.
    #[arg(long, value_name = "TOPIC", conflicts_with = "return_to")]
    to: Option<String>,
    /// Select exactly these records, as in 0:5,0:7-9,1:2.
    #[arg(
        long,
        value_name = "PARTITION:OFFSET",
        value_parser = |text: &str| Selection::parse(text, RECORDS_MAX),
        conflicts_with_all = ["from", "until", "partition", "FilterArgs"]
    )]
    offsets: Option<Selection>,
    /// Start position, as for barnabas consume.
    #[arg(long, value_name = "POSITION", default_value = "start", allow_hyphen_values = true)]
    from: String,
    /// Stop before this position, and at the latest at the end that the topic has when the command starts.
    #[arg(long, value_name = "POSITION", default_value = "end", allow_hyphen_values = true)]
    until: String,
    /// Only select records of these partitions.
    #[arg(short, long, value_name = "N", value_delimiter = ',')]
    partition: Vec<i32>,
    #[command(flatten)]
    filter: FilterArgs,
    #[command(flatten)]
    decode: DecodeArgs,
    #[command(flatten)]
    zone: ZoneArgs,
    #[command(flatten)]
    consent: ConfirmArgs,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ResendArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let parse =
            |text: &str| position::parse(text, &self.zone, now_ms()).map_err(Failure::usage);
        let range = [parse(&self.from)?, parse(&self.until)?];
        self.cluster.run_threaded(async |cluster| {
            let selection = match &self.offsets {
                Some(offsets) => offsets.clone(),
                None => self.select(&cluster, range).await?,
            };
            let to = self
                .to
                .as_deref()
                .map_or(Destination::Origins(&self.return_to), Destination::Topic);
            let plan = resend::plan(&cluster, &self.topic, &selection, to, None).await?;
            let records = plan.records();
            let unsendable = selection.0.len() - plan.records();
            let prompt = format!("Send {}?", counted(records, "record"));
            if records == 0 {
                self.output.show(&plan)?;
            } else if self.consent.confirm(&plan, &self.output, &prompt)? {
                self.report(self.send(&cluster, &plan).await?)?;
            }
            if unsendable > 0 {
                let hint = if self.to.is_none() {
                    "; --return-to or --to names the target topics"
                } else {
                    ""
                };
                let count = counted(unsendable, "record");
                return Err(Failure::new(format!("{count} cannot be sent, as listed above{hint}")));
            }
            Ok(())
        })
    }

    /// Returns the committed records in the range that pass the filters.
    async fn select(&self, cluster: &Cluster, range: [Position; 2]) -> Result<Selection, Failure> {
        let isolation = Isolation::ReadCommitted;
        let topic = Topic::find(cluster, &self.topic).await?;
        let partitions: Vec<i32> = match &self.partition[..] {
            [] => topic.leaders.keys().copied().collect(),
            named => named.to_vec(),
        };
        let [from, until] = range.map(|at| Vec::from_iter(partitions.iter().map(|id| (*id, at))));
        let from = cluster.retry(|| find(cluster, &topic, &from, isolation)).await?;
        let until = cluster.retry(|| find(cluster, &topic, &until, isolation)).await?;
        let ranges = from.into_iter().zip(until.into_values());
        let ranges =
            ranges.map(|((id, from), until)| (id, FetchRange { from, until: Some(until) }));
        let mut consumer = Consumer::new(cluster, topic, ranges, isolation, self.cluster.timeout());
        let mut selector = self.filter.selector(&self.decode, &self.zone);
        if selector.has_filter() {
            self.decode.use_registry(&mut selector, cluster);
        }
        let mut selection = Selection::default();
        while let Some(response) = consumer.next().await? {
            for (name, fetched) in response {
                selector.start_topic(&name, None).map_err(Failure::new)?;
                let mut records = fetched.records();
                let partition = fetched.partition;
                while let Some(record) = records.next_record().map_err(|error| {
                    let before = fetched.next_offset;
                    Failure::new(format!("partition {partition}, before offset {before}: {error}"))
                })? {
                    if selector.select(&record).is_some() {
                        selection.0.insert((partition, record.offset));
                    }
                }
                if selection.0.len() > RECORDS_MAX {
                    return Err(Failure::new(SelectionError::TooMany(RECORDS_MAX).to_string()));
                }
            }
        }
        selector.finish(true).map_err(Failure::new)?;
        Ok(selection)
    }

    /// After Ctrl-C, it waits for the responses, so that the outcome is known.
    async fn send(&self, cluster: &Cluster, plan: &Plan) -> Result<Outcome, Failure> {
        let mut stop = StopSignal::new(true)?;
        let is_cancelled = AtomicBool::new(false);
        let mut sending = pin!(plan.send(cluster, self.cluster.timeout(), &is_cancelled));
        tokio::select! {
            outcome = &mut sending => return Ok(outcome),
            () = stop.reached() => is_cancelled.store(true, Ordering::Relaxed),
        }
        Ok(sending.await)
    }

    fn report(&self, outcome: Outcome) -> Result<(), Failure> {
        let Outcome { sent, unconfirmed, unsent, error } = outcome;
        let Some(error) = error else {
            print_done(&format!(
                "Sent {} of topic {}.",
                counted(sent.0.len(), "record"),
                self.topic
            ));
            return Ok(());
        };
        for (label, offsets) in
            [("sent", &sent), ("possibly sent", &unconfirmed), ("not sent", &unsent)]
        {
            let list = if offsets.0.is_empty() { "none".to_owned() } else { offsets.to_string() };
            print_stderr(&format!("{label}: {list}"));
        }
        let rest = Selection(&unconfirmed.0 | &unsent.0);
        let to = match &self.to {
            Some(to) => shell::option("--to", to),
            None => shell::option("--return-to", &self.return_to.join(",")),
        };
        let options = format!("--offsets {rest} {to}");
        Err(Failure::new(format!(
            "{error}; to send the rest, run barnabas topic resend {}",
            shell::operand_with(&self.topic, &options)
        )))
    }
}

fn shorten(offsets: &Selection) -> String {
    let text = offsets.to_string();
    let start = text.get(..SHOWN_OFFSETS_BYTES).and_then(|start| start.rsplit_once(','));
    start.map(|(start, _)| format!("{start},...")).unwrap_or(text)
}

impl Printable for Plan {
    fn text(&self) -> String {
        let mut out = String::new();
        if !self.targets.is_empty() {
            let mut rows = vec![heading(&["TO TOPIC", "PARTITION", "RECORDS", "FROM OFFSETS"])];
            rows.extend(self.targets.iter().map(|target| {
                let partition = target.partition.to_string();
                let records = target.records.to_string();
                vec![target.topic.clone(), partition, records, shorten(&target.offsets)]
            }));
            table(&mut out, &rows);
            out += "Every group that consumes these topics will receive the records again, after newer records with \
                    the same key.\n";
        } else if self.unsendable.is_empty() {
            out += "No records are selected.\n";
        }
        for problem in &self.unsendable {
            out += &format!("Cannot send {}: {}.\n", shorten(&problem.offsets), problem.reason);
        }
        out
    }
}
