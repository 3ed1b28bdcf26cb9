//! Real etcd clusters, the fixtures, and the tool under test: what every end-to-end test stands on.
//!
//! * [`Cluster`]: N members on loopback ports of their own, with or without TLS, started, killed and
//!   started again, written to, and read with the real `etcdctl` of their version.
//! * [`Hosts`]: Debian hosts with systemd and sshd, in network namespaces of their own; [`EtcdOnHosts`]: a
//!   cluster that runs on them as units.
//! * [`Etcd`]: which binaries those are. `tools/install.sh` says where they lie; a missing one is a
//!   panic that names the script, never a silent pass.
//! * [`Certificates`]: a CA with its server and client certificates, a foreign CA, an expired one.
//! * [`fixtures`]: files written by real servers, with what those servers said about them.
//! * [`S3`]: SeaweedFS, with identities that may do less, TLS, conditional puts and object lock;
//!   [`Rclone`]: another S3 server, which has none of these.
//! * [`Emulator`]: Azurite, fake-gcs-server and moto; [`MockStore`]: what providers document and none of them does.
//! * [`CutStream`]: a connection that breaks half way; [`SlowLink`]: one with little bandwidth.
//! * [`FaultProxy`]: an HTTP server's requests delayed, reset, answered with errors, cut, or done in secret.
//! * [`KubeApi`]: the API server of Kubernetes, without nodes.
//! * [`ControlPlane`]: the API server with a controller manager.
//! * [`KmsPlugin`]: a KMS plugin for Kubernetes encryption at rest.
//! * [`Tool`]: the `lifeboat` binary, run under its own or a borrowed name.
//! * [`until`]: waits for what takes its time; [`Port`]: a port that nobody else has.
//! * [`Workload`]: seeded requests of every kind; [`DiskImage`]: a member's files, and what a power cut leaves of them.
//! * [`load`]: fills a server with as many bytes as the bench asks for.
//!
//! Everything here panics with a full account where it cannot go on: its callers are tests.

mod age_key;
mod client;
mod cluster;
mod command;
mod control_plane;
mod cut;
mod effort;
mod emulator;
mod etcd;
mod fault_proxy;
pub mod fixtures;
mod hosts;
mod kms_plugin;
mod kube_api;
pub mod load;

mod long_log;
mod mock_store;
mod ports;
mod power_cut;
pub mod protobuf;
mod puts;
mod random;
mod rclone;
mod s3;
mod s3_client;
mod server;
mod slow_link;
mod tls;
mod wait;
mod watchdog;
mod workload;
mod writer;

pub use age_key::generate_age_key;
pub use client::{Client, HashKv, KeyValue};
pub use cluster::{Cluster, ClusterBuilder, Member, Security};
pub use command::{Run, Tool, bolt_check};
pub use control_plane::ControlPlane;
pub use cut::CutStream;
pub use effort::sample_or_exhaustive;
pub use emulator::Emulator;
pub use etcd::{Etcd, from_environment};
pub use fault_proxy::{Fault, FaultProxy, Request};
pub use hosts::{EtcdOnHosts, EtcdOnHostsBuilder, Host, Hosts, HostsBuilder, UnitStyle};
pub use kms_plugin::{KmsBehavior, KmsPlugin};
pub use kube_api::KubeApi;
pub use long_log::write_long_log;
pub use mock_store::MockStore;
pub use ports::Port;
pub use power_cut::DiskImage;
pub use puts::Puts;
pub use random::SplitMix;
pub use rclone::Rclone;
pub use s3::S3;
pub use s3_client::{Answer, Identity, signed_request};
pub use slow_link::SlowLink;
pub use tls::Certificates;
pub use wait::{PATIENCE, distant_schedule, until};
pub use watchdog::{after_exit, end_with_test};
pub use workload::Workload;
