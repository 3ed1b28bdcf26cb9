//! A small store for what providers document and no emulator does. `mock_store.py` is the server, and lists its rules.

use std::process::Command;

use tempfile::TempDir;

use crate::ports::Port;
use crate::s3_client::Identity;
use crate::server::Server;

/// A running mock with the bucket `backups`, for [`Identity::Admin`].
#[derive(Debug)]
pub struct MockStore {
    server: Server,
    port: Port,
    folder: TempDir,
}

impl MockStore {
    /// Starts it, empty, with those rules.
    #[track_caller]
    pub fn start(rules: serde_json::Value) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder can be made");
        let port = Port::take();
        let mut command = Command::new("python3");
        command.args(["-c", include_str!("mock_store.py"), &port.number.to_string()]);
        command.envs(Identity::Admin.env()).current_dir(&folder);
        let log = folder.path().join("log");
        let server = Server::start("the mock store", &mut command, &log, || port.is_served());
        let mock = Self { server, port, folder };
        mock.set_rules(rules);
        mock
    }

    /// Replaces the rules, from the next request on.
    pub fn set_rules(&self, rules: serde_json::Value) {
        let [new, current] = ["rules.new", "rules.json"].map(|name| self.folder.path().join(name));
        std::fs::write(&new, rules.to_string()).expect("our folder is writable");
        std::fs::rename(new, current).expect("our folder is writable");
    }

    /// The URL of a store of that scheme in the mock. With `gcs` and `azblob` it can only refuse.
    pub fn url(&self, scheme: &str) -> String {
        let settings = match scheme {
            "s3" => "region=us-east-1",
            "oss" => "region=cn-hangzhou&path-style=true",
            _ => "anonymous=true",
        };
        format!("{scheme}://backups/etcd?endpoint={}&{settings}", self.endpoint())
    }

    /// The URL of the server.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port.number)
    }

    /// How many requests so far had this method, and `part` in their path or query.
    pub fn count_requests(&self, method: &str, part: &str) -> usize {
        self.server.log().lines().filter(|it| it.starts_with(method) && it.contains(part)).count()
    }
}
