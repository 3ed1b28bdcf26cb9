//! What to do about an error, in the words of whoever wrote the settings.

use advice::{Advice, Means};

/// An advice with the names of settings.
pub fn in_settings(advice: &Advice) -> String {
    advice.text(|means| {
        Some(match means {
            Means::Endpoints => "the cluster's `endpoints`",
            Means::User => "the cluster's `user` and `password-file`",
            Means::Authority => "the cluster's `tls.ca`",
            Means::ServerName => "the cluster's `tls.server-name`",
            Means::ClientCertificate => "the cluster's `tls.cert` and `tls.key`",
            Means::SpoolDir => "`spool`, or LIFEBOAT_SPOOL_DIR",
            Means::StoreUrl => {
                "a directory, or a URL like s3://bucket/prefix with endpoint and region in `options`"
            }
            Means::Recipients => "the repository's `recipients`",
            Means::Unencrypted => "`unencrypted: true` on the repository",
            Means::Include => "the cluster's `include`",
            Means::KeysKeptElsewhere => "`keys-kept-elsewhere: true` on the cluster",
            Means::IncludeUnencrypted => "`include-unencrypted: true` on the cluster",
            Means::Identities => "the repository's `identities`",
            Means::WriterKey => "the repository's `writer-keys`",
            Means::Passphrase => "the repository's `passphrase-file`",
            Means::MakeRepository => "`lifeboat backup --repo URL`",
            Means::ReplaceRepository => "`lifeboat backup --repo URL --accept-loss`",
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
            | Means::EncryptionConfig
            | Means::AcceptLoss
            | Means::AllowUnauthenticated
            | Means::EvenThoughHealthy => return None,
        })
    })
}
