//! Tables as text.

use std::collections::{BTreeMap, BTreeSet};

use comfy_table::presets::ASCII_MARKDOWN;
use comfy_table::{ContentArrangement, Table};
use unicode_width::UnicodeWidthStr;

use crate::show::terminal::{Colour, Terminal, cut};

/// Between two columns.
const GAP: &str = "  ";

/// Tables have their names within this many columns from the left.
const NAME_COLUMNS: usize = 2;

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

/// Formats a table of figures, which must not be cut. A terminal gets the first columns that fit,
/// and a note that names the others.
pub(crate) fn figures(
    mut header: Vec<String>,
    rows: impl IntoIterator<Item = Vec<String>>,
) -> String {
    let terminal = Terminal::now();
    let mut omitted = Vec::new();
    let mut rows: Vec<Vec<String>> = rows.into_iter().collect();
    let is_too_wide = |line: &str| terminal.height.is_some() && line.width() > terminal.width;
    let mut table = aligned(header.clone(), rows.clone());
    while header.len() > 2 && table.lines().any(is_too_wide) {
        omitted.extend(header.pop());
        rows.iter_mut().for_each(|row| row.truncate(header.len()));
        table = aligned(header.clone(), rows.clone());
    }
    if omitted.is_empty() {
        return table;
    }
    omitted.reverse();
    let note = format!("a wider terminal or a pipe also gets: {}", omitted.join(", "));
    format!("{table}\n{}", terminal.wrap(&note, 2))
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

/// Formats rows of cells. The widest columns are cut where the terminal is too narrow. A row
/// continues on the next line instead if it shows something wrong, or if its name would look like
/// another one.
pub(crate) fn fit_cells(rows: &[Vec<Cell>], terminal: &Terminal) -> String {
    fit_block(rows, &mut Vec::new(), terminal)
}

/// As [`fit_cells`], for one block of a long table. `needed` has the widths that the earlier blocks
/// have needed, so that no column gets narrower.
pub(crate) fn fit_block(
    rows: &[Vec<Cell>],
    needed: &mut Vec<usize>,
    terminal: &Terminal,
) -> String {
    let mut widths = widths(rows);
    widths
        .iter_mut()
        .zip(needed.iter())
        .for_each(|(width, earlier)| *width = (*width).max(*earlier));
    needed.clone_from(&widths);
    let gaps = GAP.len() * widths.iter().filter(|width| **width > 0).count().saturating_sub(1);
    while widths.iter().sum::<usize>() + gaps > terminal.width {
        match widths.iter_mut().max() {
            Some(widest) if *widest > 1 => *widest -= 1,
            _ => break,
        }
    }

    // The texts that each cut name stands for.
    let mut meanings: BTreeMap<(usize, String), BTreeSet<&str>> = BTreeMap::new();
    for (column, cell) in rows.iter().flat_map(|row| row.iter().enumerate().take(NAME_COLUMNS)) {
        if widths[column] < needed[column] {
            let shown = (column, cut(&cell.text, widths[column]));
            meanings.entry(shown).or_default().insert(&cell.text);
        }
    }

    let line = |row: &Vec<Cell>| {
        let is_cut = |column: &usize| row[*column].text.width() > widths[*column];
        let cut_columns: Vec<usize> = (0..row.len()).filter(is_cut).collect();
        let is_wrong = |cell: &Cell| matches!(cell.colour, Some(Colour::Red | Colour::Yellow));
        let is_ambiguous = |column: &usize| {
            let shown = (*column, cut(&row[*column].text, widths[*column]));
            meanings.get(&shown).is_some_and(|texts| texts.len() > 1)
        };
        let must_be_whole = row.iter().any(is_wrong) || cut_columns.iter().any(is_ambiguous);
        match cut_columns[..] {
            [0] if must_be_whole => {
                let rest = [&["".into()], &row[1..]].concat();
                format!("{}\n{}", flow(&row[..1], terminal), align(&rest, &widths, terminal))
            }
            [_, ..] if must_be_whole => flow(row, terminal),
            _ => align(row, &widths, terminal),
        }
    };

    rows.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Formats one line, with each cell cut or padded to the width of its column.
fn align(row: &[Cell], widths: &[usize], terminal: &Terminal) -> String {
    let mut line = String::new();
    let mut padding = 0;
    for (cell, width) in row.iter().zip(widths).filter(|(_, width)| **width > 0) {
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
}

/// Formats cells one after another without cutting any. Those that do not fit continue on an
/// indented line.
pub(crate) fn flow(cells: &[Cell], terminal: &Terminal) -> String {
    let mut lines = String::new();
    let mut used = 0;
    for cell in cells.iter().filter(|cell| !cell.text.is_empty()) {
        let gap = if used == 0 { "" } else { GAP };
        if used > 0 && used + GAP.len() + cell.text.width() > terminal.width {
            lines.push('\n');
            used = 0;
        }
        let text = terminal.wrap(&format!("{gap}{}", cell.text), GAP.len());
        used += text.width();
        lines += gap;
        lines += &terminal.paint(text.strip_prefix(gap).unwrap_or(text.trim_start()), cell.colour);
    }
    lines
}

/// Formats a table without cutting or hiding any value. The first row has the titles, and all rows
/// have its length. If the terminal is too narrow, empty columns are left out, and the last columns
/// continue below each row as `title: value`.
pub(crate) fn fold(mut rows: Vec<Vec<Cell>>, terminal: &Terminal) -> String {
    let fits = |widths: &[usize]| {
        widths.iter().sum::<usize>() + GAP.len() * widths.len().saturating_sub(1) <= terminal.width
    };
    if !fits(&widths(&rows)) {
        let empty = widths(&rows[1..]).into_iter().enumerate().filter(|(_, width)| *width == 0);
        for (column, _) in empty.rev() {
            rows.iter_mut().for_each(|row| drop(row.remove(column)));
        }
    }

    let widths = widths(&rows);
    let columns = (1..=widths.len()).rfind(|count| fits(&widths[..*count])).unwrap_or(1);

    let mut lines = Vec::new();
    for (index, row) in rows.iter().enumerate() {
        lines.push(match columns {
            // The first column alone may be wider than the terminal.
            1 => flow(&row[..1], terminal),
            _ => align(&row[..columns], &widths, terminal),
        });
        let rest = rows[0].iter().zip(row).skip(columns);
        let mut rest: Vec<Cell> = rest
            .filter(|(_, cell)| index > 0 && !cell.text.is_empty())
            .map(|(title, cell)| Cell { text: format!("{}: {}", title.text, cell.text), ..*cell })
            .collect();
        if let Some(first) = rest.first_mut() {
            first.text.insert_str(0, GAP);
            lines.push(flow(&rest, terminal));
        }
    }
    lines.join("\n")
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
    fn a_row_that_shows_something_wrong_is_not_cut() {
        let name = "ip-10-0-12-105.eu-west-1.compute.internal";
        let row = |status: &str, colour| {
            let status = Cell { text: status.to_owned(), colour: Some(colour) };
            vec![name.into(), status, format!("reported by {name}").into()]
        };
        let text =
            fit_cells(&[row("down", Colour::Red), row("up", Colour::Green)], &Terminal::PLAIN);
        assert!(text.starts_with(&format!("{name}  down\n  reported by {name}\n")), "{text}");
        assert!(text.ends_with('…') && text.lines().all(|line| line.width() <= 80), "{text}");
    }

    #[test]
    fn names_that_would_look_alike_get_a_line_of_their_own() {
        let terminal = Terminal { width: 16, ..Terminal::PLAIN };
        let hosts = rows(&[
            &["ip-10-0-12-101", "up"],
            &["ip-10-0-12-102", "down"],
            &["another-name", "up"],
        ]);
        let expected = "name        now\nip-10-0-12-101\n            up\nip-10-0-12-102\n            down\nanother-n…  up";
        assert_eq!(fit(["name", "now"], hosts, &terminal), expected);
    }

    #[test]
    fn colours_take_no_columns() {
        let terminal = Terminal { colour: true, ..Terminal::PLAIN };
        let red = Cell { text: "a".to_owned(), colour: Some(Colour::Red) };
        let text = fit_cells(&[vec![red, "x".into()], vec!["bb".into(), "y".into()]], &terminal);
        assert_eq!(text, "\x1b[31ma\x1b[0m   x\nbb  y");
    }
}
