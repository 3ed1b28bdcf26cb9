/// Lists the means once, for the enum and for [`Means::ALL`].
macro_rules! means {
    ($($(#[$doc:meta])* $name:ident,)+) => {
        /// By what a person does something. Each front end has a name of its own for it: a flag, a setting, a field.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Means {
            $($(#[$doc])* $name,)+
        }

        impl Means {
            /// All of them.
            pub const ALL: &[Self] = &[$(Self::$name,)+];
        }
    };
}

means! {
    /// The URLs of the cluster's members.
    Endpoints,
    /// User and password for etcd.
    User,
    /// The certificate of the authority that signed the members' certificates.
    Authority,
    /// The name that is expected in the members' certificates.
    ServerName,
    /// The client certificate for etcd, and its key.
    ClientCertificate,
    /// The longest wait for a connection to etcd.
    DialTimeout,
    /// The longest wait for an answer of etcd.
    CommandTimeout,
    /// The data directory of a stopped member, in place of a running cluster.
    FromDataDir,
    /// Where that member's write-ahead log is.
    WalDir,
    /// Taking a member's database without its write-ahead log.
    DatabaseOnly,
    /// A backup that a member's log continues.
    BaseBackup,
    /// The data directory of another member of the same cluster.
    OtherMember,
    /// Taking what the pages of a damaged database still hold.
    Salvage,
    /// Where a repair builds new files and keeps the old ones.
    AsideDir,
    /// Replacing a file that is there.
    Force,
    /// Taking a snapshot that has no digest.
    SkipHashCheck,
    /// Where temporary files are written.
    SpoolDir,
    /// The URL of a store.
    StoreUrl,
    /// The public keys that backups are encrypted to.
    Recipients,
    /// Allowing backups that are not encrypted.
    Unencrypted,
    /// The files that are stored with a backup.
    Include,
    /// The declaration that a recovery's keys are kept outside the backups.
    KeysKeptElsewhere,
    /// Allowing files beside a backup that are not encrypted.
    IncludeUnencrypted,
    /// The private keys that open backups.
    Identities,
    /// The key that authenticates backups on a machine without the private key.
    WriterKey,
    /// Reading data that is not authenticated.
    AllowUnauthenticated,
    /// The passphrase of a file with private keys.
    Passphrase,
    /// Waiting until another writer is done.
    Wait,
    /// Making a repository, which a backup does.
    MakeRepository,
    /// Creating a repository in the place of one that has disappeared.
    ReplaceRepository,
    /// Showing which backups there are.
    ListBackups,
    /// Deleting old backups.
    PruneBackups,
    /// The members of the new cluster.
    Members,
    /// Restoring one member alone, to a folder of any name.
    OneMember,
    /// The release of etcd that will run on restored data.
    TargetVersion,
    /// By how much revisions are raised.
    BumpRevision,
    /// Where `recover` keeps what it knows of its runs.
    StateDir,
    /// Bringing a cluster back from the data of a member, in place of a backup.
    FromMember,
    /// Replacing a member that is not known to be lost.
    EvenThoughHealthy,
    /// The EncryptionConfiguration of a Kubernetes API server.
    EncryptionConfig,
    /// Continuing although the result is known to lose data.
    AcceptLoss,
}
