//! Pieces that several texts for an operator share.

/// Puts each text on an indented line of its own, after whatever introduces them.
pub(crate) fn indent_lines(texts: &[String]) -> String {
    texts.iter().map(|text| format!("\n  {text}")).collect()
}

/// Writes a number of revisions with the right plural.
pub(crate) fn count_revisions(count: u64) -> String {
    if count == 1 { "1 revision".to_owned() } else { format!("{count} revisions") }
}
