//! Sends a restore's point to its pods, if they may not have the store's credentials.
//!
//! The operator fetches and verifies the point, and encrypts it to a key that only this restore's
//! Secret has. The response is useless to anybody else, and nobody else can produce it. Any replica
//! can answer, because all state is in the EtcdRestore.

use super::{record::run_id, spec_in_force};
use crate::{
    admission::explain_rejection,
    api::{EtcdRestore, RestorePhase, SecretKey},
    context::OperatorContext,
    failure::{ConditionReason, Failure},
    names::is_plain_name,
    secrets,
};
use advice::OnLoss;
use axum::{
    body::Body,
    http::StatusCode,
    response::{IntoResponse, Response},
};
use backup::Watcher;
use codec::{Encoding, Identities};
use history::ReplayPurpose;
use k8s_openapi::{ByteString, api::core::v1::Secret};
use kube::{
    Api, Resource, ResourceExt,
    api::{ObjectMeta, PostParams},
};
use source::{LineChoice, LoadedPoint, Notices, ReadOptions, RepositoryPoint};
use std::{fs::File, io::Seek, path::Path};
use tokio_util::io::ReaderStream;

/// The route of the operator's HTTP server.
pub(crate) const ROUTE: &str = "/restores/{namespace}/{name}/{uid}";

/// Where a pod downloads the point, and the key that decrypts it.
pub(super) struct Transfer {
    pub(super) url: String,
    pub(super) key: SecretKey,
}

fn name_key(restore: &EtcdRestore) -> SecretKey {
    let secret_name = format!("lifeboat-restore-{}", run_id(restore));
    SecretKey { secret_name, key: "key.txt".to_owned() }
}

/// Creates the restore's key unless it exists. Kubernetes deletes it with the EtcdRestore.
pub(super) async fn offer(
    context: &OperatorContext,
    restore: &EtcdRestore,
) -> Result<Transfer, Failure> {
    let operator = context.settings.find_own_url().ok_or_else(|| {
        Failure::settings(
            "restore pods download from the operator if the store is a ClusterBackupStore, but its address is unknown",
            "run the operator with --listen, and with a Service that is named like its Lease",
        )
    })?;
    let key = name_key(restore);
    let (_, text) = Identities::generate();
    let secret = Secret {
        metadata: ObjectMeta {
            name: Some(key.secret_name.clone()),
            owner_references: Some(Vec::from_iter(restore.owner_ref(&()))),
            ..ObjectMeta::default()
        },
        data: Some([(key.key.clone(), ByteString(text.as_bytes().to_vec()))].into()),
        immutable: Some(true),
        ..Secret::default()
    };
    match context.api_beside(restore).create(&PostParams::default(), &secret).await {
        Err(kube::Error::Api(status)) if status.is_already_exists() => {}
        Err(error) => return Err(explain_rejection("Secret", error)),
        Ok(_) => {}
    }
    let namespace = restore.namespace().unwrap_or_default();
    let uid = restore.uid();
    let path = format!("restores/{namespace}/{}/{}", restore.name_any(), uid.unwrap_or_default());
    Ok(Transfer { url: format!("{operator}/{path}"), key })
}

/// Responds with the encrypted snapshot. The status 503 asks the pod to try again.
pub(crate) async fn serve(context: &OperatorContext, path: &[String; 3]) -> Response {
    let sending = async {
        let Some(restore) = find_running_restore(context, path).await? else {
            return Ok((StatusCode::NOT_FOUND, "no such restore is running").into_response());
        };
        // Waiting here would use up the connections that health checks need.
        let Ok(permit) = context.transfers.clone().try_acquire_owned() else {
            let text = "the operator is sending other snapshots";
            return Ok((StatusCode::SERVICE_UNAVAILABLE, text).into_response());
        };
        let namespace = restore.namespace().unwrap_or_default();
        let key = secrets::read_identities(context, &namespace, &name_key(&restore)).await?;
        let point = fetch_point(context, &restore).await?;
        let spool = context.settings.spool.clone();
        let sealing = move || seal_point(point, &key, &spool).map(|file| (file, permit));
        let (file, permit) = tokio::task::spawn_blocking(sealing).await.expect("no panic")?;
        // The permit also limits the spool, so it lasts as long as the file.
        let chunks = futures::StreamExt::inspect(
            ReaderStream::with_capacity(tokio::fs::File::from_std(file), 1 << 20),
            move |_| _ = &permit,
        );
        Ok::<_, Failure>(Body::from_stream(chunks).into_response())
    };
    Box::pin(sending).await.unwrap_or_else(|failure| {
        let status = match failure.reason {
            ConditionReason::Kubernetes => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::BAD_GATEWAY,
        };
        (status, failure.text()).into_response()
    })
}

async fn find_running_restore(
    context: &OperatorContext,
    [namespace, name, uid]: &[String; 3],
) -> Result<Option<EtcdRestore>, Failure> {
    if !is_plain_name(namespace) || !is_plain_name(name) {
        return Ok(None);
    }
    let restores: Api<EtcdRestore> = Api::namespaced(context.client.clone(), namespace);
    let found = restores.get_opt(name).await?.filter(|restore| {
        let phase = restore.status.as_ref().and_then(|status| status.phase);
        restore.meta().uid.as_ref() == Some(uid)
            && matches!(phase, Some(RestorePhase::Checking | RestorePhase::Building))
    });
    Ok(found.as_ref().map(spec_in_force::with_started_spec))
}

/// Fetches the point that the status has fixed.
async fn fetch_point(
    context: &OperatorContext,
    restore: &EtcdRestore,
) -> Result<LoadedPoint, Failure> {
    let source = restore.status.as_ref().and_then(|status| status.source.as_ref()?.store.as_ref());
    let unknown = || Failure::invalid("the restore has not selected a point in a store", "");
    let source = source.ok_or_else(unknown)?;
    let cluster = source.cluster.parse().map_err(|_| unknown())?;
    let at = source.at.parse().map_err(|_| unknown())?;
    let options = ReadOptions {
        spool_dir: context.settings.spool.clone(),
        notices: Notices::new(drop),
        keyring: None,
        lines: LineChoice::Refuse,
        on_loss: OnLoss::accept_if(restore.spec.accept_loss),
        live: None,
        elsewhere: source::Elsewhere::default(),
    };
    let namespace = restore.namespace().unwrap_or_default();
    let place = secrets::resolve_store_with_keys(context, &namespace, &source.name).await?;
    let repository = place.open_repository().await.map_err(|error| Failure::caused_by(&error))?;
    let fetching = async {
        let point =
            RepositoryPoint::choose(repository, cluster, &at, place.identities, &options).await?;
        point.fetch_uncounted(ReplayPurpose::Snapshot, Watcher::none()).await
    };
    fetching.await.map_err(|error| Failure::caused_by(&error))
}

/// Verifies the point, and encrypts it into a temporary file.
fn seal_point(point: LoadedPoint, key: &Identities, spool: &Path) -> Result<File, Failure> {
    let snapshot = point.verify(|_| {}).map_err(|error| Failure::caused_by(&error))?;
    let sealing = || -> Result<File, Box<dyn std::error::Error>> {
        let mut input = snapshot.try_clone_file()?;
        let mut output = tempfile::tempfile_in(spool)?;
        input.rewind()?;
        let encoding = Encoding { level: 1, recipients: key.recipients(), ..Encoding::default() };
        if !encoding.is_encrypted() {
            return Err("the restore's Secret has no key".into());
        }
        codec::encode("the snapshot", input, &mut output, &encoding, &|_| {})?;
        output.rewind()?;
        Ok(output)
    };
    sealing().map_err(|error| {
        let remedy = "check the free space in the operator's spool volume";
        Failure::of_setting("cannot encrypt the snapshot", &*error, remedy)
    })
}
