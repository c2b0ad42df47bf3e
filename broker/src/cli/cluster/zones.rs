//! `barnabas cluster zones`: lists the topics for which replication through the bucket would pay off.

use std::fmt::Write as _;

use broker_admin::zones::{self, Cost, Estimate, Prices};
use clap::Args;
use node_common::shell;

use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::table::{heading, table};

#[derive(Debug, Args)]
pub(in crate::cli) struct ZonesArgs {
    /// The price in dollars of a GiB between two zones, with the charges at both ends. The defaults are AWS's list prices.
    #[arg(long, default_value_t = 0.02, value_parser = parse_price)]
    price: f64,
    /// The price of 1,000 PUT requests to the object store.
    #[arg(long, value_name = "PRICE", default_value_t = 0.005, value_parser = parse_price)]
    put_price: f64,
    /// The price of 1,000 GET requests to the object store.
    #[arg(long, value_name = "PRICE", default_value_t = 0.0004, value_parser = parse_price)]
    get_price: f64,
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ZonesArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let prices = Prices {
            gib: self.price,
            thousand_puts: self.put_price,
            thousand_gets: self.get_price,
        };
        self.cluster
            .run(async |cluster| self.output.show(&zones::estimate(&cluster, prices).await?))
    }
}

fn parse_price(text: &str) -> Result<f64, String> {
    let price = text.parse().ok().filter(|price: &f64| price.is_finite() && *price >= 0.0);
    price.ok_or_else(|| "expected a number that is not negative, such as 0.01".to_owned())
}

impl Printable for Estimate {
    fn text(&self) -> String {
        let mut out = String::new();
        for (brokers, cause) in [
            (&self.brokers_without_rack, "has no broker.rack; set it to the broker's zone"),
            (
                &self.brokers_without_load,
                "has not reported its traffic; it must be running and have barnabas.http.listeners",
            ),
        ] {
            for id in brokers {
                let _ = writeln!(out, "The estimate omits broker {id}, which {cause}.");
            }
        }
        let Cost { bytes_per_second, direct_per_month, .. } = self.cluster;
        if bytes_per_second == 0.0 && !out.is_empty() {
            return out + "The traffic between zones is therefore unknown.\n";
        }
        let _ = writeln!(
            out,
            "Followers in other zones receive {:.1} MB/s, which costs ${direct_per_month:.0} a month if it is sent directly.",
            bytes_per_second / 1e6
        );
        if self.topics.is_empty() {
            return out
                + "At the current rates, replication through the bucket would not pay off.\n";
        }
        let row = |name: &str, transport: &str, cost: Cost| {
            let rate = format!("{:.1}", cost.bytes_per_second / 1e6);
            let costs =
                [cost.direct_per_month, cost.bucket_per_month].map(|it| format!("${it:.0}"));
            [name.to_owned(), transport.to_owned(), rate].into_iter().chain(costs).collect()
        };
        let mut rows =
            vec![heading(&["TOPIC", "TRANSPORT", "MB/S", "DIRECT/MONTH", "BUCKET/MONTH"])];
        rows.extend(self.topics.iter().map(|it| row(&it.topic, &it.transport, it.cost)));
        if self.topics.len() > 1 {
            rows.push(row("(together)", "-", self.together));
        }
        out.push('\n');
        table(&mut out, &rows);
        if let Some(direct) = self.topics.iter().find(|it| it.transport != "bucket") {
            let topic = shell::option("--topic", &direct.topic);
            let _ = writeln!(
                out,
                "\nIf its producers can wait 400 ms, run: barnabas config set {topic} barnabas.replication.transport=bucket"
            );
        }
        out
    }
}
