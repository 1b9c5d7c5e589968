//! Prints reports as text or JSON.

use std::fmt::Display;
use std::io::Write;

pub use federation_model::ids::format_unix_seconds;
pub use federation_model::reported_status::format_age;
use federation_model::{Rate, printable};
use serde::{Serialize, Serializer};

use crate::arguments::Format;
use crate::failure::{Failure, Kind};

/// Output of a command. Its `Serialize` form is the JSON output, which programs rely on.
pub trait Report: Serialize {
    /// Human-readable text that ends with a newline.
    fn to_text(&self) -> String;
}

/// A rate, which JSON shows as a decimal number of calls per second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PerSecond(pub Rate);

impl Serialize for PerSecond {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_f64(self.0.as_f64())
    }
}

/// A number with a noun whose plural ends in "s": "1 file", "2 files".
pub fn counted(count: usize, noun: &str) -> String {
    format!("{count} {noun}{}", if count == 1 { "" } else { "s" })
}

/// Prints a report to standard output.
pub fn print(report: &impl Report, format: Format) -> Result<(), Failure> {
    print_frame(report, format, false).map(drop)
}

/// The same for a repeated report, which `clears` the terminal first. Returns whether the output is
/// still open.
pub fn print_frame(report: &impl Report, format: Format, clears: bool) -> Result<bool, Failure> {
    let text = match format {
        Format::Table => report.to_text(),
        Format::Json => {
            let json = serde_json::to_string(report);
            json.map(|line| line + "\n")
                .map_err(|error| Failure::new(Kind::Refused, error.to_string()))?
        }
    };

    let clear = if clears { "\x1b[H\x1b[2J" } else { "" };
    write_unless_closed([clear, &printable::lines(&text)].concat().as_bytes())
}

/// Writes to standard output. A closed pipe (`| head`) is not a failure.
pub fn write(bytes: &[u8]) -> Result<(), Failure> {
    write_unless_closed(bytes).map(drop)
}

fn write_unless_closed(bytes: &[u8]) -> Result<bool, Failure> {
    let mut out = std::io::stdout().lock();
    match out.write_all(bytes).and_then(|()| out.flush()) {
        Err(error) if error.kind() != std::io::ErrorKind::BrokenPipe => {
            Err(Failure::from_io(error))
        }
        written => Ok(written.is_ok()),
    }
}

/// Writes a line of progress or a warning to standard error. A closed pipe is ignored; `eprintln!`
/// would panic.
pub fn note(line: impl Display) {
    let _ = writeln!(std::io::stderr(), "{}", printable::lines(&line.to_string()));
}

/// Formats a Unix time in milliseconds as RFC 3339, to the second.
pub fn format_unix_millis(millis: u64) -> String {
    format_unix_seconds(i64::try_from(millis / 1_000).unwrap_or(i64::MAX))
}

/// Formats thousandths as percent, for example `57.1 %`; zero as an empty text.
pub fn format_share(thousandths: u32) -> String {
    match (thousandths / 10, thousandths % 10) {
        (0, 0) => String::new(),
        (whole, 0) => format!("{whole} %"),
        (whole, tenths) => format!("{whole}.{tenths} %"),
    }
}

/// Formats a latency with two significant digits, for example `0.47 ms`, `4.7 ms` and `47 ms`.
pub fn format_micros(micros: u32) -> String {
    match micros {
        0..995 => format!("0.{:02} ms", micros.div_ceil(10)),
        995..9_950 => format!(
            "{}.{} ms",
            (micros + 50) / 1_000,
            (micros + 50) % 1_000 / 100
        ),
        _ => format!("{} ms", (u64::from(micros) + 500) / 1_000),
    }
}

/// Formats a rate or an average as the dashboard does: `<0.1`, `4.5`, `120`; zero as an empty text.
pub fn format_count(count: f64) -> String {
    match count {
        0.0 => String::new(),
        ..0.05 => "<0.1".to_owned(),
        ..10.0 => ((count * 10.0).round() / 10.0).to_string(),
        _ => count.round().to_string(),
    }
}

/// Formats a size with at least two digits, for example `9999 B` and `10 kB`.
pub fn format_bytes(bytes: u64) -> String {
    match bytes {
        0..10_000 => format!("{bytes} B"),
        10_000..10_000_000 => format!("{} kB", bytes / 1_000),
        _ => format!("{} MB", bytes / 1_000_000),
    }
}

/// A text table with a heading row.
#[derive(Debug, Clone, Default)]
pub struct Table {
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Creates a table with these headings.
    pub fn new(headings: &[&str]) -> Self {
        Self {
            rows: vec![headings.iter().map(|text| (*text).to_owned()).collect()],
        }
    }

    /// Adds a row. Empty cells are shown as a dash.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        self.rows.push(cells.into_iter().map(format_cell).collect());
    }

    /// Formats the table with two spaces between columns and no trailing spaces.
    pub fn to_text(&self) -> String {
        let columns = self.rows.iter().map(Vec::len).max().unwrap_or(0);
        let width = |column: usize| {
            self.rows
                .iter()
                .filter_map(|row| Some(row.get(column)?.chars().count()))
                .max()
        };

        let widths: Vec<usize> = (0..columns)
            .map(|column| width(column).unwrap_or(0))
            .collect();
        let mut text = String::new();

        for row in &self.rows {
            let cells = row
                .iter()
                .zip(&widths)
                .map(|(cell, width)| format!("{cell:<width$}"));
            text.push_str(cells.collect::<Vec<_>>().join("  ").trim_end());
            text.push('\n');
        }

        text
    }
}

fn format_cell(cell: String) -> String {
    if cell.is_empty() {
        return "-".to_owned();
    }
    printable::line(&cell).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn table_aligns_columns_with_non_ascii_text() {
        let mut table = Table::new(&["A", "B"]);
        table.row(["é".to_owned(), "x".to_owned()]);
        table.row(["long".to_owned(), String::new()]);
        assert_eq!(table.to_text(), "A     B\né     x\nlong  -\n");
    }
}
