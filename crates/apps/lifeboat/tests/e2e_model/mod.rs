//! Model-based test of point-in-time recovery on real etcd.
//!
//! Each seed runs a random sequence of writes, faults and maintenance (`steps`), records what the
//! cluster had (`model`), and asks the `lifeboat` binary for points of every kind (`queries`). A
//! result must be correct, carry a warning, or be refused (`verdict`). See README.md for how
//! to run more seeds. `losses` follows a loss of data in the same world. `promise` is a second model, of the protection verdict.

mod choices;
pub(crate) mod clock;
mod etcd;
mod lines;
mod losses;
mod machine;
mod model;
mod promise;
mod queries;
mod steps;
mod verdict;
mod world;

use std::{
    env,
    panic::{AssertUnwindSafe, catch_unwind},
    path::PathBuf,
    sync::Mutex,
    thread,
};
use testbed::{Etcd, Tool};
use verdict::{PointKind, Tally, Verdict};
use world::{Report, World};

/// The seeds of the suite. Together they cover every etcd release.
const SUITE_SEEDS: &str = "1,2,4,7,8";

/// What all seeds share.
struct Setup {
    lifeboat: Tool,
    clock_library: PathBuf,
}

#[test]
fn no_point_is_silently_wrong() {
    let results = Mutex::new((Tally::default(), 0));
    let failed = run_seeds(SUITE_SEEDS, |setup, seed, is_verbose| {
        let report = run_seed(setup, seed, is_verbose, World::run);
        let (tally, seeds) = &mut *results.lock().unwrap();
        tally.merge(&report.tally);
        *seeds += 1;
        report.failures.is_empty()
    });
    let (tally, seeds) = results.into_inner().unwrap();
    println!("{tally}");
    assert!(failed.is_empty(), "failed seeds: {failed:?}");
    for kind in PointKind::ALL {
        let is_covered = tally.count(kind, Verdict::Exact) > 0;
        assert!(is_covered || seeds < 4, "no point of kind {kind:?} was answered exactly");
    }
}

/// Runs the selected seeds in parallel, and returns those for which `passes` is false. Its last
/// argument asks for the details of a seed that passes.
fn run_seeds(default_seeds: &str, passes: impl Fn(&Setup, u64, bool) -> bool + Sync) -> Vec<u64> {
    let variable = |name: &str, default: &str| env::var(name).unwrap_or(default.to_owned());
    let seeds = parse_seeds(&variable("LIFEBOAT_MODEL_SEEDS", default_seeds));
    let jobs: usize = variable("LIFEBOAT_MODEL_JOBS", "4").parse().unwrap();
    let directory = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let setup = Setup {
        lifeboat: Tool::new(variable("LIFEBOAT_MODEL_BINARY", env!("CARGO_BIN_EXE_lifeboat")))
            .patient(),
        clock_library: clock::build_library(directory.path()),
    };

    let (queue, failed) = (Mutex::new(seeds.iter()), Mutex::new(Vec::new()));
    let next_seed = || queue.lock().unwrap().next().copied();
    thread::scope(|scope| {
        for _ in 0..jobs {
            scope.spawn(|| {
                while let Some(seed) = next_seed() {
                    if !passes(&setup, seed, seeds.len() == 1) {
                        failed.lock().unwrap().push(seed);
                    }
                }
            });
        }
    });
    let mut failed = failed.into_inner().unwrap();
    failed.sort_unstable();
    println!("{} of {} seeds failed", failed.len(), seeds.len());
    failed
}

/// Runs one seed. If it fails, prints its steps and keeps its repository.
fn run_seed(setup: &Setup, seed: u64, is_verbose: bool, run: fn(&mut World, u64)) -> Report {
    let directory = tempfile::tempdir().unwrap();
    let release = Etcd::RELEASES[usize::try_from(seed).unwrap() % Etcd::RELEASES.len()];
    let mut world = World::start(setup, directory.path(), release);
    if catch_unwind(AssertUnwindSafe(|| run(&mut world, seed))).is_err() {
        let capture_log = world.capture.as_ref().map(machine::Capture::log);
        world.fail("the run panicked".to_owned(), &capture_log.unwrap_or_default());
    }
    let report = std::mem::take(&mut world.report);
    drop(world);

    let mut lines = if is_verbose || !report.failures.is_empty() {
        report.log.iter().map(|line| format!("  {}", line.trim_end())).collect()
    } else {
        Vec::new()
    };
    if report.failures.is_empty() {
        lines.push(format!("seed {seed}: ok"));
    } else {
        lines.extend(report.failures.iter().map(|failure| format!("seed {seed}: {failure}")));
        lines.push(format!("seed {seed}: FAILED, see {}", directory.keep().display()));
    }
    println!("{}", lines.join("\n"));
    report
}

/// Parses a list such as `7,20..30`. A range includes its end.
fn parse_seeds(list: &str) -> Vec<u64> {
    let parse = |number: &str| number.parse::<u64>().expect("seeds are written as 7,20..30");
    let ranges = list.split(',').map(|item| item.split_once("..").unwrap_or((item, item)));
    ranges.flat_map(|(first, last)| parse(first)..=parse(last)).collect()
}
