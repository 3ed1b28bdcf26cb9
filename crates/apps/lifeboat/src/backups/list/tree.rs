//! The tree of a cluster's timelines, which `list` draws on a terminal.

use jiff::Timestamp;
use repository::{
    history::HistoryCatalog,
    lease::this_host,
    lineage::{Branch, BranchStart, DataLine, LineRow},
    listing::Listing,
};
use std::fmt::Write;
use units::ago;

/// Returns nothing if the cluster has only one timeline.
pub(super) fn render(listing: &Listing, catalog: &HistoryCatalog, now: Timestamp) -> String {
    let (stretches, losses) = catalog.judge(listing);
    let several =
        catalog.find_several_lines(listing, (&stretches, &losses), Some(&this_host()), now);
    let open = several.map(|several| several.lines).unwrap_or_default();
    let branches = listing.list_branches();
    if branches.len() < 2 && open.is_empty() {
        return String::new();
    }
    let mut tree = Tree { branches: &branches, open: &open, now, text: String::new() };
    tree.draw_children(None, "");
    format!("\nTimelines\n{}", tree.text)
}

struct Tree<'a> {
    branches: &'a [Branch<'a>],
    /// Empty unless several timelines are open.
    open: &'a [DataLine],
    now: Timestamp,
    text: String,
}

impl Tree<'_> {
    fn draw_children(&mut self, parent: Option<usize>, indent: &str) {
        let all = self.branches.iter().enumerate();
        let mut children = all.filter(|(_, branch)| branch.parent == parent).peekable();
        while let Some((index, branch)) = children.next() {
            let (joint, trunk) = match children.peek() {
                Some(_) => ("├─ ", "│  "),
                None => ("└─ ", "   "),
            };
            for (number, line) in self.describe(branch).iter().enumerate() {
                let lead = if number == 0 { joint } else { trunk };
                let _ = writeln!(self.text, "{indent}{lead}{line}");
            }
            self.draw_children(Some(index), &format!("{indent}{trunk}"));
        }
    }

    fn describe(&self, branch: &Branch<'_>) -> Vec<String> {
        let (first, last) = (branch.backups[0], branch.backups[branch.backups.len() - 1]);
        let start = match branch.start {
            BranchStart::First => "first stored".to_owned(),
            BranchStart::Restored(Some(revision)) => format!("restored from revision {revision}"),
            BranchStart::Restored(None) => "restored".to_owned(),
            BranchStart::OlderData => "started with older data".to_owned(),
            BranchStart::OtherData => "started empty or with other data".to_owned(),
        };
        let backups = match branch.backups.len() {
            1 => last.id.to_string(),
            count => format!("{count} backups up to {}", last.id),
        };
        let host = first.host.as_deref().unwrap_or("unknown").escape_debug();
        let address = first.host_address.map(|address| format!(" ({address})")).unwrap_or_default();
        let mut lines =
            vec![format!("{start}, {}, by {host}{address}", ago(first.started, self.now)), backups];
        let is_own =
            |line: &&DataLine| branch.backups.iter().any(|backup| backup.id == line.backup);
        let open = self.open.iter().filter(is_own);
        for LineRow { point, written_by, event, .. } in open.map(DataLine::to_row) {
            lines.extend([format!("open: --at {point}"), format!("  by {written_by}; {event}")]);
        }
        lines
    }
}
