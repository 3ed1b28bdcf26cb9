use super::*;

fn at(second: i64) -> Timestamp {
    Timestamp::from_second(second).unwrap()
}

fn span(from: i64, until: i64) -> Span {
    Span { from: at(from), until: at(until) }
}

/// Backups that take 2 s each.
fn backups(starts: &[i64]) -> Evidence {
    let capture = |start: &i64| Capture {
        covers: at(*start),
        stored: at(start + 2),
        first_stored: at(start + 2),
    };
    Evidence { captures: starts.iter().map(capture).collect(), ..Evidence::default() }
}

/// Adds the segments of one stretch.
fn with_history(mut evidence: Evidence, segments: &[(i64, i64)]) -> Evidence {
    for &(from, until) in segments {
        evidence.captures.push(Capture {
            covers: at(until),
            stored: at(until),
            first_stored: at(from),
        });
    }
    evidence.recorded.push(span(segments[0].0, segments[segments.len() - 1].1));
    evidence
}

fn thinned(evidence: Evidence, from: i64, until: i64) -> Evidence {
    Evidence { thinned: vec![span(from, until)], ..evidence }
}

fn measure(evidence: &Evidence) -> AchievedRpo {
    AchievedRpo::measure(evidence, Period { since: at(100), until: at(200) })
}

#[test]
fn rpo_is_the_longest_wait_and_needs_evidence_for_the_entire_period() {
    for (case, evidence, expected) in [
        ("no backup", backups(&[]), "unknown"),
        ("only later backups", backups(&[300]), "unknown"),
        ("regular backups", backups(&[90, 120, 150, 180, 210]), "at most 32s"),
        ("an outage", backups(&[90, 110, 160, 190]), "at most 52s"),
        ("an outage that began earlier", backups(&[50, 105, 150, 190]), "at most 57s"),
        ("an outage that ended earlier", backups(&[0, 90, 130, 170]), "at most 42s"),
        ("an outage that lasts", backups(&[90, 110, 900]), "at most 1m 30s"),
        ("backups stopped before", backups(&[20]), "at most 3m"),
        ("a new cluster", backups(&[150, 180]), "unknown for 52s, otherwise at most 32s"),
        (
            "pruned backups",
            thinned(backups(&[50, 160, 180]), 50, 162),
            "unknown for 1m 2s, otherwise at most 22s",
        ),
        (
            "a store outage that the spool has covered",
            Evidence { delays: vec![span(0, 99), span(110, 170)], ..backups(&[90, 120, 150, 180]) },
            "at most 1m",
        ),
        ("all of it pruned", thinned(backups(&[50, 300]), 50, 302), "unknown"),
        (
            "history in place of pruned backups",
            thinned(with_history(backups(&[90, 300]), &[(90, 140), (141, 200)]), 90, 302),
            "at most 1m",
        ),
    ] {
        let rpo = measure(&evidence);
        assert_eq!(rpo.describe(), expected, "{case}");
        assert_eq!(rpo.seconds.is_some(), !expected.contains("unknown"), "{case}");
    }
}

#[test]
fn merged_segment_bounds_the_rpo_and_a_pause_is_a_gap() {
    let rpo = measure(&with_history(backups(&[90]), &[(90, 160), (175, 185), (186, 199)]));
    assert_eq!(rpo.worst, Some(span(90, 160)));
    assert_eq!((rpo.seconds, rpo.longest_gap_seconds), (Some(70), Some(15)));
}

#[test]
fn durations_are_rounded_up() {
    for (seconds, expected) in
        [(0, "0s"), (59, "59s"), (61, "1m 1s"), (3601, "1h 1m"), (7199, "2h"), (90_001, "1d 2h")]
    {
        assert_eq!(format_seconds(seconds), expected);
    }
}
