//! The commands of the operator. Without the cargo feature `operator` there are none, nor Kubernetes' many types, which take long
//! to compile.

use crate::{crds::CrdsArgs, operator, report::Failure, volume::VolumeArgs};

#[derive(Debug, clap::Subcommand)]
pub(crate) enum KubernetesCommand {
    Operator(operator::OperatorArgs),
    #[command(hide = true)]
    BackupJob(operator::BackupJobArgs),
    #[command(hide = true)]
    CaptureJob(operator::CaptureJobArgs),
    #[command(hide = true)]
    CheckJob(operator::CheckJobArgs),
    #[command(hide = true)]
    Volume(VolumeArgs),
    Crds(CrdsArgs),
}

impl KubernetesCommand {
    pub(crate) fn run(self, context: &crate::context::CommandContext) -> Result<(), Failure> {
        match self {
            Self::Operator(args) => args.run(context),
            Self::BackupJob(args) => args.run(),
            Self::CaptureJob(args) => args.run(),
            Self::CheckJob(args) => args.run(),
            Self::Volume(args) => args.run(),
            Self::Crds(args) => args.run(),
        }
    }
}
