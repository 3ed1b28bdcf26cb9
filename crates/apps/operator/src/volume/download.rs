//! Downloads a snapshot from the operator, for a pod that has no access to the store.

use super::{StoreAccess, VolumeError, io_error};
use crate::failure::{ConditionReason, Failure};
use reqwest::{Client, StatusCode};
use rustls::{ClientConfig, RootCertStore};
use serde::{Deserialize, Serialize};
use std::{
    fs::File,
    io::Write,
    os::unix::fs::FileExt,
    path::{Path, PathBuf},
    time::Duration,
};
use tokio::time::{Instant, sleep};

/// The name of the downloaded file.
pub(crate) const DOWNLOADED: &str = "snapshot.db.zst.age";

/// How long the operator may be unreachable, as during its restart.
const OUTAGE_MAX: Duration = Duration::from_mins(2);

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_secs(2);

/// Longer than the operator keeps a connection open.
const REQUEST_TIMEOUT: Duration = Duration::from_mins(11);

const AGE_HEADER: &[u8] = b"age-encryption.org/v1\n";

/// Where the operator offers a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Download {
    /// Its URL.
    pub url: String,
    /// The file with the private key that decrypts it.
    pub key: PathBuf,
}

enum AttemptError {
    /// The operator asks for another attempt.
    Busy,
    Unreachable(reqwest::Error),
    Failed(VolumeError),
}

impl Download {
    /// Saves the snapshot in `directory`, and returns that directory as a store.
    pub(super) async fn save_in(&self, directory: &Path) -> Result<StoreAccess, VolumeError> {
        let path = directory.join(DOWNLOADED);
        let mut reached = Instant::now();
        loop {
            match self.try_saving(&path).await {
                Ok(()) => break,
                Err(AttemptError::Busy) => reached = Instant::now(),
                Err(AttemptError::Unreachable(_)) if reached.elapsed() < OUTAGE_MAX => {}
                Err(AttemptError::Unreachable(error)) => {
                    let remedy =
                        "check that NetworkPolicies allow this pod to reach the operator's Service";
                    let what = "cannot download the snapshot from the operator";
                    return Err(Failure::of_setting(what, &error, remedy).into());
                }
                Err(AttemptError::Failed(error)) => return Err(error),
            }
            sleep(RETRY_INTERVAL).await;
        }

        // Only the encryption shows that the response is the operator's.
        let mut header = [0; AGE_HEADER.len()];
        let read = File::open(&path).and_then(|file| file.read_exact_at(&mut header, 0));
        if read.is_err() || header != AGE_HEADER {
            let message = format!("{} did not respond with an encrypted snapshot", self.url);
            return Err(Failure::settings(message, "check the operator's Service").into());
        }
        Ok(StoreAccess {
            url: format!("file://{}", directory.display()),
            identities: Some(self.key.clone()),
            ..StoreAccess::default()
        })
    }

    async fn try_saving(&self, path: &Path) -> Result<(), AttemptError> {
        let request = async { build_client()?.get(&self.url).send().await };
        let mut response = request.await.map_err(AttemptError::Unreachable)?;
        match response.status() {
            StatusCode::OK => {}
            StatusCode::SERVICE_UNAVAILABLE => return Err(AttemptError::Busy),
            _ => {
                let text = response.text().await.map_err(AttemptError::Unreachable)?;
                let message = format!("the operator cannot send the snapshot: {text}");
                let failure =
                    Failure::new(ConditionReason::Store, message, "see the operator's log");
                return Err(AttemptError::Failed(failure.into()));
            }
        }
        let cannot_write = |error| AttemptError::Failed(io_error("write", path)(error));
        let mut file = File::create(path).map_err(cannot_write)?;
        while let Some(chunk) = response.chunk().await.map_err(AttemptError::Unreachable)? {
            file.write_all(&chunk).map_err(cannot_write)?;
        }
        Ok(())
    }
}

/// The client needs TLS settings, although it speaks only HTTP.
fn build_client() -> reqwest::Result<Client> {
    let tls = ClientConfig::builder_with_provider(userfile::tls::crypto_provider().into())
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    Client::builder()
        .tls_backend_preconfigured(tls)
        .no_proxy()
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(REQUEST_TIMEOUT)
        .build()
}
