//! Drills that pass.

use crate::{Site, step_names};
use testbed::Etcd;

#[test]
fn every_release_serves_a_restored_backup() {
    Etcd::for_each_release(|etcd| {
        let (cluster, site) = Site::start(etcd);
        let revision = cluster.write_sample();
        site.run("backup").ok();
        let keys = cluster.keys_at(revision).len();
        drop(cluster);

        let report = site.drill("").ok().json();
        let steps = "choose_point find_etcd fetch verify restore start_etcd write_read compare";
        assert_eq!(step_names(&report).join(" "), steps);
        assert_eq!(report["point"]["revision"], revision);
        assert_eq!(report["point"]["keys"], keys);
        assert_eq!(report["warnings"], serde_json::json!([]));
        assert!(report["etcd_version"].as_str().unwrap().starts_with(etcd.minor()));
        assert!(report["recovery_seconds"].as_f64().unwrap() > 0.0);
    });
}
