//! Formats plain-text tables with aligned columns and no borders.

use std::fmt::Write as _;

/// The cells of one line.
pub(super) type Row = Vec<String>;

/// Writes a table whose first row is the heading.
pub(super) fn table(out: &mut String, rows: &[Row]) {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let wide = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| cell.chars().count()).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..columns).map(wide).collect();
    for row in rows {
        let cells = row.iter().zip(&widths).map(|(cell, width)| format!("{cell:width$}"));
        let line = cells.collect::<Vec<_>>().join("  ");
        // Writing to a string cannot fail.
        let _ = writeln!(out, "{}", line.trim_end());
    }
}

/// Builds the heading row.
pub(super) fn heading(names: &[&str]) -> Row {
    names.iter().map(|name| (*name).to_owned()).collect()
}
