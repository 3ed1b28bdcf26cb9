//! From an object's `cluster` to endpoints and a connector for etcd.
//!
//! | field | source | endpoints |
//! | --- | --- | --- |
//! | `endpoints` | the field itself | as written |
//! | `statefulSet` | the StatefulSet | the name of each pod in the headless Service |
//! | `service` | its EndpointSlices, or else its Endpoints | headless: the names of the pods. Otherwise each address with `http`, and the Service's name with `https`, as certificates have it |

use crate::{
    api::{ClusterAccess, MembersRef, UrlScheme},
    context::OperatorContext,
    decode,
    failure::{ConditionReason, Failure},
    files::SecretFiles,
    help::in_objects,
    secrets,
};
use etcd_live::{ConnectOptions, Connection, Connector, Endpoint, LiveError, TlsOptions};
use k8s_openapi::api::{
    apps::v1::{StatefulSet, StatefulSetSpec},
    core::v1::{EndpointAddress, Endpoints},
    discovery::v1::EndpointSlice,
};
use kube::{Api, api::ListParams};
use units::Revision;

/// The label of an EndpointSlice that names its Service.
const SERVICE_NAME: &str = "kubernetes.io/service-name";

/// How to connect to a cluster. Nothing is connected yet.
pub struct ResolvedCluster {
    /// Makes connections, with the cluster's certificates and user.
    pub connector: Connector,
    /// The members, as far as known.
    pub endpoints: Vec<Endpoint>,
}

/// Resolves an object's `cluster` with the help of Kubernetes and its Secrets.
pub async fn resolve_cluster(
    context: &OperatorContext,
    namespace: &str,
    cluster: &ClusterAccess,
) -> Result<ResolvedCluster, Failure> {
    let tls = match &cluster.tls {
        Some(tls) => secrets::read_tls(context, namespace, tls).await?,
        None => TlsOptions::default(),
    };
    let credentials = secrets::read_user(context, namespace, cluster).await?;
    let options = ConnectOptions {
        tls,
        credentials,
        ..context.settings.limits_in(namespace).connect_options()
    };
    let connector = build_connector(options, &context.files)?;
    // The members come last, so that a missing Secret is reported even if no pod runs.
    let urls = member_urls(context, namespace, cluster, MemberChoice::Ready).await?;
    Ok(ResolvedCluster { connector, endpoints: parse_endpoints(&urls)? })
}

/// Makes a request that needs the root role, but no work: etcd checks the user's role first, and
/// then rejects the revision without hashing anything. Unlike `Connection::lacks_root_role`, this
/// returns the error, for a condition to show.
pub(crate) async fn probe_root_role(connection: &Connection) -> Result<(), LiveError> {
    connection.hash_kv(Revision::MAX).await.map(drop)
}

pub(crate) fn build_connector(
    options: ConnectOptions,
    files: &SecretFiles,
) -> Result<Connector, Failure> {
    Connector::new(options)
        .map_err(|error| Failure::of_field("spec.cluster.tls", &error).with_names_of(files))
}

pub(crate) fn parse_endpoints(urls: &[String]) -> Result<Vec<Endpoint>, Failure> {
    let parsed: Result<_, etcd_live::EndpointError> = urls.iter().map(|url| url.parse()).collect();
    parsed.map_err(|error| {
        Failure::of_setting("spec.cluster.endpoints", &error, in_objects(&error.advice()))
    })
}

/// Which of a Service's addresses to use.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum MemberChoice {
    /// The ready ones, unless none is.
    Ready,
    /// All of them, sorted, so that the list does not change with a member's readiness.
    All,
}

/// Finds the URLs of a cluster's members.
pub async fn member_urls(
    context: &OperatorContext,
    namespace: &str,
    cluster: &ClusterAccess,
    choice: MemberChoice,
) -> Result<Vec<String>, Failure> {
    match (&cluster.endpoints[..], &cluster.service, &cluster.stateful_set) {
        ([_, ..], None, None) => Ok(cluster.endpoints.clone()),
        ([], Some(service), None) => {
            let found = find_service_addresses(context, namespace, &service.name).await?;
            let mut found =
                found.ok_or_else(|| missing_object("Service", &service.name, namespace))?;
            if choice == MemberChoice::All {
                found.sort_by(|a, b| (&a.pod, &a.host).cmp(&(&b.pod, &b.host)));
                for address in &mut found {
                    address.is_ready = true;
                }
            }
            urls_of_service(namespace, service, &found)
        }
        ([], None, Some(set)) => {
            let found: Api<StatefulSet> = Api::namespaced(context.client.clone(), namespace);
            let found = found.get_opt(&set.name).await?;
            let found = found.ok_or_else(|| missing_object("StatefulSet", &set.name, namespace))?;
            urls_of_stateful_set(namespace, set, &found.spec.unwrap_or_default())
        }
        _ => Err(Failure::settings(
            "spec.cluster must have exactly one of endpoints, service and statefulSet",
            "set one of them and remove the others",
        )),
    }
}

fn missing_object(kind: &str, name: &str, namespace: &str) -> Failure {
    Failure::settings(
        format!("{kind} {name:?} not found in namespace {namespace:?}"),
        "create it, or correct its name in spec.cluster",
    )
}

fn scheme_name(scheme: UrlScheme) -> &'static str {
    match scheme {
        UrlScheme::Http => "http",
        UrlScheme::Https => "https",
    }
}

/// An address behind a Service.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ServiceAddress {
    /// An IP address or a host name.
    host: String,
    /// The host name of its pod, in a headless Service.
    pod: Option<String>,
    is_ready: bool,
}

/// Finds the addresses behind a Service. None if there is no such Service.
async fn find_service_addresses(
    context: &OperatorContext,
    namespace: &str,
    service: &str,
) -> Result<Option<Vec<ServiceAddress>>, Failure> {
    let slices: Api<EndpointSlice> = Api::namespaced(context.client.clone(), namespace);
    let of_service = ListParams::default().labels(&format!("{SERVICE_NAME}={service}"));
    match decode::list_partial(&slices, &of_service).await {
        Ok(found) if !found.is_empty() => return Ok(Some(addresses_in_slices(&found))),
        // EndpointSlices exist since Kubernetes 1.21, and an older Role of the operator does not allow to read them.
        Err(kube::Error::Api(told)) if !matches!(told.code, 403 | 404) => {
            return Err(kube::Error::Api(told).into());
        }
        Err(error @ kube::Error::Api(_)) => tracing::debug!(%error, "cannot read EndpointSlices"),
        Err(error) => return Err(error.into()),
        Ok(_) => {}
    }
    let endpoints: Api<Endpoints> = Api::namespaced(context.client.clone(), namespace);
    Ok(endpoints.get_opt(service).await?.as_ref().map(addresses_in_endpoints))
}

/// The addresses of one IP family. With both, every member would be there twice.
fn addresses_in_slices(slices: &[EndpointSlice]) -> Vec<ServiceAddress> {
    let of = |family: &'static str| slices.iter().filter(move |slice| slice.address_type == family);
    let families = ["IPv4", "IPv6", "FQDN"];
    let has_some = |family: &&'static str| of(family).any(|slice| !slice.endpoints.is_empty());
    let Some(family) = families.into_iter().find(has_some) else { return Vec::new() };
    let addresses = of(family).flat_map(|slice| &slice.endpoints).flat_map(|endpoint| {
        let ready = endpoint.conditions.as_ref().and_then(|conditions| conditions.ready);
        endpoint.addresses.iter().map(move |host| ServiceAddress {
            host: host.clone(),
            pod: endpoint.hostname.clone(),
            is_ready: ready.unwrap_or(true),
        })
    });
    let mut addresses: Vec<_> = addresses.collect();
    // For a moment, an endpoint can be in two slices.
    addresses.sort_by_key(|address| (address.host.clone(), !address.is_ready));
    addresses.dedup_by_key(|address| address.host.clone());
    addresses
}

fn addresses_in_endpoints(found: &Endpoints) -> Vec<ServiceAddress> {
    let of = |addresses: &Option<Vec<EndpointAddress>>, is_ready: bool| {
        let addresses = addresses.iter().flatten();
        let address = addresses.map(|address| ServiceAddress {
            host: address.ip.clone(),
            pod: address.hostname.clone(),
            is_ready,
        });
        address.collect::<Vec<_>>()
    };
    let subsets = found.subsets.iter().flatten();
    let both = subsets
        .flat_map(|subset| [of(&subset.addresses, true), of(&subset.not_ready_addresses, false)]);
    both.flatten().collect()
}

fn urls_of_service(
    namespace: &str,
    service: &MembersRef,
    found: &[ServiceAddress],
) -> Result<Vec<String>, Failure> {
    let (name, port, scheme) = (&service.name, service.port, scheme_name(service.scheme));
    let (ready, unready): (Vec<_>, Vec<_>) = found.iter().partition(|address| address.is_ready);
    // A member that is not ready may still have its data.
    let addresses = if ready.is_empty() { unready } else { ready };
    if addresses.is_empty() {
        return Err(Failure {
            reason: ConditionReason::Cluster,
            ..Failure::settings(
                format!("Service {name:?} has no endpoints"),
                "check that its selector matches the etcd pods and that they are running",
            )
        });
    }
    let url = |address: &&ServiceAddress| match (&address.pod, service.scheme) {
        (Some(pod), _) => Some(format!("{scheme}://{pod}.{name}.{namespace}.svc:{port}")),
        (None, UrlScheme::Http) => {
            let host = &address.host;
            let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
            Some(format!("{scheme}://{host}:{port}"))
        }
        (None, UrlScheme::Https) => None,
    };
    let urls: Option<Vec<_>> = addresses.iter().map(url).collect();
    Ok(urls.unwrap_or_else(|| vec![format!("{scheme}://{name}.{namespace}.svc:{port}")]))
}

/// Bounds the work for one StatefulSet, which can have billions of replicas in its spec.
pub(crate) const REPLICAS_MAX: i32 = 255;

fn urls_of_stateful_set(
    namespace: &str,
    set: &MembersRef,
    spec: &StatefulSetSpec,
) -> Result<Vec<String>, Failure> {
    let (name, port, scheme) = (&set.name, set.port, scheme_name(set.scheme));
    let Some(service) = spec.service_name.as_deref().filter(|service| !service.is_empty()) else {
        return Err(Failure::settings(
            format!("StatefulSet {name:?} has no serviceName, so its pods have no DNS names"),
            "list the members in spec.cluster.endpoints",
        ));
    };
    let first = spec.ordinals.as_ref().and_then(|ordinals| ordinals.start).unwrap_or(0);
    match spec.replicas.unwrap_or(1) {
        ..=0 => Err(Failure {
            reason: ConditionReason::Cluster,
            ..Failure::settings(
                format!("StatefulSet {name:?} has no replicas"),
                "scale it up: no etcd member is running",
            )
        }),
        replicas if replicas > REPLICAS_MAX => Err(Failure::settings(
            format!("StatefulSet {name:?} has {replicas} replicas, too many for an etcd cluster"),
            "check its name and its replicas",
        )),
        replicas => Ok((first..first.saturating_add(replicas))
            .map(|n| format!("{scheme}://{name}-{n}.{service}.{namespace}.svc:{port}"))
            .collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn endpoints(addresses: serde_json::Value) -> Vec<ServiceAddress> {
        addresses_in_endpoints(&serde_json::from_value(json!({ "subsets": [addresses] })).unwrap())
    }

    fn slice(family: &str, endpoints: serde_json::Value) -> EndpointSlice {
        serde_json::from_value(json!({ "addressType": family, "endpoints": endpoints })).unwrap()
    }

    fn service(scheme: UrlScheme) -> MembersRef {
        MembersRef { name: "etcd".to_owned(), port: 2379, scheme }
    }

    #[test]
    fn pods_of_a_headless_service_go_by_their_names() {
        let found = endpoints(
            json!({ "addresses": [{ "ip": "10.0.0.1", "hostname": "etcd-0" }, { "ip": "10.0.0.2", "hostname": "etcd-1" }] }),
        );
        let urls = urls_of_service("prod", &service(UrlScheme::Https), &found).unwrap();
        assert_eq!(
            urls,
            ["https://etcd-0.etcd.prod.svc:2379", "https://etcd-1.etcd.prod.svc:2379"]
        );
    }

    #[test]
    fn addresses_without_names_are_used_where_no_certificate_has_to_name_them() {
        let found = endpoints(json!({ "addresses": [{ "ip": "10.0.0.1" }, { "ip": "fd00::1" }] }));
        let urls = |scheme| urls_of_service("prod", &service(scheme), &found).unwrap();
        assert_eq!(urls(UrlScheme::Http), ["http://10.0.0.1:2379", "http://[fd00::1]:2379"]);
        assert_eq!(urls(UrlScheme::Https), ["https://etcd.prod.svc:2379"]);
    }

    #[test]
    fn unready_members_are_asked_when_no_other_is_left() {
        let found = endpoints(json!({ "notReadyAddresses": [{ "ip": "10.0.0.1" }] }));
        assert_eq!(
            urls_of_service("prod", &service(UrlScheme::Http), &found).unwrap(),
            ["http://10.0.0.1:2379"]
        );
        let none = urls_of_service("prod", &service(UrlScheme::Http), &[]);
        assert!(none.unwrap_err().message.contains("no endpoints"));
    }

    #[test]
    fn endpoint_slices_lead_to_each_member_once() {
        let urls = |slices: &[EndpointSlice]| {
            urls_of_service("prod", &service(UrlScheme::Http), &addresses_in_slices(slices))
                .unwrap()
        };
        let outside = slice("IPv4", json!([{ "addresses": ["10.0.0.1"] }]));
        assert_eq!(urls(std::slice::from_ref(&outside)), ["http://10.0.0.1:2379"]);
        assert_eq!(urls(&[outside.clone(), outside.clone()]), ["http://10.0.0.1:2379"]);

        let of_pods = json!([
            { "addresses": ["fd00::1"], "hostname": "etcd-0", "conditions": { "ready": true } },
            { "addresses": ["fd00::2"], "hostname": "etcd-1", "conditions": { "ready": false } },
        ]);
        let six = slice("IPv6", of_pods);
        assert_eq!(urls(std::slice::from_ref(&six)), ["http://etcd-0.etcd.prod.svc:2379"]);
        assert_eq!(urls(&[six, outside]), ["http://10.0.0.1:2379"], "one family is enough");

        let named = slice("FQDN", json!([{ "addresses": ["etcd.example.com"] }]));
        assert_eq!(urls(&[named, slice("IPv4", json!([]))]), ["http://etcd.example.com:2379"]);
    }

    #[test]
    fn each_pod_of_a_stateful_set_is_a_member() {
        let spec = json!({
            "serviceName": "peers", "replicas": 2, "ordinals": { "start": 3 },
            "selector": {}, "template": {},
        });
        let spec: StatefulSetSpec = serde_json::from_value(spec).unwrap();
        let set = MembersRef { name: "etcd".to_owned(), port: 2380, scheme: UrlScheme::Http };
        assert_eq!(
            urls_of_stateful_set("prod", &set, &spec).unwrap(),
            ["http://etcd-3.peers.prod.svc:2380", "http://etcd-4.peers.prod.svc:2380"]
        );
    }
}
