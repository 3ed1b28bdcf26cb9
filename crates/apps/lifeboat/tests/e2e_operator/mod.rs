//! `lifeboat operator` as a process of its own, with a real API server, etcd and SeaweedFS. No pod runs here.
//!
//! Needs the servers that `tools/install.sh test` brings.

mod authentication;
mod backups;
mod capture_pods;
mod checks;
mod command_line;
mod compat;
mod disasters;
mod fleet;
mod front_ends;
mod hibernation;
mod history;
mod jobs;
mod lead;
mod obstacles;
mod places;
mod pods;
mod protection;
mod readiness;
mod recovery;
mod repeats;
mod repositories;
mod restores;
mod rollbacks;
mod schedules;
mod stores;
mod targets;
mod tenants;
mod undecodable;
mod volume_snapshots;
mod waiting;
mod world;
