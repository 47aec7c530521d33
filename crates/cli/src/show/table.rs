//! Tables as text.

use comfy_table::presets::ASCII_MARKDOWN;
use comfy_table::{ContentArrangement, Table};
use unicode_width::UnicodeWidthStr;

use crate::show::terminal::{Colour, Terminal, cut};

/// Between two columns.
const GAP: &str = "  ";

/// A text in a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) text: String,
    pub(crate) colour: Option<Colour>,
}

impl<T: Into<String>> From<T> for Cell {
    fn from(text: T) -> Cell {
        Cell { text: text.into(), colour: None }
    }
}

/// Formats a table without borders, as wide as it needs.
pub fn aligned(header: Vec<String>, rows: impl IntoIterator<Item = Vec<String>>) -> String {
    fit(header, rows, &Terminal { width: usize::MAX, ..Terminal::PLAIN })
}

/// Formats a table without borders that fits the terminal.
pub(crate) fn fit<T: Into<String>>(
    header: impl IntoIterator<Item = T>,
    rows: impl IntoIterator<Item = Vec<String>>,
    terminal: &Terminal,
) -> String {
    let header = header.into_iter().map(Cell::from).collect();
    let rows = rows.into_iter().map(|row| row.into_iter().map(Cell::from).collect());
    let rows: Vec<Vec<Cell>> = std::iter::once(header).chain(rows).collect();
    fit_cells(&rows, terminal)
}

/// Formats rows of cells. The widest columns are cut where the terminal is too narrow.
pub(crate) fn fit_cells(rows: &[Vec<Cell>], terminal: &Terminal) -> String {
    let mut widths = widths(rows);
    let gaps = GAP.len() * widths.iter().filter(|width| **width > 0).count().saturating_sub(1);
    while widths.iter().sum::<usize>() + gaps > terminal.width {
        match widths.iter_mut().max() {
            Some(widest) if *widest > 1 => *widest -= 1,
            _ => break,
        }
    }
    let line = |row: &Vec<Cell>| {
        let (mut line, mut padding) = (String::new(), 0);
        for (cell, width) in row.iter().zip(&widths).filter(|(_, width)| **width > 0) {
            let text = cut(&cell.text, *width);
            // No spaces at the end of a line.
            if !text.is_empty() {
                line += &" ".repeat(padding);
                line += &terminal.paint(&text, cell.colour);
                padding = 0;
            }
            padding += width - text.width() + GAP.len();
        }
        line
    };
    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Leaves out the last columns where the terminal is too narrow for all. Columns that take more than a third of it
/// can be cut.
pub(crate) fn drop_columns(rows: &mut [Vec<Cell>], terminal: &Terminal) {
    let mut used = 0;
    let fits = |width: &usize| {
        used += width.min(&(terminal.width / 3)) + GAP.len();
        used <= terminal.width.saturating_add(GAP.len())
    };
    let columns = widths(rows).into_iter().take_while(fits).count();
    rows.iter_mut().for_each(|row| row.truncate(columns.max(1)));
}

/// The width that each column needs.
fn widths(rows: &[Vec<Cell>]) -> Vec<usize> {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let width = |column| {
        let cells = rows.iter().filter_map(|row| row.get(column));
        cells.map(|cell: &Cell| cell.text.width()).max().unwrap_or(0)
    };
    (0..columns).map(width).collect()
}

/// Formats a Markdown table.
pub fn markdown(header: Vec<String>, rows: impl IntoIterator<Item = Vec<String>>) -> String {
    let mut table = Table::new();
    table.load_style(ASCII_MARKDOWN).set_content_arrangement(ContentArrangement::Disabled);
    table.set_header(header).add_rows(rows);
    table.trim_fmt()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rows(cells: &[&[&str]]) -> Vec<Vec<String>> {
        cells.iter().map(|row| row.iter().map(|cell| (*cell).to_owned()).collect()).collect()
    }

    #[test]
    fn columns_start_at_the_same_place_in_every_line() {
        let text =
            fit(["name", "", "zone"], rows(&[&["long name", "", "b"], &["a"]]), &Terminal::PLAIN);
        assert_eq!(text, "name       zone\nlong name  b\na");
    }

    #[test]
    fn the_widest_columns_are_cut_first() {
        let terminal = Terminal { width: 16, ..Terminal::PLAIN };
        let long = rows(&[&["abcdefghijkl", "ijklmnop", "yz"]]);
        let text = fit(["1", "2", "3"], long, &terminal);
        assert_eq!(text, "1      2      3\nabcd…  ijkl…  yz");
    }

    #[test]
    fn colours_take_no_columns() {
        let terminal = Terminal { colour: true, ..Terminal::PLAIN };
        let red = Cell { text: "a".to_owned(), colour: Some(Colour::Red) };
        let text = fit_cells(&[vec![red, "x".into()], vec!["bb".into(), "y".into()]], &terminal);
        assert_eq!(text, "\x1b[31ma\x1b[0m   x\nbb  y");
    }
}
