//! Which etcd a test means, and where its binaries are.

use std::path::PathBuf;

/// A version of etcd whose binaries `tools/install.sh test` brings in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Etcd {
    /// 3.4.23 of Debian bookworm; its `etcdctl` also does what `etcdutl` does later.
    V3_4,
    /// 3.5.16 of Debian trixie.
    V3_5,
    /// The newest 3.5 there is (3.5.30 when this was written), of Debian sid.
    V3_5_30,
    /// 3.6.17, built from its Go modules, as no suite has it.
    V3_6,
    /// 3.7.4, built in the same way.
    V3_7,
}

impl Etcd {
    /// One of each minor release, for tests whose outcome can depend on it.
    pub const RELEASES: [Self; 4] = [Self::V3_4, Self::V3_5, Self::V3_6, Self::V3_7];

    /// All versions, for tests that go through them.
    pub const ALL: [Self; 5] = [Self::V3_4, Self::V3_5, Self::V3_5_30, Self::V3_6, Self::V3_7];

    /// Runs the check with each of [`RELEASES`](Self::RELEASES), all at once: most of the time, such a check waits.
    pub fn for_each_release(check: impl Fn(Self) + Sync) {
        std::thread::scope(|scope| {
            for release in Self::RELEASES {
                let check = &check;
                scope.spawn(move || check(release));
            }
        });
    }

    /// The server.
    pub fn server(self) -> PathBuf {
        self.binary("etcd")
    }

    /// The client.
    pub fn etcdctl(self) -> PathBuf {
        self.binary("etcdctl")
    }

    /// The tool for files: `etcdutl`, and in 3.4 `etcdctl`, which took the same subcommands.
    pub fn file_tool(self) -> PathBuf {
        self.binary(if self == Self::V3_4 { "etcdctl" } else { "etcdutl" })
    }

    /// The version as `--target-version` takes it.
    pub fn minor(self) -> &'static str {
        match self {
            Self::V3_4 => "3.4",
            Self::V3_5 | Self::V3_5_30 => "3.5",
            Self::V3_6 => "3.6",
            Self::V3_7 => "3.7",
        }
    }

    fn binary(self, name: &str) -> PathBuf {
        let path = self.folder().join(name);
        assert!(path.is_file(), "{self:?} has no {name}: {} is missing", path.display());
        path
    }

    /// Where its binaries are on this machine.
    pub(crate) fn folder(self) -> PathBuf {
        from_environment(match self {
            Self::V3_4 => "LIFEBOAT_ETCD_3_4",
            Self::V3_5 => "LIFEBOAT_ETCD_3_5",
            Self::V3_5_30 => "LIFEBOAT_ETCD_3_5_30",
            Self::V3_6 => "LIFEBOAT_ETCD_3_6",
            Self::V3_7 => "LIFEBOAT_ETCD_3_7",
        })
    }

    /// Where they are on the tests' hosts: 3.4 is installed there, as Debian has it, and the others lie beside it.
    pub(crate) fn folder_on_host(self) -> &'static str {
        match self {
            Self::V3_4 => "/usr/bin",
            Self::V3_5 => "/opt/etcd-3.5",
            Self::V3_5_30 => "/opt/etcd-3.5.30",
            Self::V3_6 => "/opt/etcd-3.6",
            Self::V3_7 => "/opt/etcd-3.7",
        }
    }
}

/// The path that a variable of `tools/install.sh` holds.
pub(crate) fn from_environment(variable: &str) -> PathBuf {
    std::env::var_os(variable).map(PathBuf::from).unwrap_or_else(|| {
        panic!(
            "{variable} is not set; run `./test`, or first: env=$(tools/install.sh test) && eval \"$env\""
        )
    })
}
