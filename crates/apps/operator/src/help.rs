//! What to do about an error, in the words of whoever writes objects.

use advice::{Advice, Means, Selection};

/// An advice with the names of objects' fields.
pub(crate) fn in_objects(advice: &Advice) -> String {
    advice.text(field)
}

/// The flags with which the command line finds a cluster's backups in a BackupStore.
pub(crate) fn select_store(namespace: &str, store: &str, cluster: &str) -> Selection {
    let url = format!("k8s://{namespace}/{store}");
    Selection::default().with("repo", [url]).with("cluster", [cluster])
}

fn field(means: Means) -> Option<&'static str> {
    Some(match means {
        Means::Endpoints => "spec.cluster.endpoints",
        Means::User => {
            "the Secret named by spec.cluster.authSecretName, with authUsernameKey and authPasswordKey if its keys are not `username` and `password`"
        }
        Means::Authority => "`ca.crt` in the spec.cluster.tls Secret",
        Means::ServerName => "spec.cluster.tls.serverName",
        Means::ClientCertificate => "`tls.crt` and `tls.key` in the spec.cluster.tls Secret",
        Means::SpoolDir => "a larger spool volume, set by spool.sizeLimit in the chart",
        Means::StoreUrl => "s3://bucket/prefix, with endpoint and region in spec.options",
        Means::Recipients => "spec.encryption.recipients in the BackupStore",
        Means::Unencrypted => "`unencrypted: true` in the BackupStore spec",
        Means::Include => "`controlPlane` in the chart's values (docs/kubernetes/control-plane.md)",
        Means::KeysKeptElsewhere => "`keysKeptElsewhere: true` in the EtcdBackupSchedule spec",
        Means::Identities | Means::WriterKey => "spec.encryption.identities in the BackupStore",
        Means::MakeRepository | Means::ReplaceRepository => "the first backup creates it",
        Means::ListBackups => "`sync: true` in the BackupStore spec",
        Means::PruneBackups => "an EtcdBackupSchedule with spec.retention",
        Means::Members => "the names and peerUrls in `members`",
        Means::TargetVersion => "spec.targetVersion, such as 3.6",
        Means::BumpRevision => "`bumpRevision: None`",
        Means::AcceptLoss => "`acceptLoss: true` in the EtcdRestore spec",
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
        | Means::AllowUnauthenticated
        | Means::Wait
        | Means::OneMember
        | Means::StateDir
        | Means::FromMember
        | Means::EncryptionConfig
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
