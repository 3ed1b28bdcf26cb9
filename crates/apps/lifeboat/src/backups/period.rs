//! The flags that select backups by their date.

use jiff::Timestamp;
use std::ops::Range;
use units::Moment;

#[derive(Clone, Debug, clap::Args)]
pub(super) struct PeriodArgs {
    /// Only backups started at or after TIME, such as 2026-11-22, 'yesterday 14:00' or 7d
    #[arg(long, value_name = "TIME")]
    pub(super) since: Option<Moment>,

    /// Only backups started before TIME
    #[arg(long, value_name = "TIME")]
    pub(super) until: Option<Moment>,
}

impl PeriodArgs {
    /// Whether a backup of that time is meant.
    pub(super) fn covers(&self, started: Timestamp) -> bool {
        self.period().is_none_or(|period| period.contains(&started))
    }

    /// The period that the flags specify, if any does.
    pub(super) fn period(&self) -> Option<Range<Timestamp>> {
        self.since.or(self.until)?;
        Some(
            self.since.map_or(Timestamp::MIN, |moment| moment.0)
                ..self.until.map_or(Timestamp::MAX, |moment| moment.0),
        )
    }
}
