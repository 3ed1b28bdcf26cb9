//! `lifeboat backup`, `list`, `show`, `verify`, `prune`, `keep`, `copy`, `rekey`, `export`, `history` and `restore`: the repository.

mod adopt;
mod args;
mod backup;
#[cfg(feature = "operator")]
mod backup_store;
mod confirm;
mod copy;
mod encoding;
mod events;
mod export;
mod history;
mod keep;
mod known;
mod list;
mod policy;
mod prune;
mod rekey;
mod restore;
mod show;
mod verify;

pub(crate) use args::{
    ChosenRepository, IdentityArgs, RepositoryArgs, find_settings_file, join_names, load_settings,
    one_cluster, open_configured, place, read_cluster_setting, report_waiting,
    require_cluster_name, setting, spool_dir,
};
pub(crate) use backup::{BackupArgs, connect_as_configured, find_configured_cluster};
pub(crate) use confirm::ConfirmArgs;
pub(crate) use copy::CopyArgs;
pub(crate) use events::Show;
pub(crate) use export::ExportArgs;
pub(crate) use history::HistoryCommand;
pub(crate) use keep::KeepArgs;
pub(crate) use list::ListArgs;
pub(crate) use policy::PolicyArgs;
pub(crate) use prune::PruneArgs;
pub(crate) use rekey::RekeyArgs;
pub(crate) use restore::RestoreArgs;
pub(crate) use show::ShowArgs;
pub(crate) use verify::VerifyArgs;
