//! Requests to the scratch API server. Only its own certificate is trusted, so another process on
//! its port can neither read the token nor fake a list.

use super::{FAILED, NAME, stored::StoredResource};
use crate::DrillError;
use repository::drills::DrillCause;
use reqwest::{StatusCode, Url, redirect::Policy};
use rustls::{ClientConfig, RootCertStore, pki_types::CertificateDer};
use serde::{Deserialize, de::DeserializeOwned};
use serde_json::Value;
use std::{collections::HashMap, error::Error, net::SocketAddr, sync::Arc, time::Duration};
use units::Revision;

const PAGE_OBJECTS: u64 = 500;

/// The server still decrypts and decodes each object, but returns only the metadata.
const ACCEPT: &str =
    "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1,application/json";

/// Parts of the server's messages about a value that it cannot decrypt.
const DECRYPTION_ERRORS: [&str; 4] =
    ["unable to transform", "not transformable", "no matching prefix", "read encrypted data"];

pub(super) struct Client {
    http: reqwest::Client,
    base: Url,
    token: String,
}

/// The metadata of a listed object.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Listed {
    pub(super) namespace: Option<String>,
    pub(super) name: String,
    pub(super) resource_version: String,
}

#[derive(Deserialize)]
struct Page {
    metadata: Value,
    items: Option<Vec<Item>>,
}

#[derive(Deserialize)]
struct Item {
    metadata: Listed,
}

impl Client {
    pub(super) fn new(
        address: SocketAddr,
        certificate: &CertificateDer<'_>,
        token: String,
    ) -> Result<Self, Box<dyn Error>> {
        let mut roots = RootCertStore::empty();
        roots.add(certificate.clone())?;
        let tls = ClientConfig::builder_with_provider(Arc::new(userfile::tls::crypto_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots)
            .with_no_client_auth();
        let http = reqwest::Client::builder().tls_backend_preconfigured(tls);
        let http = http.no_proxy().redirect(Policy::none()).build()?;
        Ok(Self { http, base: format!("https://{address}").parse()?, token })
    }

    /// Waits until a health check passes. A KMS provider that no stored value needs is ignored.
    pub(super) async fn wait_for(&self, check: &str) {
        // The names of the KMS checks depend on the release and on the configuration.
        let passes = |(status, body): (StatusCode, Vec<u8>)| {
            let body = String::from_utf8_lossy(&body);
            let failed: Vec<_> = body.lines().filter_map(|it| it.strip_prefix("[-]")).collect();
            status == StatusCode::OK
                || !failed.is_empty() && failed.iter().all(|it| it.starts_with("kms-provider"))
        };
        while !self.get(self.url([check])).await.is_ok_and(passes) {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Returns the versions of each API group, the preferred one first.
    pub(super) async fn discover(&self) -> Result<HashMap<String, Vec<String>>, DrillError> {
        let (status, body) = self.get(self.url(["apis"])).await?;
        if status != StatusCode::OK {
            return Err(DrillError::new(FAILED, format!("API discovery failed with {status}"), ""));
        }
        let mut groups = HashMap::from([(String::new(), vec!["v1".to_owned()])]);
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        for group in parse::<Value>(&body)?["groups"].as_array().into_iter().flatten() {
            let versions = group["versions"].as_array().into_iter().flatten();
            groups.insert(text(&group["name"]), versions.map(|it| text(&it["version"])).collect());
        }
        Ok(groups)
    }

    /// Lists a resource as it was at `revision`. Returns false if that version is not served.
    pub(super) async fn list(
        &self,
        stored: &StoredResource,
        version: &str,
        revision: Revision,
        mut visit: impl FnMut(Listed),
    ) -> Result<bool, DrillError> {
        let collection = match (&*stored.resource.group, &*stored.resource.plural) {
            ("", plural) => self.url(["api", version, plural]),
            (group, plural) => self.url(["apis", group, version, plural]),
        };
        let mut position = vec![
            ("resourceVersion", revision.0.to_string()),
            ("resourceVersionMatch", "Exact".to_owned()),
        ];
        // Every page but the last has an object, so a list with more pages is too long anyway.
        for _ in 0..=stored.objects {
            let mut url = collection.clone();
            position.push(("limit", PAGE_OBJECTS.to_string()));
            url.query_pairs_mut().extend_pairs(&position);
            let page: Page = match self.get(url).await? {
                (StatusCode::OK, body) => parse(&body)?,
                (StatusCode::NOT_FOUND, _) => return Ok(false),
                (status, body) => return Err(explain_failed_list(stored, status, &body)),
            };
            page.items.into_iter().flatten().for_each(|item| visit(item.metadata));
            match page.metadata["continue"].as_str() {
                None | Some("") => break,
                Some(token) => position = vec![("continue", token.to_owned())],
            }
        }
        Ok(true)
    }

    fn url<const N: usize>(&self, path: [&str; N]) -> Url {
        let mut url = self.base.clone();
        url.path_segments_mut().expect("an HTTPS URL has a path").extend(path);
        url
    }

    async fn get(&self, url: Url) -> Result<(StatusCode, Vec<u8>), DrillError> {
        let request = self.http.get(url).bearer_auth(&self.token).header("accept", ACCEPT);
        let sending = async {
            let response = request.send().await?;
            Ok((response.status(), response.bytes().await?.into()))
        };
        sending.await.map_err(|error: reqwest::Error| {
            // The URL's continue token contains an object's name.
            let error = etcd_live::one_line(&error.without_url());
            DrillError::new(FAILED, format!("a request to {NAME} failed: {error}"), "")
        })
    }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, DrillError> {
    let invalid = |_| DrillError::new(FAILED, format!("{NAME} sent an invalid response"), "");
    serde_json::from_slice(body).map_err(invalid)
}

/// The server's own message names objects, so it is not stored.
fn explain_failed_list(stored: &StoredResource, status: StatusCode, body: &[u8]) -> DrillError {
    let response: Value = serde_json::from_slice(body).unwrap_or_default();
    let said = response["message"].as_str().unwrap_or_default();
    let error = if DECRYPTION_ERRORS.iter().any(|it| said.contains(it)) {
        DrillError::new(
            DrillCause::MissingEncryptionKey,
            format!("{NAME} cannot decrypt {stored}, although the configuration has the keys"),
            "check that the configuration's rule for this resource lists every key in use, and \
             `identity` if some objects are not encrypted",
        )
    } else {
        DrillError::new(
            FAILED,
            format!("{NAME} cannot list {stored}: HTTP {status}"),
            "use the cluster's kube-apiserver version, and check that it or the CRD still has the \
             versions in which the objects are stored",
        )
    };
    error.with_private_detail(format!("{NAME}: {said:.500}"))
}

#[cfg(test)]
mod tests;
