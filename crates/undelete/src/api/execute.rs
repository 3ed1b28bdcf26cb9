//! Carries out a plan: first creates all objects, then links and finishes them.
//!
//! Every step reads the live object and writes only what is missing, so the same code continues
//! an interrupted run.

use std::{
    collections::{HashMap, HashSet},
    time::Duration,
};

use base64::{Engine, prelude::BASE64_STANDARD};
use http::Method;
use kube_objects::MASK;
use serde::Serialize;
use serde_json::Value;
use tokio::time::{Instant, sleep};

use super::{
    client::{Client, StepError, collection_path, object_path},
    finish, status, volume,
};
use crate::{
    backup::{Backup, Object},
    error::UndeleteError,
    object::{
        self, ACCOUNTS, CLAIMS, JOBS, NAMESPACES, SECRETS, SERVICES, UNFINISHED_ANNOTATION,
        VOLUMES, text,
    },
    plan::{Action, ObjectId, Plan, Warning},
    prepare,
};

/// How long a new CRD may take to be served.
const CRD_TIMEOUT: Duration = Duration::from_secs(30);

/// How long all volumes together may take to be bound. The controller retries every 15 seconds.
const BIND_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The result of [`execute`].
#[derive(Clone, Debug, Default, Serialize)]
pub struct Report {
    /// The number of objects that are completely restored.
    pub restored: usize,
    /// The objects that are not. Repeating the command retries them.
    pub failures: Vec<ObjectFailure>,
    /// Warnings in addition to those of the plan.
    pub warnings: Vec<Warning>,
}

/// An object that could not be restored.
#[derive(Clone, Debug, Serialize)]
pub struct ObjectFailure {
    /// The object.
    #[serde(flatten)]
    pub object: ObjectId,
    /// The server's error, or the object that this one waits for.
    pub cause: String,
}

/// Carries out a plan that was made for this backup. A rejected object does not stop the run, but
/// objects that would be harmful without it are held back.
pub async fn execute(
    client: &Client,
    backup: &Backup,
    plan: &Plan,
) -> Result<Report, UndeleteError> {
    let mut run = Run {
        client,
        backup,
        is_other_cluster: plan.is_for_other_cluster(),
        missing: plan.problems().filter_map(|entry| entry.object.clone()).collect(),
        failed: Vec::new(),
        live: HashMap::new(),
        crd_deadlines: HashMap::new(),
        report: Report::default(),
    };
    let mut written = Vec::new();
    for (it, entry) in backup.objects().iter().zip(&plan.entries) {
        if entry.action.writes() {
            match run.write(it, &entry.action).await {
                Ok(true) => written.push(it),
                Ok(false) => {}
                Err(error) => run.fail(it, error)?,
            }
        }
    }
    // Volumes may need time. An unfinished namespace shows that its default account is still due.
    written.sort_by_key(|it| [VOLUMES, NAMESPACES].iter().position(|last| it.id.resource == *last));
    let bind_deadline = Instant::now() + BIND_TIMEOUT;
    for it in written {
        match run.finish(it, bind_deadline).await {
            Ok(true) => run.report.restored += 1,
            Ok(false) => {}
            Err(error) if has_expired(it, &error) => run.report.restored += 1,
            Err(error) => run.fail(it, error)?,
        }
    }
    Ok(run.report)
}

struct Run<'a> {
    client: &'a Client,
    backup: &'a Backup,
    /// Then volumes stay Retain, because the original cluster may still use the same storage.
    is_other_cluster: bool,
    /// Objects that failed, or that the plan could not restore.
    missing: HashSet<ObjectId>,
    failed: Vec<&'a Object>,
    /// The `apiVersion` and uid of owners and accounts, or `None` if they do not exist.
    live: HashMap<ObjectId, Option<(String, String)>>,
    crd_deadlines: HashMap<&'a str, Instant>,
    report: Report,
}

impl<'a> Run<'a> {
    fn fail(&mut self, it: &'a Object, error: StepError) -> Result<(), UndeleteError> {
        let cause = hide_secret_values(it, error.into_cause()?);
        self.report.failures.push(ObjectFailure { object: it.id.clone(), cause });
        self.failed.push(it);
        Ok(())
    }

    /// The first pass. Returns false if the object turns out to be somebody else's.
    async fn write(&mut self, it: &'a Object, action: &Action) -> Result<bool, StepError> {
        let path = object_path(it.api_version(), &it.id);
        // Stays in the set if a step below fails.
        self.missing.insert(it.id.clone());
        let is_ours = match action {
            Action::Create => self.create(it, &path).await?,
            Action::Replace => self.replace(it, &path).await.map(|()| true)?,
            _ => true,
        };
        self.missing.remove(&it.id);
        if it.id.resource == VOLUMES && (*action != Action::Create || !is_ours) {
            volume::reserve(self.client, it, self.is_other_cluster).await?;
            return Ok(true);
        }
        if is_ours && it.id.resource == JOBS {
            match status::restore_job(self.client, it, &path).await {
                Err(error) if has_expired(it, &error) => {}
                other => other?,
            }
        }
        if is_ours && it.is_custom && *action != Action::Replace {
            status::restore_custom(self.client, it, &path).await?;
        }
        Ok(is_ours)
    }

    /// The failed object without which creating this one is impossible or harmful.
    fn held_back_by(&self, it: &Object) -> Option<&ObjectId> {
        let (required, uid) = (self.backup.requirements(it), object::uid(&it.value));
        let claims = object::claim_prefixes(&it.id, &it.value);
        let holds_back = |failed: &&&Object| {
            // The controller would take the name with a new, empty object. A Service has no state.
            let is_owned = failed.id.resource != SERVICES
                && object::owners(&failed.value).iter().any(|owner| owner["uid"] == uid);
            let is_claim = failed.id.resource == CLAIMS
                && failed.id.namespace == it.id.namespace
                && claims.iter().any(|prefix| failed.id.name.starts_with(prefix));
            required.contains(&failed.id)
                || is_claim
                || is_owned && self.missing.contains(&failed.id)
        };
        self.failed.iter().find(holds_back).map(|failed| &failed.id)
    }

    async fn create(&mut self, it: &'a Object, path: &str) -> Result<bool, StepError> {
        if let Some(failed) = self.held_back_by(it) {
            return Err(StepError::Refused(format!("not created, because {failed} failed")));
        }
        let body = self.body(it).await?;
        let is_default_account = object::is_default_account(&it.id);
        if is_default_account && self.client.get(path).await?.is_some() {
            return self.merge_default_account(it, path, &body).await;
        }
        let collection = collection_path(it.api_version(), &it.id);
        let deadline = self.crd_deadlines.entry(&it.id.resource);
        let deadline = *deadline.or_insert_with(|| Instant::now() + CRD_TIMEOUT);
        let conflict = loop {
            match self.client.write(Method::POST, &collection, &body).await {
                Ok(_) => return Ok(true),
                Err(error) if error.has_code(404) && it.is_custom && Instant::now() < deadline => {
                    sleep(POLL_INTERVAL).await;
                }
                Err(error) if error.has_code(409) => break error,
                Err(error) => return Err(error),
            }
        };
        match self.client.get(path).await? {
            Some(live) if object::is_unfinished(&live) => Ok(true),
            Some(_) if is_default_account => self.merge_default_account(it, path, &body).await,
            Some(live) if !object::is_terminating(&live) => {
                self.report.warnings.push(Warning::Appeared { object: it.id.clone() });
                Ok(false)
            }
            _ => Err(conflict),
        }
    }

    /// A controller creates this account, but without its pull secrets and annotations.
    async fn merge_default_account(
        &self,
        it: &Object,
        path: &str,
        body: &Value,
    ) -> Result<bool, StepError> {
        let wanted = prepare::for_creation(&it.id, &it.value, false);
        let change = |live: &Value| Ok((!object::contains(live, &wanted)).then(|| body.clone()));
        self.client.update(Method::PATCH, path, change).await.map(|_| true)
    }

    async fn replace(&mut self, it: &Object, path: &str) -> Result<(), StepError> {
        let body = self.body(it).await?;
        let change = |live: &Value| {
            let mut body = body.clone();
            for field in ["uid", "ownerReferences", "finalizers"] {
                body["metadata"][field] = live["metadata"][field].clone();
            }
            if it.id.resource == SERVICES {
                // The server keeps the allocated addresses, which are immutable.
                object::remove_where(&mut body, "/spec", |field| {
                    field.starts_with("clusterIP") && live["spec"]["clusterIP"].is_string()
                });
            }
            Ok(Some(body))
        };
        self.client.update(Method::PUT, path, change).await.map(drop)
    }

    async fn body(&mut self, it: &Object) -> Result<Value, StepError> {
        let mut body = prepare::for_creation(&it.id, &it.value, it.is_custom);
        let has_spec = body["spec"].as_object().is_some_and(|spec| !spec.is_empty());
        if !has_spec || it.id.resource == NAMESPACES {
            body["metadata"]["annotations"][UNFINISHED_ANNOTATION] = "true".into();
        }
        if it.id.resource == VOLUMES {
            volume::prepare(&mut body, it, self.is_other_cluster);
        }
        if it.id.resource == SERVICES
            && self.is_other_cluster
            && body["spec"]["clusterIP"] != "None"
        {
            // The address means nothing there, and may be outside the Service range.
            object::remove(&mut body, "/spec", &["clusterIP", "clusterIPs"]);
        }
        if it.id.resource == JOBS {
            status::pause_finished_job(&mut body, it);
        }
        if let Some(name) = object::account_of_token(&it.id, &it.value) {
            let account = ObjectId::new(ACCOUNTS, it.id.namespace.as_deref(), name);
            if let Some((_, uid)) = self.look_up(&account).await? {
                body["metadata"]["annotations"]["kubernetes.io/service-account.uid"] = uid.into();
            }
        }
        Ok(body)
    }

    /// The `apiVersion` and the uid of an object that exists and is not being deleted.
    async fn look_up(&mut self, id: &ObjectId) -> Result<Option<(String, String)>, StepError> {
        if let Some(known) = self.live.get(id) {
            return Ok(known.clone());
        }
        let collected = self.backup.get(id).map(Object::api_version);
        let version = collected.or(self.backup.related.get(id).map(String::as_str));
        let Some(version) = version.filter(|version| !version.is_empty()) else { return Ok(None) };
        let found = match self.client.get(&object_path(version, id)).await {
            Err(error) if error.has_code(403) => None,
            other => other?,
        };
        let found = found.filter(|live| !object::is_terminating(live));
        let found = found.map(|live| (version.to_owned(), object::uid(&live).to_owned()));
        self.live.insert(id.clone(), found.clone());
        Ok(found)
    }

    /// The second pass. Returns false if a volume is not bound in time.
    async fn finish(&mut self, it: &Object, bind_deadline: Instant) -> Result<bool, StepError> {
        let path = object_path(it.api_version(), &it.id);
        let mut owners = Vec::new();
        for old in object::owners(&it.value) {
            let Some(id) = self.backup.owners.get(text(&old["uid"])) else { continue };
            if let Some((version, uid)) = self.look_up(id).await? {
                let mut new = old.clone();
                (new["apiVersion"], new["uid"]) = (version.into(), uid.into());
                owners.push((text(&old["uid"]), new));
            } else if self.missing.contains(id) {
                return Err(StepError::Refused(format!("created, but its owner {id} is missing")));
            }
        }
        finish::link_owners(self.client, &path, &owners).await?;

        if it.id.resource == VOLUMES {
            match volume::restore_policy(self.client, it, bind_deadline).await? {
                volume::Binding::Pending => {
                    self.report.warnings.push(Warning::NotBound { volume: it.id.name.clone() });
                    return Ok(false);
                }
                volume::Binding::Settled => {}
            }
        }
        let account = ObjectId::new(ACCOUNTS, Some(&it.id.name), "default");
        if it.id.resource == NAMESPACES && self.failed.iter().any(|failed| failed.id == account) {
            return Ok(false);
        }
        finish::restore_managed_fields(self.client, it, &path, &owners).await.map(|()| true)
    }
}

/// Whether the TTL controller has already removed a finished Job again.
fn has_expired(it: &Object, error: &StepError) -> bool {
    it.id.resource == JOBS
        && it.value["spec"]["ttlSecondsAfterFinished"].is_number()
        && error.has_code(404)
}

/// Cuts a message off where it starts to quote the Secret, as an admission webhook may do.
fn hide_secret_values(it: &Object, mut message: String) -> String {
    let data = it.value["data"].as_object().filter(|_| it.id.resource == SECRETS);
    for encoded in data.into_iter().flat_map(|data| data.values()).map(text) {
        let decoded = BASE64_STANDARD.decode(encoded).unwrap_or_default();
        let decoded = String::from_utf8_lossy(&decoded);
        // These pieces look the same however the message escapes the value.
        let is_escaped = |c: char| !c.is_ascii_graphic() || "\"'\\<>&".contains(c);
        let pieces = decoded.split(is_escaped).chain([encoded, decoded.trim()]);
        let starts = pieces
            .filter(|piece| piece.len() >= 4)
            .filter_map(|piece| message.find(&piece.chars().take(16).collect::<String>()));
        if let Some(start) = starts.min() {
            message.replace_range(start.., MASK);
        }
    }
    message
}
