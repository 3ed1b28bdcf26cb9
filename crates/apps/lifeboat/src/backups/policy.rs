//! The flags of a retention policy.

use jiff::tz::TimeZone;
use repository::retention::{Policy, Size, Within};

/// What a policy's flags are listed under.
const HEADING: &str = "Retention policy";

/// How many backups of each cluster are kept, and for how long
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PolicyArgs {
    /// Keep the latest N backups
    #[arg(long, help_heading = HEADING, value_name = "N")]
    keep_last: Option<u32>,

    /// Keep N hourly backups
    #[arg(long, help_heading = HEADING, value_name = "N")]
    keep_hourly: Option<u32>,

    /// Keep N daily backups
    #[arg(long, help_heading = HEADING, value_name = "N")]
    keep_daily: Option<u32>,

    /// Keep N weekly backups (weeks start on Monday)
    #[arg(long, help_heading = HEADING, value_name = "N")]
    keep_weekly: Option<u32>,

    /// Keep N monthly backups
    #[arg(long, help_heading = HEADING, value_name = "N")]
    keep_monthly: Option<u32>,

    /// Keep N yearly backups
    #[arg(long, help_heading = HEADING, value_name = "N")]
    keep_yearly: Option<u32>,

    /// Keep all backups within SPAN of the latest: 36h, 15d, 6mo, 1y
    #[arg(long, help_heading = HEADING, value_name = "SPAN")]
    keep_within: Option<Within>,

    /// Keep every revision of history for SPAN [default: back to the oldest kept backup]
    #[arg(long, help_heading = HEADING, value_name = "SPAN")]
    keep_history: Option<Within>,

    /// Delete the oldest backups until the rest fit, such as 50GiB
    #[arg(long, help_heading = HEADING, value_name = "SIZE")]
    max_total_size: Option<Size>,

    /// Always keep at least N verified backups [default: 1]
    #[arg(long, help_heading = HEADING, value_name = "N")]
    pub(crate) min_backups: Option<u32>,

    /// Time zone of the periods, such as Europe/Berlin [default: UTC]
    #[arg(long, help_heading = HEADING, value_name = "ZONE", value_parser = parse_zone)]
    pub(crate) time_zone: Option<TimeZone>,
}

fn parse_zone(name: &str) -> Result<TimeZone, String> {
    TimeZone::get(name).map_err(|error| error.to_string())
}

impl PolicyArgs {
    /// The policy that the flags make.
    pub(crate) fn to_policy(&self) -> Policy {
        let default = Policy::default();
        Policy {
            keep_last: self.keep_last.unwrap_or(0),
            keep_hourly: self.keep_hourly.unwrap_or(0),
            keep_daily: self.keep_daily.unwrap_or(0),
            keep_weekly: self.keep_weekly.unwrap_or(0),
            keep_monthly: self.keep_monthly.unwrap_or(0),
            keep_yearly: self.keep_yearly.unwrap_or(0),
            keep_within: self.keep_within,
            keep_history: self.keep_history,
            max_total_size: self.max_total_size,
            min_backups: self.min_backups.unwrap_or(default.min_backups),
            time_zone: self.time_zone.clone().unwrap_or(default.time_zone),
        }
    }

    /// The same, or `base` if there is none of them.
    pub(crate) fn over(self, base: Option<Policy>) -> Policy {
        let named = self.to_policy();
        let policy = match base {
            Some(base) if named == Policy::default() => base,
            _ => named,
        };
        for (name, span) in
            [("keep-within", policy.keep_within), ("keep-history", policy.keep_history)]
        {
            if let Some(note) = span.and_then(Within::ambiguity) {
                stderr_line!("note: {name}: {note}");
            }
        }
        policy
    }
}
