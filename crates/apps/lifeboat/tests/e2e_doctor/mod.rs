//! `lifeboat doctor` on real etcd: each test causes a fault, and runs the cure that doctor prints.
//! The rules are tested as tables in the `doctor` crate.

mod agreement;
mod capacity;
mod certificates;
mod cluster;
mod corrupt;
mod data;
mod files;
mod objects;
mod report;
mod scene;
