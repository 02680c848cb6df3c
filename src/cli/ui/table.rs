//! Lays out tables without lines, like Docker, so that they fit the terminal and no word is split. Pure.

use super::{printer, wrap};

/// Space between two columns.
const COLUMN_GAP: usize = 3;
/// Text is not wrapped to fewer columns than this, which would leave one word on each line.
const TEXT_WIDTH_MIN: usize = 14;

/// A column of a table.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Column<'t> {
    title: &'t str,
    /// Whether its text wraps before optional columns are left out.
    wraps: bool,
    /// Columns with the highest rank are left out first on a narrow terminal. 0 is always shown.
    rank: u8,
}

impl<'t> Column<'t> {
    /// Creates a column that is always shown, and only wraps as a last resort.
    pub(crate) const fn new(title: &'t str) -> Self {
        Self { title, wraps: false, rank: 0 }
    }

    /// Creates a column whose text can wrap.
    pub(crate) const fn wrapping(title: &'t str) -> Self {
        Self { title, wraps: true, rank: 0 }
    }

    /// Makes the column optional on narrow terminals.
    pub(crate) const fn optional(mut self, rank: u8) -> Self {
        self.rank = rank;
        self
    }
}

/// A column with its content.
struct Cells {
    /// The title, then one cell for each row.
    texts: Vec<String>,
    rank: u8,
    /// Width without wrapping.
    full: usize,
    /// Smallest width while there are optional columns to leave out.
    preferred: usize,
    /// Smallest width.
    least: usize,
}

impl Cells {
    fn new(column: &Column<'_>, cells: impl Iterator<Item = String>) -> Self {
        let texts: Vec<String> =
            std::iter::once(printer::line(column.title)).chain(cells).collect();
        let widest = |width: fn(&str) -> usize| {
            texts.iter().map(|text| width(text)).max().unwrap_or_default()
        };
        let (full, word) = (widest(wrap::width), widest(wrap::min_width));
        let least = if column.wraps { word.max(TEXT_WIDTH_MIN).min(full) } else { word };
        let preferred = if column.wraps { least } else { full };
        Self { texts, rank: column.rank, full, preferred, least }
    }
}

/// Formats a table. To fit into `width`, it wraps text, then leaves out optional columns, then wraps the other columns.
/// If that is not enough, each row becomes a block with one line for each cell.
pub(crate) fn table(columns: &[Column<'_>], rows: &[Vec<String>], width: Option<u16>) -> String {
    let cells = |(index, column): (usize, &Column<'_>)| {
        Cells::new(column, rows.iter().map(|row| printer::line(&row[index])))
    };
    let mut shown: Vec<Cells> = columns.iter().enumerate().map(cells).collect();
    let width = width.map_or(usize::MAX, usize::from);
    loop {
        if let Some(widths) = distribute(&shown, |column| column.preferred, width) {
            return side_by_side(&shown, &widths);
        }
        let optional = shown.iter().enumerate().filter(|(_, column)| column.rank > 0);
        let Some((last, _)) = optional.max_by_key(|(_, column)| column.rank) else { break };
        shown.remove(last);
    }
    match distribute(&shown, |column| column.least, width) {
        Some(widths) => side_by_side(&shown, &widths),
        None => stacked(&shown, width),
    }
}

/// Like [`table`], but returns `None` without rows.
pub(crate) fn table_if_any(
    columns: &[Column<'_>],
    rows: impl Iterator<Item = Vec<String>>,
    width: Option<u16>,
) -> Option<String> {
    let rows: Vec<_> = rows.collect();
    (!rows.is_empty()).then(|| table(columns, &rows, width))
}

/// Returns the widths of the columns, or `None` if their minimums do not fit. Spare space goes to the columns that lack
/// least, so that few of them wrap.
fn distribute(columns: &[Cells], min: fn(&Cells) -> usize, width: usize) -> Option<Vec<usize>> {
    let mut widths: Vec<usize> = columns.iter().map(min).collect();
    let gaps = COLUMN_GAP * columns.len().saturating_sub(1);
    let mut spare = width.checked_sub(widths.iter().sum::<usize>() + gaps)?;
    let mut short: Vec<usize> = (0..columns.len()).collect();
    short.sort_by_key(|index| columns[*index].full - widths[*index]);
    for (n_served, index) in short.into_iter().enumerate() {
        let share = (columns[index].full - widths[index]).min(spare / (columns.len() - n_served));
        widths[index] += share;
        spare -= share;
    }
    Some(widths)
}

fn side_by_side(columns: &[Cells], widths: &[usize]) -> String {
    let mut lines = Vec::new();
    for row in 0..columns.first().map_or(0, |column| column.texts.len()) {
        let cells = columns.iter().zip(widths);
        let cells: Vec<_> =
            cells.map(|(one, width)| wrap::lines(&one.texts[row], 0, *width)).collect();
        for index in 0..cells.iter().map(Vec::len).max().unwrap_or_default() {
            let parts = cells.iter().zip(widths).map(|(cell, width)| {
                padded(cell.get(index).map_or("", String::as_str), width + COLUMN_GAP)
            });
            lines.push(parts.collect::<String>().trim_end().to_owned());
        }
    }
    lines.join("\n")
}

fn stacked(columns: &[Cells], width: usize) -> String {
    let titles = columns.iter().map(|column| wrap::width(&column.texts[0]));
    let indent = titles.max().unwrap_or_default() + COLUMN_GAP;
    let block = |row: usize| {
        let filled = columns.iter().filter(|column| !column.texts[row].is_empty());
        let lines = filled.flat_map(|Cells { texts, .. }| {
            wrap::lines(&(padded(&texts[0], indent) + texts[row].trim_end()), indent, width)
        });
        lines.collect::<Vec<_>>().join("\n")
    };
    let rows = 1..columns.first().map_or(0, |column| column.texts.len());
    rows.map(block).collect::<Vec<_>>().join("\n\n")
}

fn padded(text: &str, width: usize) -> String {
    text.to_owned() + &" ".repeat(width.saturating_sub(wrap::width(text)))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn narrow_table_wraps_then_drops_columns_then_stacks() {
        let columns = [
            Column::new("NAME"),
            Column::wrapping("STATUS"),
            Column::new("IMAGE").optional(1),
            Column::new("VERSION").optional(2),
        ];
        let row = ["web/1", "failed: exited with code 1", "nginx:1.27", "1.0"];
        let rows = [Vec::from(row.map(str::to_owned))];
        let lines = |width| {
            let text = table(&columns, &rows, width);
            text.lines().map(str::to_owned).collect::<Vec<_>>()
        };
        let wide = [
            "NAME    STATUS                       IMAGE        VERSION",
            "web/1   failed: exited with code 1   nginx:1.27   1.0",
        ];
        assert_eq!(lines(None), wide);
        assert_eq!(lines(Some(80)), wide);
        let narrow = [
            "NAME    STATUS           IMAGE",
            "web/1   failed: exited   nginx:1.27",
            "        with code 1",
        ];
        assert_eq!(lines(Some(35)), narrow);
        let least = ["NAME    STATUS", "web/1   failed: exited", "        with code 1"];
        assert_eq!(lines(Some(24)), least);
        let stacked =
            ["NAME     web/1", "STATUS   failed:", "         exited with", "         code 1"];
        assert_eq!(lines(Some(20)), stacked);
    }

    proptest! {
        // Saved cases would go to a folder in `src`, which Cargo takes for a crate.
        #![proptest_config(ProptestConfig { failure_persistence: None, ..Default::default() })]

        #[test]
        fn any_table_fits_and_splits_no_word(
            kinds in prop::collection::vec((any::<bool>(), 0..3_u8), 6),
            rows in prop::collection::vec(prop::collection::vec("([a-z漢]{1,25} ){0,4}[a-z]{0,9}", 6), 1..4),
            width in 10..200_u16,
        ) {
            let columns = kinds.iter().map(|&(wraps, rank)| Column { title: "TITLE", wraps, rank });
            let columns: Vec<_> = columns.collect();
            let text = table(&columns, &rows, Some(width));
            for line in text.lines() {
                prop_assert!(wrap::width(line) <= width.into() || !line.contains(' '), "{text}");
            }
            let shown: Vec<&str> = text.split_whitespace().collect();
            let required = rows.iter().flat_map(|row| row.iter().zip(&columns));
            for (cell, _) in required.filter(|(_, column)| column.rank == 0) {
                prop_assert!(cell.split_whitespace().all(|word| shown.contains(&word)), "{text}");
            }
        }
    }
}
