//! Pieces that several texts for an operator share.

use jiff::Timestamp;

/// Puts each text on an indented line of its own, after whatever introduces them.
pub(crate) fn indent_lines(texts: &[String]) -> String {
    texts.iter().map(|text| format!("\n  {text}")).collect()
}

/// Writes how long ago `then` was, in a unit that keeps the number short.
pub(crate) fn format_age(then: Timestamp, now: Timestamp) -> String {
    // Clocks of two machines may differ by a little.
    units::humanize_age((now.as_second() - then.as_second()).max(0))
}

/// Writes a number of revisions with the right plural.
pub(crate) fn count_revisions(count: u64) -> String {
    if count == 1 { "1 revision".to_owned() } else { format!("{count} revisions") }
}
