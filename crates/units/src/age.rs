use jiff::Timestamp;

/// How long before `now`: `35s`, `12m`, `7h`, `3d`.
pub fn age(then: Timestamp, now: Timestamp) -> String {
    humanize_age(now.as_second() - then.as_second())
}

/// How long ago something was, in the one unit that says enough: `35s`, `12m`, `7h`, `3d`.
pub fn humanize_age(seconds: i64) -> String {
    match seconds {
        ..0 => "in the future".to_owned(),
        0..100 => format!("{seconds}s"),
        100..6_000 => format!("{}m", seconds / 60),
        6_000..172_800 => format!("{}h", seconds / 3_600),
        _ => format!("{}d", seconds / 86_400),
    }
}

#[cfg(test)]
mod tests {
    use super::humanize_age;

    #[test]
    fn an_age_is_told_in_one_unit() {
        for (seconds, expected) in [
            (-1, "in the future"),
            (35, "35s"),
            (99, "99s"),
            (100, "1m"),
            (5_999, "99m"),
            (6_000, "1h"),
            (172_799, "47h"),
            (172_800, "2d"),
        ] {
            assert_eq!(humanize_age(seconds), expected, "{seconds}");
        }
    }
}
