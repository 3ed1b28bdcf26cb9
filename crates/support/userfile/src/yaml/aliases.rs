//! Finds aliases that expand without bound, without expanding them.

use super::NODES_MAX;
use serde_saphyr::granit_parser::{Event, Parser};
use std::collections::HashMap;

/// How many times its own size a file may expand to. Only aliases of aliases get beyond this while
/// they stay below [`NODES_MAX`].
const GROWTH_MAX: usize = 1000;

/// Returns the line and character of the largest alias if the expanded text is too large.
pub(super) fn find_excessive_alias(text: &str) -> Option<(u64, u64)> {
    if !text.contains('&') {
        return None;
    }
    let (mut written, mut expanded, mut largest) = (0_usize, 0_usize, None);
    // The size of each anchor, and the anchor and start of each open list or section.
    let (mut sizes, mut open) = (HashMap::new(), Vec::new());
    // A syntax error is reported when the text is read.
    for (event, span) in Parser::new_from_str(text).map_while(Result::ok) {
        let size = match event {
            Event::Scalar { .. } => 1,
            Event::SequenceStart { anchor_id, .. } | Event::MappingStart { anchor_id, .. } => {
                open.push((anchor_id, expanded));
                1
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => {
                sizes.extend(open.pop().map(|(anchor, start)| (anchor, expanded - start)));
                continue;
            }
            Event::Alias { anchor_id, .. } => {
                let size = sizes.get(&anchor_id).copied().unwrap_or(1);
                largest = largest.max(Some((size, span.start.line(), span.start.col() + 1)));
                size
            }
            _ => continue,
        };
        (written, expanded) = (written + 1, expanded + size);
        if expanded > NODES_MAX {
            break;
        }
    }
    let is_excessive = expanded > NODES_MAX.min(written * GROWTH_MAX);
    largest.filter(|_| is_excessive).map(|(_, line, character)| (line as u64, character as u64))
}
