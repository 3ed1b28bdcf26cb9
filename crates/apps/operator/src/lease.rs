//! Leader election: one of several operators works, the others wait.
//!
//! A Lease of `coordination.k8s.io/v1` holds the leader's name. Every write has the `resourceVersion` that was read, so if two
//! operators write at the same time, one is refused.
//!
//! * No other machine's clock is trusted. A Lease is free if the waiting operator has seen no change for its duration.
//! * A leader that cannot renew pauses before anybody else can take over: [`RENEW_WITHIN`] is less than [`DURATION`].
//! * An operator that is stopped releases the Lease, and the next one takes over at once.
//!
//! The leader election only avoids double work. Two writers of one backup are kept apart by the lease in the store.

use crate::{context::is_gone, failure::Failure};
use jiff::Timestamp;
use k8s_openapi::{
    api::coordination::v1::{Lease as Object, LeaseSpec},
    apimachinery::pkg::apis::meta::v1::{MicroTime, ObjectMeta},
};
use kube::{Api, Client, api::PostParams};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout, timeout_at};

/// How long the Lease holds without a renewal.
pub const DURATION: Duration = Duration::from_secs(15);

/// How long a leader tries to renew before it pauses.
pub const RENEW_WITHIN: Duration = Duration::from_secs(10);

/// How often the leader renews.
const RENEW_INTERVAL: Duration = Duration::from_secs(4);

/// How often waiting operators look, and how soon a failed renewal is repeated.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

/// The Lease by which one operator leads.
pub struct LeaderLease {
    api: Api<Object>,
    name: String,
    identity: String,
}

/// The content of the Lease, and since when it has not changed.
#[derive(Clone, Debug)]
struct ObservedLease {
    spec: LeaseSpec,
    since: Instant,
}

impl ObservedLease {
    /// Updates an observation with the current content.
    fn observe(before: Option<Self>, spec: LeaseSpec, now: Instant) -> Self {
        match before {
            Some(before) if before.spec == spec => before,
            _ => Self { spec, since: now },
        }
    }

    /// Whether this operator may take the Lease.
    fn is_free(&self, identity: &str, now: Instant) -> bool {
        let holder = self.spec.holder_identity.as_deref().unwrap_or_default();
        let seconds = self.spec.lease_duration_seconds.and_then(|s| u64::try_from(s).ok());
        let duration = seconds.map_or(DURATION, Duration::from_secs);
        // The Lease may have our own name because this process took it, or because an earlier container of the same pod
        // did.
        holder.is_empty() || holder == identity || now.duration_since(self.since) >= duration
    }
}

impl LeaderLease {
    /// A Lease that this operator does not hold yet.
    pub fn new(client: Client, namespace: &str, name: &str, identity: &str) -> Self {
        Self {
            api: Api::namespaced(client, namespace),
            name: name.to_owned(),
            identity: identity.to_owned(),
        }
    }

    /// Waits until this operator leads. `waiting` is called with the name of each other leader.
    pub async fn acquire(&self, waiting: impl Fn(&str)) -> Result<(), Failure> {
        let mut seen = None;
        let mut last_logged = String::new();
        loop {
            let Ok(attempt) = timeout(RENEW_WITHIN, self.try_acquire(&mut seen)).await else {
                seen = None;
                continue;
            };
            // During an outage the leader cannot renew either, so that time does not count.
            seen.take_if(|_| attempt.is_err());
            match attempt {
                Ok(None) => return Ok(()),
                Ok(Some(holder)) if holder != last_logged => {
                    waiting(&holder);
                    last_logged = holder;
                }
                Ok(Some(_)) => {}
                // Waiting does not help against a missing right, so report it. But once the
                // Lease was read, a refusal may come from a restarted API server that has not
                // loaded its roles yet.
                Err(kube::Error::Api(status)) if status.code == 403 && last_logged.is_empty() => {
                    return Err(kube::Error::Api(status).into());
                }
                Err(error) => {
                    tracing::warn!(error = etcd_live::one_line(&error), "cannot read the Lease");
                }
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    /// Tries to take the Lease once. Returns the leader's name if it is another.
    async fn try_acquire(
        &self,
        seen: &mut Option<ObservedLease>,
    ) -> Result<Option<String>, kube::Error> {
        let Some(mut object) = self.api.get_opt(&self.name).await? else {
            let object = Object {
                metadata: ObjectMeta { name: Some(self.name.clone()), ..ObjectMeta::default() },
                spec: Some(self.claimed_spec(None)),
            };
            return match self.api.create(&PostParams::default(), &object).await {
                Ok(_) => Ok(None),
                Err(error) if is_conflict(&error) => Ok(Some(String::new())),
                Err(error) => Err(error),
            };
        };
        let spec = object.spec.take().unwrap_or_default();
        let now = ObservedLease::observe(seen.take(), spec.clone(), Instant::now());
        let is_free = now.is_free(&self.identity, Instant::now());
        *seen = Some(now);
        let holder = spec.holder_identity.clone().unwrap_or_default();
        if !is_free {
            return Ok(Some(holder));
        }
        object.spec = Some(self.claimed_spec(Some(&spec)));
        match self.replace(&object).await {
            Ok(()) => Ok(None),
            Err(error) if is_conflict(&error) => Ok(Some(holder)),
            Err(error) => Err(error),
        }
    }

    async fn replace(&self, object: &Object) -> Result<(), kube::Error> {
        self.api.replace(&self.name, &PostParams::default(), object).await.map(drop)
    }

    fn claimed_spec(&self, before: Option<&LeaseSpec>) -> LeaseSpec {
        let now = Some(MicroTime(Timestamp::now()));
        let transitions = before.and_then(|before| before.lease_transitions).unwrap_or(0);
        let was_ours = before.is_some_and(|b| b.holder_identity.as_deref() == Some(&self.identity));
        let acquired = before.filter(|_| was_ours).and_then(|before| before.acquire_time.clone());
        LeaseSpec {
            holder_identity: Some(self.identity.clone()),
            lease_duration_seconds: i32::try_from(DURATION.as_secs()).ok(),
            acquire_time: acquired.or_else(|| now.clone()),
            renew_time: now,
            lease_transitions: Some(transitions + i32::from(!was_ours)),
            ..LeaseSpec::default()
        }
    }

    /// Renews the Lease until another operator has it or it is deleted, and returns why. `show`
    /// receives whether this operator is certain to be the leader.
    pub async fn renew_until_lost(&self, show: impl Fn(bool)) -> String {
        let mut deadline = Instant::now() + RENEW_WITHIN;

        loop {
            let mut renewing = std::pin::pin!(self.renew_after_pause());
            let renewed = match timeout_at(deadline, &mut renewing).await {
                Ok(renewed) => renewed,
                Err(_) => {
                    tracing::warn!("pausing until the Lease is renewed; history is still captured");

                    show(false);
                    renewing.await
                }
            };
            match renewed {
                Ok(sent) => deadline = sent + RENEW_WITHIN,
                Err(why) => return why,
            }
            show(true);
        }
    }

    /// Tries until a renewal succeeds, and returns when that was sent. Fails if the Lease is lost.
    async fn renew_after_pause(&self) -> Result<Instant, String> {
        sleep(RENEW_INTERVAL).await;
        loop {
            let sent = Instant::now();
            match timeout(RENEW_WITHIN, self.renew()).await {
                Ok(Ok(None)) => return Ok(sent),
                Ok(Ok(Some(holder))) => return Err(format!("{holder:?} acquired the Lease")),
                Ok(Err(error)) if is_gone(&error) => return Err("the Lease was deleted".to_owned()),
                Ok(Err(error)) => {
                    tracing::warn!(error = etcd_live::one_line(&error), "cannot renew the Lease");
                    sleep(POLL_INTERVAL).await;
                }
                Err(_) => {}
            }
        }
    }

    /// Renews the Lease once. Returns the leader's name if it is another.
    async fn renew(&self) -> Result<Option<String>, kube::Error> {
        let mut object = self.api.get(&self.name).await?;
        let spec = object.spec.take().unwrap_or_default();
        if spec.holder_identity.as_deref() != Some(&self.identity) {
            return Ok(Some(spec.holder_identity.unwrap_or_default()));
        }
        object.spec = Some(self.claimed_spec(Some(&spec)));
        self.replace(&object).await.map(|()| None)
    }

    /// Releases the Lease, so that the next operator can lead at once. Does nothing if another one has it.
    pub async fn release(&self) -> Result<(), Failure> {
        let mut object = self.api.get(&self.name).await?;
        let Some(spec) = object.spec.as_mut() else { return Ok(()) };
        if spec.holder_identity.as_deref() != Some(&self.identity) {
            return Ok(());
        }
        spec.holder_identity = Some(String::new());
        spec.renew_time = Some(MicroTime(Timestamp::now()));
        match self.replace(&object).await {
            Err(error) if !is_conflict(&error) && !is_gone(&error) => Err(error.into()),
            _ => Ok(()),
        }
    }
}

fn is_conflict(error: &kube::Error) -> bool {
    matches!(error, kube::Error::Api(status) if status.code == 409)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn spec(holder: &str, renewed: i64) -> LeaseSpec {
        LeaseSpec {
            holder_identity: Some(holder.to_owned()),
            lease_duration_seconds: Some(15),
            renew_time: Some(MicroTime(Timestamp::from_second(renewed).unwrap())),
            ..LeaseSpec::default()
        }
    }

    #[test]
    fn a_lease_is_free_when_it_was_not_renewed_for_its_duration_whatever_its_time_says() {
        let start = Instant::now();
        let at = |seconds| start + Duration::from_secs(seconds);
        // The clock of the holder is years behind.
        let seen = ObservedLease::observe(None, spec("a", 1), at(0));
        assert!(!seen.is_free("b", at(14)));
        let seen = ObservedLease::observe(Some(seen), spec("a", 1), at(14));
        assert!(seen.is_free("b", at(15)));
        let seen = ObservedLease::observe(Some(seen), spec("a", 2), at(15));
        assert!(!seen.is_free("b", at(29)), "it was renewed");
        assert!(seen.is_free("b", at(30)));
    }

    #[test]
    fn a_lease_that_was_given_back_is_free_at_once() {
        let now = Instant::now();
        assert!(ObservedLease::observe(None, spec("", 1), now).is_free("b", now));
        assert!(
            ObservedLease::observe(None, spec("b", 1), now).is_free("b", now),
            "a container that restarts"
        );
    }
}
