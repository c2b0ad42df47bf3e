//! `barnabas group list`: lists all groups.

use broker_admin::groups;
use broker_admin::groups::GroupListing;
use clap::Args;

use crate::cli::failure::Failure;
use crate::cli::session::{ClusterArgs, OutputArgs, Printable};
use crate::cli::style::Style;
use crate::cli::table::{heading, table};

#[derive(Debug, Args)]
pub(in crate::cli) struct ListArgs {
    #[command(flatten)]
    output: OutputArgs,
    #[command(flatten)]
    cluster: ClusterArgs,
}

impl ListArgs {
    pub(super) fn run(&self) -> Result<(), Failure> {
        let groups = self.cluster.run(async |cluster| Ok(groups::list(&cluster).await?))?;
        self.output.show(&groups)
    }
}

impl Printable for Vec<GroupListing> {
    fn text(&self) -> String {
        let or_none = |text: &Option<String>| text.clone().unwrap_or_else(|| "-".to_owned());
        let mut rows = vec![heading(&["GROUP", "TYPE", "STATE"])];
        rows.extend(self.iter().map(|listing| {
            vec![
                listing.group.clone(),
                or_none(&listing.kind),
                paint_state(or_none(&listing.state)),
            ]
        }));
        let mut out = String::new();
        table(&mut out, &rows);
        out
    }
}

fn paint_state(state: String) -> String {
    match state.to_lowercase().as_str() {
        "stable" => Style::Good.paint(state),
        "preparingrebalance" | "completingrebalance" | "assigning" | "reconciling" => {
            Style::Warning.paint(state)
        }
        _ => state,
    }
}
