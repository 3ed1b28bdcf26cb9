//! `lifeboat inspect`: the keys and Kubernetes objects of a point.

pub(crate) mod args;
mod deleted;
mod diff;
mod kubeconfig;
mod kubectl;
mod list;
pub(crate) mod past;
mod read;
mod render;
mod serve;
mod size;
mod versions;

pub(crate) use diff::DiffArgs;
pub(crate) use kubectl::KubectlArgs;

use crate::{context::CommandContext, report::Failure};

/// List and read the keys and Kubernetes objects in a backup
///
/// Works on any point of a repository, and on snapshot files. Neither etcd nor
/// an API server is needed.
///
/// Example:
///   lifeboat inspect ls --namespace shop --at time:1h --repo s3://backups/etcd
#[derive(Debug, clap::Subcommand)]
#[command(verbatim_doc_comment)]
pub(crate) enum InspectCommand {
    Ls(list::ListArgs),
    Get(read::GetArgs),
    Versions(versions::VersionsArgs),
    Deleted(deleted::DeletedArgs),
    Size(size::SizeArgs),
    Dump(read::DumpArgs),
    Serve(serve::ServeArgs),
}

impl InspectCommand {
    pub(crate) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        match self {
            Self::Ls(args) => args.run(context),
            Self::Get(args) => args.run(context),
            Self::Versions(args) => args.run(context),
            Self::Deleted(args) => args.run(context),
            Self::Size(args) => args.run(context),
            Self::Dump(args) => args.run(context),
            Self::Serve(args) => args.run(context),
        }
    }
}
