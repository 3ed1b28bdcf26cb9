//! Reads and writes objects through a Kubernetes API server.

mod client;
mod execute;
mod finish;
mod kubeconfig;
mod live;
mod status;
mod volume;

pub use client::Client;
pub use execute::{ObjectFailure, Report, execute};
pub use kubeconfig::load_kubeconfig;
pub use live::{find_lost, read_live};
