//! Runs random operations, undoes one, and compares with a namespace that got all the others.

use std::{collections::BTreeMap, env, thread::sleep, time::Duration};

use serde_json::{Value, json};

use crate::e2e_undelete::{
    shop::items,
    undo::{config_map, deployment, secret},
    world::World,
};

/// Longer than any pause within one change.
const PAUSE: Duration = Duration::from_secs(11);

/// It is given a value that nothing has written before.
type Run = fn(&World, &str, u32);

/// Each operation, with the letters of what it writes.
const OPERATIONS: [(&str, Run); 11] = [
    ("ci", |world, place, n| world.send(place, "apply", &manifests(n)[..2])),
    ("cp", |world, place, n| {
        let [map, _, secret] = manifests(n);
        world.send(place, "apply", &[map, secret, config_map(&format!("new-{n}"), &json!({}))]);
    }),
    ("i", |world, place, n| kubectl(world, place, &format!("set image deploy/web web=web:{n}"))),
    ("e", |world, place, n| kubectl(world, place, &format!("set env deploy/web SAME={n}"))),
    ("", |world, place, n| kubectl(world, place, &format!("set env deploy/web OWN_{n}=1"))),
    ("r", |world, place, n| {
        kubectl(world, place, &format!("scale deploy/web --replicas={}", 2 + n % 7));
    }),
    ("", |world, place, n| kubectl(world, place, &format!("label cm/app secret/db l{n}=1"))),
    ("p", |world, place, n| {
        let patch = json!({"stringData": {"password": format!("of-the-data-{n}")}});
        kubectl(world, place, &format!("patch secret/db -p {patch}"));
    }),
    ("", |world, place, n| kubectl(world, place, &format!("annotate cm/spare a{}-", n % 7))),
    ("", |world, place, n| kubectl(world, place, &format!("delete cm/old-{}", n % 7))),
    ("h", |world, place, n| {
        world.helm_chart(place, "upgrade", &json!({"database": n, "extra": n}));
    }),
];

/// A round has this many operations, and undoes the one at `UNDONE`.
const STEPS: u32 = 5;
const UNDONE: u32 = 1;

fn kubectl(world: &World, place: &str, line: &str) {
    world.kubectl(place, line);
}

fn manifests(n: u32) -> [Value; 3] {
    [
        config_map("app", &json!({"host": n.to_string()})),
        deployment(&format!("web:{n}"), &json!({"app": "web"})),
        secret(&json!({"password": format!("of-the-data-{n}")})),
    ]
}

/// What users have written, with the namespace's name removed.
fn read_objects(world: &World, place: &str) -> BTreeMap<String, Value> {
    let all = world.get(place, "cm,secret,deploy");
    let reduce = |it: &Value| {
        let (mut metadata, mut data) = (it["metadata"].clone(), it["data"].clone());
        if let Some(annotations) = metadata["annotations"].as_object_mut() {
            annotations.remove("deployment.kubernetes.io/revision");
        }
        if metadata["labels"]["owner"] == "helm" {
            (metadata["labels"], data) = (metadata["labels"]["status"].take(), Value::Null);
        }
        let kept = json!([metadata["labels"], metadata["annotations"], it["spec"], data]);
        (metadata["name"].to_string(), kept.to_string().replace(place, "").into())
    };
    items(&all).iter().map(reduce).collect()
}

#[test]
fn undoing_an_operation_equals_omitting_it() {
    let is_exhaustive = env::var_os("LIFEBOAT_EXHAUSTIVE").is_some_and(|it| it == "1");
    let seed: u64 = env::var("PROPTEST_RNG_SEED").map_or(1, |it| it.parse().unwrap());
    let mut state = seed;
    let mut choose = || {
        state =
            state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        usize::try_from(state >> 33).unwrap() % OPERATIONS.len()
    };
    let rounds = (0..if is_exhaustive { 40 } else { 4 })
        .map(|_| Vec::from_iter((0..STEPS).map(|_| choose())));
    let rounds: Vec<_> = rounds.collect();
    let places = |round: usize| ["all", "twin"].map(|name| format!("{name}-{round}"));

    let world = World::start();
    let mut spare = config_map("spare", &json!({}));
    let mut objects = manifests(0).to_vec();
    for n in 0..7 {
        spare["metadata"]["annotations"][format!("a{n}")] = "1".into();
        objects.push(config_map(&format!("old-{n}"), &json!({"key": "value"})));
    }
    objects.push(spare);
    for (round, steps) in rounds.iter().enumerate() {
        for place in places(round) {
            world.create_namespace(&place);
            world.send(&place, "create --save-config", &objects);
            if steps.iter().any(|&step| OPERATIONS[step].0 == "h") {
                world.helm_chart(&place, "install", &json!({}));
            }
        }
    }
    let mut ids = Vec::new();
    for step in 0..STEPS {
        if step == UNDONE || step == UNDONE + 1 {
            sleep(PAUSE);
        }
        for (round, steps) in rounds.iter().enumerate() {
            for place in &places(round)[..if step == UNDONE { 1 } else { 2 }] {
                OPERATIONS[steps[step as usize]].1(&world, place, 1 + step);
            }
        }
        for round in (0..rounds.len()).filter(|_| step == UNDONE) {
            ids.push(world.latest_change(&places(round)[0])["id"].take());
        }
    }
    for (round, (steps, id)) in rounds.iter().zip(ids).enumerate() {
        // The operations of all rounds follow each other without a pause, so they can share an ID.
        let [all, twin] = places(round);
        let run = world.lifeboat(&format!("undo {} -n {all} --yes", id.as_str().unwrap()));
        let (undone, later) = steps[UNDONE as usize..].split_first().unwrap();
        let overlaps =
            |step: &usize| OPERATIONS[*step].0.chars().any(|it| OPERATIONS[*undone].0.contains(it));
        let context = format!("seed {seed}, operations {steps:?}\n{run}");
        assert_eq!(run.code, Some(if later.iter().any(overlaps) { 5 } else { 0 }), "{context}");
        if run.code == Some(0) {
            assert_eq!(read_objects(&world, &all), read_objects(&world, &twin), "{context}");
        } else {
            assert!(
                run.stdout.contains("CONFLICT") || run.stderr.contains("has changed since"),
                "{context}"
            );
        }
    }
}
