//! Finds the live cluster that a source belongs to.

use super::{OpenedSource, SourceArgs, elsewhere::add_named_repository, find_elsewhere};
use crate::{context::CommandContext, member_data::refuse_unread_wal, report::Failure};

use source::LiveState;
use std::path::{Path, PathBuf};

/// Returns the state of the running cluster, if the user has specified one and it has a leader.
pub(crate) fn query_live_state(context: &CommandContext) -> Option<LiveState> {
    let (connector, endpoints) = context.find_live_cluster().ok()??;
    runtime::block_on(LiveState::query(&connector, endpoints))
}

impl SourceArgs {
    /// Like [`Self::open`]. The point is compared with the running cluster, and with the other
    /// places that may have later data.
    pub(crate) fn open_to_restore(
        &self,
        context: &CommandContext,
        external: Option<&str>,
        spool: PathBuf,
    ) -> Result<OpenedSource, Failure> {
        let mut source = self.open(context, external, spool)?;
        if let Some(file) = external {
            refuse_unread_wal(Path::new(file))?;
            return Ok(source);
        }

        source.elsewhere = find_elsewhere(context);
        if self.names_data_dir() {
            add_named_repository(context, &mut source.elsewhere);
        } else {
            source.elsewhere.spool_dirs.push(source.spool_dir.clone());
            source.live = query_live_state(context);
        }
        Ok(source)
    }
}
