//! Emulators of the large providers' stores: Azurite, fake-gcs-server and moto.

use std::process::Command;

use tempfile::TempDir;

use crate::command::Run;
use crate::etcd::from_environment;
use crate::ports::Port;
use crate::s3_client::{Endpoint, Identity};
use crate::server::Server;

/// The key of the account `tests` in Azurite.
const AZURE_KEY: &str = "dGhlIGtleSBvZiB0aGUgdGVzdHM=";

/// A shared access signature by that key, with all rights until 2099, so that the tests' own requests need no signing.
const AZURE_SAS: &str = "sv=2020-12-06&ss=b&srt=sco&sp=rwdlact&se=2099-01-01T00:00:00Z&sig=6wY7R%2FRwp5bY8OCGPLUaH2H2%2FMdkDcIG5NOCokET3vo%3D";

const RETENTION_OF_A_DAY: &str = "<ObjectLockConfiguration><ObjectLockEnabled>Enabled</ObjectLockEnabled><Rule>\
    <DefaultRetention><Mode>COMPLIANCE</Mode><Days>1</Days></DefaultRetention></Rule></ObjectLockConfiguration>";

/// A running emulator with the bucket, or container, `backups`.
#[derive(Debug)]
pub struct Emulator {
    _server: Server,
    provider: Provider,
    endpoint: String,
    _port: Port,
    _folder: TempDir,
}

#[derive(Clone, Copy, Debug)]
enum Provider {
    Amazon,
    Azure,
    Google,
}

impl Emulator {
    /// Starts Azurite, for Azure Blob. It checks signatures.
    #[track_caller]
    pub fn start_azurite() -> Self {
        let port = Port::take();
        let mut command = Command::new(from_environment("LIFEBOAT_AZURITE"));
        command.args(["--blobHost", "127.0.0.1", "--blobPort", &port.number.to_string()]);
        command.args(["--inMemoryPersistence", "--disableTelemetry"]);
        command.env("AZURITE_ACCOUNTS", format!("tests:{AZURE_KEY}"));
        let emulator = Self::start("Azurite", Provider::Azure, command, port);
        emulator.send("PUT", "backups?restype=container", &[], "");
        emulator
    }

    /// Starts fake-gcs-server, for Google Cloud Storage. It asks for no credentials.
    #[track_caller]
    pub fn start_fake_gcs() -> Self {
        let port = Port::take();
        let address = format!("127.0.0.1:{}", port.number);
        let mut command = Command::new(from_environment("LIFEBOAT_FAKE_GCS"));
        command.args(["-scheme", "http", "-backend", "memory", "-host", "127.0.0.1"]);
        command.args(["-port", &port.number.to_string(), "-public-host", &address]);
        command.args(["-external-url", &format!("http://{address}")]);
        let emulator = Self::start("fake-gcs-server", Provider::Google, command, port);
        emulator.send("POST", "storage/v1/b", &[], r#"{"name": "backups"}"#);
        emulator
    }

    /// Starts moto, for Amazon S3. Its bucket locks every object for a day, and so asks for checksums.
    #[track_caller]
    pub fn start_moto() -> Self {
        let port = Port::take();
        let mut command = Command::new("python3");
        command.args(["-m", "moto.server", "-H", "127.0.0.1", "-p", &port.number.to_string()]);
        command.env("PYTHONPATH", from_environment("LIFEBOAT_MOTO")).envs(Identity::Admin.env());
        let emulator = Self::start("moto", Provider::Amazon, command, port);
        emulator.send("PUT", "backups", &["x-amz-bucket-object-lock-enabled: true"], "");
        emulator.send("PUT", "backups?object-lock", &[], RETENTION_OF_A_DAY);
        emulator
    }

    #[track_caller]
    fn start(name: &'static str, provider: Provider, mut command: Command, port: Port) -> Self {
        let folder = tempfile::tempdir().expect("a temporary folder can be made");
        let log = folder.path().join("log");
        let server = Server::start(name, command.current_dir(&folder), &log, || port.is_served());
        let endpoint = format!("http://127.0.0.1:{}", port.number);
        Self { _server: server, provider, endpoint, _port: port, _folder: folder }
    }

    /// The store URL of `path`, which begins with the bucket.
    pub fn url(&self, path: &str) -> String {
        let endpoint = &self.endpoint;
        match self.provider {
            Provider::Amazon => format!("s3://{path}?endpoint={endpoint}"),
            Provider::Azure => format!("azblob://{path}?account=tests&endpoint={endpoint}/tests"),
            Provider::Google => format!("gcs://{path}?anonymous=true&endpoint={endpoint}"),
        }
    }

    /// The variables that give a tool its credentials.
    pub fn env(&self) -> Vec<(&'static str, String)> {
        match self.provider {
            Provider::Amazon => Identity::Admin.env(),
            Provider::Azure => vec![("AZURE_STORAGE_KEY", AZURE_KEY.to_owned())],
            Provider::Google => Vec::new(),
        }
    }

    /// Sends a request of the provider's protocol as the owner; panics unless it succeeds.
    #[track_caller]
    pub fn send(&self, method: &str, path: &str, headers: &[&str], body: impl AsRef<[u8]>) {
        let url = match (self.provider, self.endpoint.clone()) {
            (Provider::Amazon, url) => {
                let endpoint = Endpoint { url, ca: None };
                endpoint.request(Identity::Admin, method, path, headers, Some(body.as_ref())).ok();
                return;
            }
            (Provider::Azure, url) if path.contains('?') => {
                format!("{url}/tests/{path}&{AZURE_SAS}")
            }
            (Provider::Azure, url) => format!("{url}/tests/{path}?{AZURE_SAS}"),
            (Provider::Google, url) => format!("{url}/{path}"),
        };
        let sent = tempfile::NamedTempFile::new().expect("a temporary file can be made");
        std::fs::write(&sent, body).expect("our file is writable");
        let mut curl = Command::new("curl");
        curl.args(["-sS", "--fail-with-body", "--noproxy", "*", "--request", method, &url]);
        curl.args(headers.iter().flat_map(|header| ["--header", header]));
        Run::of(curl.arg("--upload-file").arg(sent.path())).ok();
    }
}
