//! What to do about an error, in the words of whoever writes objects.

use advice::{Advice, Means};

/// An advice with the names of objects' fields.
pub(crate) fn in_objects(advice: &Advice) -> String {
    advice.text(field)
}

fn field(means: Means) -> Option<&'static str> {
    Some(match means {
        Means::Endpoints => "spec.cluster.endpoints",
        Means::User => {
            "`username` and `password` in a Secret that spec.cluster.authSecretName names"
        }
        Means::Authority => "`ca.crt` in the Secret of spec.cluster.tls",
        Means::ClientCertificate => "`tls.crt` and `tls.key` in the Secret of spec.cluster.tls",
        Means::SpoolDir => "a larger spool volume, by the chart's spool.sizeLimit",
        Means::StoreUrl => "s3://bucket/prefix, and endpoint and region in spec.options",
        Means::Recipients => "spec.encryption.recipients of the BackupStore",
        Means::Unencrypted => "`unencrypted: true` in the spec of the BackupStore",
        Means::Identities => "spec.encryption.identities of the BackupStore",
        Means::MakeRepository => "the first backup does",
        Means::ListBackups => "`sync: true` in the spec of the BackupStore",
        Means::PruneBackups => "an EtcdBackupSchedule with spec.retention",
        Means::Members => "the names and peerUrls of `members`",
        Means::TargetVersion => "spec.targetVersion, as 3.6",
        Means::BumpRevision => "`bumpRevision: None`",
        // No object has these.
        Means::DialTimeout
        | Means::CommandTimeout
        | Means::FromDataDir
        | Means::WalDir
        | Means::DatabaseOnly
        | Means::BaseBackup
        | Means::OtherMember
        | Means::Salvage
        | Means::AsideDir
        | Means::Force
        | Means::SkipHashCheck
        | Means::IncludeUnencrypted
        | Means::Passphrase
        | Means::Wait
        | Means::OneMember
        | Means::StateDir
        | Means::FromMember
        | Means::EvenThoughHealthy => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// All other words of an advice are checked by the compiler: see [`advice::advise`].
    #[test]
    fn no_advice_in_an_object_names_a_flag() {
        for means in Means::ALL {
            let name = field(*means).unwrap_or_default();
            assert!(!advice::names_flag(name) && !name.contains("LIFEBOAT_"), "{means:?}: {name}");
        }
    }
}
