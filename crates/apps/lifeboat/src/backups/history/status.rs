use crate::context::flags;
use crate::{
    context::{CommandContext, block_on},
    output::{self, Format, humanize_bytes},
    report::{Failure, for_cluster},
};
use advice::advise;
use jiff::Timestamp;
use repository::history::{HistoryStatus, StretchStatus};
use serde::Serialize;
use units::ago;

/// Show the recovery window, gaps, marks and verification status
///
/// Needs no private key and does not contact etcd.
///
/// Example:
///   lifeboat history status --repo s3://backups/etcd
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
#[command(args(flags::repository()), arg(flags::clusters()))]
pub(crate) struct StatusArgs {}

#[derive(Serialize)]
struct StatusJson<'a> {
    #[serde(flatten)]
    status: &'a HistoryStatus,
    /// The age of the latest point.
    lag_seconds: Option<i64>,
}

impl StatusArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        block_on(async {
            let repository = context.repository()?.open().await?;

            for cluster in context.select_clusters(&repository).await? {
                let (mut catalog, listing) =
                    (repository.history(&cluster).await?, repository.backups(&cluster).await?);
                if let Err(error) = repository.confirm_history(&cluster, &mut catalog).await {
                    warning!("{}", etcd_live::one_line(&error));
                }
                catalog.unreadable.iter().for_each(|error| warning!("{error}"));
                let (status, now) = (&HistoryStatus::new(&catalog, &listing), Timestamp::now());
                let lag_seconds =
                    status.latest.map(|latest| now.duration_since(latest.time).as_secs());
                output::print_result(&match context.format {
                    Format::Json => output::to_json_line(&StatusJson { status, lag_seconds }),
                    _ => describe_status(status, now),
                })?;
            }
            Ok(())
        })
    }
}

fn describe_status(status: &HistoryStatus, now: Timestamp) -> String {
    let cluster = &status.cluster;
    let Some((earliest, latest)) = status.earliest.zip(status.latest) else {
        return match status.segments {
            0 => {
                let hint = advise!("run `lifeboat history capture` to record it");
                format!("{cluster}: no history; {}\n", for_cluster(&hint, cluster))
            }
            _ => format!("{cluster}: history cannot be restored: it has no valid base backup\n"),
        };
    };
    let mut text = format!(
        "{cluster}: recoverable until {:.0}, {}, revision {}\n",
        latest.time,
        ago(latest.time, now),
        latest.revision
    );
    let mut line = |name: &str, value: String| text += &format!("  {name:<12} {value}\n");
    line("earliest", format!("{earliest}, {}", ago(earliest.time, now)));
    line("segments", format!("{}, {}", status.segments, humanize_bytes(status.stored_bytes)));
    for timeline in &status.timelines {
        line(
            &format!("timeline {}", timeline.id.number),
            format!(
                "cluster {}, since {:.0}: {}",
                timeline.cluster_id, timeline.id.began, timeline.reason
            ),
        );
        if timeline.stretches.is_empty() {
            line("  NO BASE", "this timeline has no valid base backup".to_owned());
        }
        for stretch in &timeline.stretches {
            line(
                "  whole",
                format!("{} to {}, {}", stretch.from, stretch.until, describe_proof(stretch)),
            );
            for hole in timeline.holes.iter().filter(|hole| hole.after == stretch.until) {
                line(if hole.is_damage { "  DAMAGED" } else { "  HOLE" }, hole.to_string());
            }
        }
        for (name, mark) in status.marks.iter().filter(|(_, mark)| mark.timeline == timeline.id) {
            line(
                if status.lost_marks.contains(name) { "  LOST MARK" } else { "  mark" },
                format!("{name} at revision {}, set {:.0}", mark.revision, mark.created),
            );
        }
    }
    text
}

fn describe_proof(stretch: &StretchStatus) -> String {
    match stretch.unproved[..] {
        [] => "verified".to_owned(),
        [all] if (all.after, all.last) == (stretch.from.revision, stretch.until.revision) => {
            "not verified yet (`lifeboat verify` checks it once a hash is recorded)".to_owned()
        }
        [only] => format!("verified except for {only}"),
        [ref earlier @ .., last] => {
            format!(
                "verified except for {last} and {} earlier revisions",
                earlier.iter().map(|range| range.last.writes_since(range.after)).sum::<u64>()
            )
        }
    }
}
