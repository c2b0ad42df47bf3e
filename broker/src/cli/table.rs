//! Formats plain-text tables with aligned columns and no borders.

use std::fmt::Write as _;

use super::style::{Style, escape_cell, visible_width};

/// The cells of one line.
pub(super) type Row = Vec<String>;

/// Writes a table whose first row is the heading. Cells may be painted with a [`Style`].
pub(super) fn table(out: &mut String, rows: &[Row]) {
    let rows: Vec<Row> =
        rows.iter().map(|row| row.iter().map(|cell| escape_cell(cell)).collect()).collect();
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let wide = |column: usize| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell| visible_width(cell)).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..columns).map(wide).collect();
    for row in &rows {
        let padding = |cell: &str, width: usize| " ".repeat(width - visible_width(cell));
        let cells =
            row.iter().zip(&widths).map(|(cell, width)| format!("{cell}{}", padding(cell, *width)));
        let line = cells.collect::<Vec<_>>().join("  ");
        // Writing to a string cannot fail.
        let _ = writeln!(out, "{}", line.trim_end());
    }
}

/// Builds the heading row.
pub(super) fn heading(names: &[&str]) -> Row {
    names.iter().map(|name| Style::Heading.paint(name)).collect()
}
