//! What to do about an error, in the words of whoever wrote the settings.

use advice::{Advice, Means};

/// An advice with the names of settings.
pub fn in_settings(advice: &Advice) -> String {
    advice.text(|means| {
        Some(match means {
            Means::Endpoints => "`endpoints` of the cluster",
            Means::User => "`user` and `password-file` of the cluster",
            Means::Authority => "`tls.ca` of the cluster",
            Means::ClientCertificate => "`tls.cert` and `tls.key` of the cluster",
            Means::SpoolDir => "`spool`, or LIFEBOAT_SPOOL_DIR",
            Means::StoreUrl => {
                "a folder, or a URL like s3://bucket/prefix, and endpoint and region in `options`"
            }
            Means::Recipients => "`recipients` of the repository",
            Means::Unencrypted => "`unencrypted: true` of the repository",
            Means::IncludeUnencrypted => "`include-unencrypted: true` of the cluster",
            Means::Identities => "`identities` of the repository",
            Means::Passphrase => "`passphrase-file` of the repository",
            Means::MakeRepository => "`lifeboat backup --repo URL`",
            Means::ListBackups => "`lifeboat list`",
            Means::PruneBackups => "`retention`, or `lifeboat prune`",
            // Nothing that `serve` does has these.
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
            | Means::Wait
            | Means::Members
            | Means::OneMember
            | Means::TargetVersion
            | Means::BumpRevision
            | Means::StateDir
            | Means::FromMember
            | Means::EvenThoughHealthy => return None,
        })
    })
}
