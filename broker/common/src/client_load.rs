//! The load that clients cause, as a table that brokers fill and that the tools sum over the cluster.
//!
//! Clients choose their IDs, so a table must not grow with their number. It is *folded* instead: the least active rows
//! lose their client ID, then their address and finally their principal, and are added to the row with the remaining
//! names. The totals stay the same, and a principal that spreads its load over many IDs ends up in one large row.

use std::collections::BTreeMap;

use protocol_codec::StrBytes;
use protocol_codec::messages::describe_load::ClientLoad;

use crate::sort::OrderBy as _;

/// A longer client ID is truncated at a character boundary.
pub const CLIENT_ID_BYTES_MAX: usize = 256;

/// Returns the start of a name that a client has chosen, with at most [`CLIENT_ID_BYTES_MAX`] bytes.
#[inline]
pub fn truncate_id(id: &str) -> &str {
    id.get(..id.floor_char_boundary(CLIENT_ID_BYTES_MAX)).unwrap_or_default()
}

/// The software of a row whose connections report different names or versions.
const SEVERAL: &str = "(several)";

/// The client ID, address and principal of a row, in the order in which folding removes them.
type Names = [Option<StrBytes>; 3];

/// The load of clients, with one row per combination of names. A name that is `None` stands for all that have no row.
#[derive(Clone, Debug, Default)]
pub struct ClientTable(BTreeMap<Names, ClientLoad>);

impl ClientTable {
    /// Adds `load` to the row with the same names.
    pub fn add(&mut self, load: ClientLoad) {
        let names = [load.client_id.clone(), load.address.clone(), load.principal.clone()];
        let Some(row) = self.0.get_mut(&names) else {
            self.0.insert(names, load);
            return;
        };
        if row.software.is_empty() {
            row.software = load.software.clone();
        } else if !load.software.is_empty() && load.software != row.software {
            row.software = StrBytes::from_static(SEVERAL);
        }
        if !load.quota.is_empty() {
            row.quota = load.quota.clone();
        }
        if load.last_error != 0 && load.last_error_time_ms >= row.last_error_time_ms {
            row.last_error = load.last_error;
            row.last_error_api = load.last_error_api;
            row.last_error_time_ms = load.last_error_time_ms;
        }
        row.connections = row.connections.saturating_add(load.connections);
        row.new_connections += load.new_connections;
        row.bytes_in += load.bytes_in;
        row.bytes_out += load.bytes_out;
        row.requests += load.requests;
        row.errors += load.errors;
        row.throttle_ms += load.throttle_ms;
    }

    /// Returns the rows, ordered by client ID, address and principal.
    pub fn rows(&self) -> impl ExactSizeIterator<Item = &ClientLoad> {
        self.0.values()
    }

    /// Returns the rows of one client ID and address.
    pub fn find(&self, client_id: &str, address: &str) -> impl Iterator<Item = &ClientLoad> {
        let first: Names = [Some(client_id.into()), Some(address.into()), None];
        let rows = self.0.range(first.clone()..);
        rows.take_while(move |(names, _)| names[..2] == first[..2]).map(|(_, row)| row)
    }

    /// Folds the table to at most `3 * keep + 1` rows: `keep` each with three, two and one names. The rows with the highest
    /// `weight` remain. A row whose weight is below `weight_min` never does.
    pub fn fold_by(&mut self, keep: usize, weight_min: f64, weight: &dyn Fn(&ClientLoad) -> f64) {
        for level in 0..3 {
            let rows = self
                .0
                .iter()
                .filter(|(names, _)| names.iter().position(Option::is_some) == Some(level));
            let mut ranked: Vec<_> =
                rows.map(|(names, row)| (weight(row), names.clone())).collect();
            ranked.order_by(|a, b| b.0.total_cmp(&a.0));
            let kept = ranked.iter().take(keep).take_while(|row| row.0 >= weight_min).count();
            for (_, names) in ranked.into_iter().skip(kept) {
                let Some(mut row) = self.0.remove(&names) else { continue };
                *[&mut row.client_id, &mut row.address, &mut row.principal][level] = None;
                self.add(row);
            }
        }
    }

    /// Like [`Self::fold_by`]. The weight of a row is its largest share of any one kind of load, between 0 and 1.
    pub fn fold(&mut self, keep: usize, share_min: f64) {
        let mut totals = [0.0; 6];
        for row in self.rows() {
            totals.iter_mut().zip(amounts(row)).for_each(|(total, amount)| *total += amount);
        }
        self.fold_by(keep, share_min, &|row| {
            let shares = amounts(row).into_iter().zip(totals).filter(|(_, total)| *total > 0.0);
            shares.map(|(amount, total)| amount / total).fold(0.0, f64::max)
        });
    }
}

fn amounts(row: &ClientLoad) -> [f64; 6] {
    let connections = f64::from(row.connections);
    [row.bytes_in, row.bytes_out, row.requests, row.errors, row.throttle_ms, connections]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(principal: &str, client_id: &str, address: &str, bytes_in: f64) -> ClientLoad {
        ClientLoad {
            principal: Some(principal.into()),
            client_id: Some(client_id.into()),
            address: Some(address.into()),
            bytes_in,
            ..ClientLoad::default()
        }
    }

    #[test]
    fn folding_keeps_the_totals_and_names_a_principal_with_many_ids_and_addresses() {
        let mut table = ClientTable::default();
        for number in (0..100).map(|number| number.to_string()) {
            table.add(load("heavy", &number, &number, 10.0));
            table.add(load(&number, "light", "a", 1.0));
        }
        table.add(load("steady", "app", "a", 50.0));
        table.add(ClientLoad { errors: 1.0, ..load("failing", "app", "b", 0.0) });
        table.fold(2, 0.02);
        let rows: Vec<_> = table
            .rows()
            .map(|row| (row.principal.as_deref(), row.client_id.as_deref(), row.bytes_in))
            .collect();
        let expected = [
            (None, None, 100.0),
            (Some("heavy"), None, 1000.0),
            (Some("steady"), Some("app"), 50.0),
            (Some("failing"), Some("app"), 0.0),
        ];
        assert_eq!(rows, expected);
        assert_eq!(table.find("app", "a").map(|row| row.bytes_in).collect::<Vec<_>>(), [50.0]);
    }
}
