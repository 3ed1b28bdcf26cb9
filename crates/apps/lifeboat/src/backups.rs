//! `lifeboat backup`, `list`, `show`, `verify`, `prune`, `keep`, `copy`, `rekey`, `export`, `history` and `restore`: the repository.

mod adopt;

mod backup;

mod confirm;
mod copy;
mod encoding;
mod events;
mod export;
mod history;
mod keep;
mod known;
mod list;
mod named;
mod period;
mod policy;
mod prune;
mod rekey;
mod restore;
mod show;
mod verify;

pub(crate) use backup::BackupArgs;
pub(crate) use confirm::ConfirmArgs;
pub(crate) use copy::CopyArgs;
pub(crate) use events::Show;
pub(crate) use export::ExportArgs;
pub(crate) use history::HistoryCommand;
pub(crate) use keep::KeepArgs;
pub(crate) use list::ListArgs;
pub(crate) use named::access_without_key;
pub(crate) use policy::PolicyArgs;
pub(crate) use prune::PruneArgs;
pub(crate) use rekey::RekeyArgs;
pub(crate) use restore::RestoreArgs;
pub(crate) use show::ShowArgs;
pub(crate) use verify::VerifyArgs;
