//! Joins operations into accidents, and finds the one `undelete` command for each.
//!
//! etcd does not record who deleted a key, so only time and place link two operations.

use super::{
    Deletion, DeletionGroup, ObjectName, Occurrence, deletions::is_within, group_deletions,
};
use crate::Release;
use advice::{quote, quote_bytes};
use jiff::SignedDuration;
use std::collections::{BTreeMap, BTreeSet};

/// The longest pause in one place. A prune waits for each object to go, Helm's for five minutes.
const STEP_PAUSE_MAX: SignedDuration = SignedDuration::from_mins(5);

/// The longest pause between places. `kubectl delete` sends all requests before it waits.
const REQUEST_PAUSE_MAX: SignedDuration = SignedDuration::from_secs(5);

/// How many places a description names.
const PLACES_MAX: usize = 4;

/// Deletions that one command undoes.
#[derive(Clone, Debug)]
pub struct Accident {
    /// Its operations, each in one namespace or of one cluster-scoped resource, oldest first. Never
    /// empty.
    pub steps: Vec<DeletionGroup>,
    /// The arguments of `lifeboat undelete`, quoted for a shell. Append the flags of the source.
    pub arguments: String,
    /// How many keys of other deletions that command restores too.
    pub also_restores: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Place<'a> {
    Namespace(&'a str),
    Resource(&'a str),
    PlainKeys,
}

impl<'a> Place<'a> {
    fn of(deletion: &'a Deletion) -> Self {
        let Some(object) = &deletion.object else { return Self::PlainKeys };
        object.group_name().map_or(Self::Resource(&object.resource), Self::Namespace)
    }
}

/// Splits deletions, which are ordered by their start, into accidents. The latest is first.
///
/// `selection` has the quoted arguments, other than the namespace, that the deletions were selected
/// with. It is empty if there were none.
pub fn find_accidents(deletions: &[Deletion], selection: &str) -> Vec<Accident> {
    let mut by_place = BTreeMap::<_, Vec<_>>::new();
    for deletion in deletions {
        by_place.entry(Place::of(deletion)).or_default().push(deletion.clone());
    }
    let mut steps: Vec<_> = by_place.into_values().flat_map(group_deletions).collect();
    steps.sort_by_key(|step| step.start().position());

    // A disjoint-set forest, in which the root of an accident is its first step.
    let mut parents: Vec<usize> = (0..steps.len()).collect();
    for (a, b) in list_links(&steps) {
        let (a, b) = (find_root(&mut parents, a), find_root(&mut parents, b));
        parents[a.max(b)] = a.min(b);
    }
    let mut joined = BTreeMap::<_, Vec<_>>::new();
    for (at, step) in steps.into_iter().enumerate() {
        joined.entry(find_root(&mut parents, at)).or_default().push(step);
    }
    let to_accident = |steps: Vec<DeletionGroup>| {
        let own: Vec<_> = steps.iter().flat_map(|step| &step.0).collect();
        let (arguments, also_restores) = choose_arguments(&own, deletions, selection);
        Accident { steps, arguments, also_restores }
    };
    joined.into_values().rev().map(to_accident).collect()
}

fn find_root(parents: &mut [usize], mut at: usize) -> usize {
    while parents[at] != at {
        parents[at] = parents[parents[at]];
        at = parents[at];
    }
    at
}

/// Returns the pairs of steps that belong together. An object that was created after one step is
/// not deleted by the same command.
fn list_links(steps: &[DeletionGroup]) -> Vec<(usize, usize)> {
    let (mut links, mut ordered, mut previous) = (Vec::new(), Vec::new(), BTreeMap::new());
    for (at, step) in steps.iter().enumerate() {
        let objects: Vec<_> =
            step.0.iter().filter(|it| it.object.is_some() && !it.is_routine).collect();
        let Some(&last) = objects.last() else { continue };
        if let Some((before, start, end)) =
            previous.insert(Place::of(last), (at, &last.start, find_end(&objects)))
            && is_within(end, step.start(), STEP_PAUSE_MAX)
            && objects.iter().all(|it| it.is_undone_before(start))
        {
            links.push((before, at));
        }
        ordered.extend(objects.into_iter().map(|deletion| (at, deletion)));
    }
    ordered.sort_by_key(|(_, deletion)| deletion.start.position());
    for (&(a, first), &(b, second)) in ordered.iter().zip(ordered.iter().skip(1)) {
        if is_within(&first.start, &second.start, REQUEST_PAUSE_MAX)
            && second.is_undone_before(&first.start)
        {
            links.push((a, b));
        }
    }
    links
}

fn find_end<'a>(deletions: &[&'a Deletion]) -> &'a Occurrence {
    let steps = deletions.iter().copied().map(Deletion::last_step);
    steps.max_by_key(|step| step.position()).expect("there is a deletion")
}

/// Returns the narrowest arguments that undo `own`, and how many other keys they restore.
fn choose_arguments(own: &[&Deletion], all: &[Deletion], selection: &str) -> (String, usize) {
    let (first, start) = (own[0], &own[0].start);
    let at = quote(&start.before.at.to_string());
    let later = &all[all.partition_point(|it| it.start.position() < start.position())..];
    let keys: BTreeSet<_> = own.iter().map(|it| &it.key).collect();
    let count = |others: &[Deletion], is_restored: &dyn Fn(&Deletion) -> bool| {
        let others = others.iter().filter(|it| !it.is_recreated && is_restored(it));
        others.map(|it| &it.key).filter(|key| !keys.contains(key)).collect::<BTreeSet<_>>().len()
    };
    if first.object.is_none() {
        // An argument cannot contain a NUL byte.
        let common = own.iter().fold(&first.key[..], |common, it| {
            let pairs = common.iter().zip(&it.key);
            &common[..pairs.take_while(|(a, b)| a == b && **a != 0).count()]
        });
        if own.len() == 1 && common == first.key && !common.starts_with(b"-") {
            return (format!("{} --raw --at {at}", quote_bytes(common)), 0);
        }
        let target = match common {
            [] => "--all-keys".to_owned(),
            prefix => format!("--prefix={}", quote_bytes(prefix)),
        };
        let others = count(later, &|it| it.key.starts_with(common) && it.is_undone_before(start));
        return (format!("{target} --raw --at {at}"), others);
    }
    if let Some(target) = own.iter().find_map(|root| name_if_it_covers(root, own)) {
        return (format!("{target} --at {at}"), 0);
    }
    let place = Some(Place::of(first)).filter(|place| own.iter().all(|it| Place::of(it) == *place));
    let target = match place {
        Some(Place::Namespace(name)) => {
            format!("{selection} --namespace {}", quote_bytes(name.as_bytes()))
        }
        Some(Place::Resource(resource)) if selection.is_empty() => quote(resource),
        _ => selection.to_owned(),
    };
    let end = find_end(own);
    let period = match own.iter().all(|it| it.is_routine) {
        // A period omits routine churn.
        true => format!("--at {at}"),
        false => format!("--since {at} --until {}", quote(&end.after.at.to_string())),
    };
    let during = &later[..later.partition_point(|it| it.start.position() <= end.position())];
    let others = count(during, &|it| {
        it.object.is_some() && !it.is_routine && place.is_none_or(|place| Place::of(it) == place)
    });
    (format!("{target} {period}").trim_start().to_owned(), others)
}

/// Names an object, a namespace, a CRD or a Helm release, if all deletions are parts of its own.
fn name_if_it_covers(root: &Deletion, deletions: &[&Deletion]) -> Option<String> {
    let object = root.object.as_ref()?;
    let release = object.release().filter(|_| !root.is_routine && root.release.is_some());
    let is_part = |it: &Deletion| match (&release, object.group_name()) {
        (Some(_), _) => it.release == root.release,
        _ if !object.is_container() => false,
        (None, Some(name)) => Place::of(it) == Place::Namespace(name),
        (None, None) => it.object.as_ref().is_some_and(|it| it.resource == object.name),
    };
    let covers = deletions
        .iter()
        .all(|it| it.start.before == root.start.before && (it.key == root.key || is_part(it)));
    covers.then(|| match &release {
        Some(release) => name_target("helm", Some(&release.namespace), &release.name),
        None => name_object(object),
    })
}

fn name_object(ObjectName { resource, namespace, name }: &ObjectName) -> String {
    let kind = if resource == "namespaces" { "namespace" } else { resource };
    name_target(kind, namespace.as_deref(), name)
}

fn name_target(kind: &str, namespace: Option<&str>, name: &str) -> String {
    let namespace = namespace.map(|it| format!(" --namespace {}", quote_bytes(it.as_bytes())));
    quote_bytes(format!("{kind}/{name}").as_bytes()) + &namespace.unwrap_or_default()
}

impl Accident {
    /// All its deletions, step by step.
    pub fn deletions(&self) -> impl Iterator<Item = &Deletion> {
        self.steps.iter().flat_map(|step| &step.0)
    }

    /// The first change.
    pub fn start(&self) -> &Occurrence {
        self.steps[0].start()
    }

    /// Returns true if it has plain keys, so that its command needs etcd's connection flags.
    pub fn is_raw(&self) -> bool {
        self.steps[0].0[0].object.is_none()
    }

    /// Returns true if all its keys exist again. Its command would then restore stale data.
    pub fn is_undone(&self) -> bool {
        self.deletions().all(|deletion| deletion.is_recreated)
    }

    /// If an object is still terminating, the arguments of the `lifeboat undelete` to run first.
    pub fn stuck_arguments(&self) -> Option<String> {
        let stuck = self.deletions().find(|deletion| deletion.state() == "terminating")?;
        Some(format!("{} --stuck", name_object(stuck.object.as_ref()?)))
    }

    /// Returns a line such as `namespace shop: 4 deleted, 1 terminating`. Names are not escaped.
    pub fn describe(&self) -> String {
        let name_place = |deletion: &Deletion| match (Place::of(deletion), &deletion.object) {
            (Place::Namespace(name), _) => format!("namespace {name}"),
            (_, Some(crd)) if crd.is_container() => format!("CRD {}", crd.name),
            (_, Some(_)) => "cluster-scoped objects".to_owned(),
            (_, None) => "etcd keys".to_owned(),
        };
        let objects = self.deletions().filter(|it| !it.is_routine);
        let releases = Release::find_removed(objects.filter_map(|it| it.object.as_ref()));
        let mut places: BTreeSet<_> = self.deletions().map(name_place).collect();
        places.extend(releases.iter().map(Release::to_string));
        let more = places.len().saturating_sub(PLACES_MAX);
        let mut places: Vec<_> = places.into_iter().take(PLACES_MAX).collect();
        places.extend((more > 0).then(|| format!("and {more} more")));

        let states = ["deleted", "terminating", "uninstalled", "recreated"];
        let totals = states.into_iter().filter_map(|state| {
            let count = self.deletions().filter(|it| it.state() == state).count();
            (count > 0).then(|| format!("{count} {state}"))
        });
        format!("{}: {}", places.join(", "), totals.collect::<Vec<_>>().join(", "))
    }
}
