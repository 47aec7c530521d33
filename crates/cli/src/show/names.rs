//! Short lists of many member names.

use unicode_width::UnicodeWidthStr;

use crate::assessment::natural;
use crate::show::terminal::cut;

/// Sorts names and joins consecutive ones, in about `width` columns: `n0-n4, n7 and 3 more`.
pub(crate) fn ranges<'a>(names: impl IntoIterator<Item = &'a str>, width: usize) -> String {
    let mut names: Vec<_> = names.into_iter().map(natural).collect();
    names.sort_unstable();
    let runs = names.chunk_by(|one, next| {
        one.0 == next.0 && one.1.zip(next.1).is_some_and(|(one, next)| next - one == 1)
    });

    let mut text = String::new();
    let mut left = names.len();
    let more = |left: usize| if left == 0 { String::new() } else { format!(" and {left} more") };
    for run in runs {
        let (first, last) = (run[0].2, run[run.len() - 1].2);
        let part = match run.len() {
            1 => first.to_owned(),
            2 => format!("{first}, {last}"),
            _ if first.contains('-') => format!("{first} to {last}"),
            _ => format!("{first}-{last}"),
        };
        let rest = more(left - run.len());
        if text.is_empty() {
            // However narrow, the first names stay recognisable.
            text = cut(&part, width.saturating_sub(rest.len()).max(16));
        } else if text.width() + ", ".len() + part.width() + rest.len() <= width {
            text += &format!(", {part}");
        } else {
            break;
        }
        left -= run.len();
    }
    text + &more(left)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn consecutive_names_are_joined_and_the_rest_is_counted() {
        let names = ["n10", "n9", "n8", "n1", "n2", "n20", "n30", "n40", "n50", "db"];
        assert_eq!(ranges(names, 80), "db, n1, n2, n8-n10, n20, n30, n40, n50");
        assert_eq!(ranges(names, 30), "db, n1, n2, n8-n10 and 4 more");
        assert_eq!(ranges(names, 0), "db and 9 more");
        assert_eq!(ranges(["web-1", "web-2", "web-3"], 80), "web-1 to web-3");
        assert_eq!(ranges([], 80), "");
    }
}
