use super::WriteArgs;
use crate::{
    backups::known,
    context::{CommandContext, block_on, find_configured_cluster},
    interrupt::Interrupt,
    output::{self, Format},
    report::{Failure, in_flags},
};
use data_dir::StoppedMember;
use etcd_live::{Connector, TlsRenewal};
use history::capture::{CaptureEvent, CaptureJob, CaptureOptions, capture};
use jiff::Timestamp;
use repository::retention::Size;
use serde_json::json;
use settings::Span;
use std::path::PathBuf;

/// Record every change to a repository until stopped
///
/// Watches two of the endpoints, and creates a base backup at the start, after a
/// gap, and when users or roles change. Once running, it retries failed members
/// and stores. After a restart, it resumes where it stopped.
///
/// Example:
///   lifeboat history capture --repo s3://backups/etcd --cluster prod \
///       --endpoints https://10.0.0.1:2379,https://10.0.0.2:2379
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct CaptureArgs {
    /// Maximum delay before uploading changes, 1s to 5m [default: 10s]
    #[arg(long, value_name = "SPAN")]
    segment_age: Option<Span>,

    /// Interval between HashKV requests, which verify history [default: 4m]
    #[arg(long, value_name = "SPAN")]
    hash_every: Option<Span>,

    /// Request a full HashKV above 64 MiB too; blocks writes on each watched member for about a
    /// second per GB
    #[arg(long)]
    full_hash_kv: bool,

    /// Interval between base backups [default: 24h]
    #[arg(long, value_name = "SPAN")]
    base_every: Option<Span>,

    /// Disk space for changes while the store is unreachable [default: 1GiB]
    #[arg(long, value_name = "SIZE")]
    max_spool_size: Option<Size>,

    /// Fill gaps from the WAL in this local data directory
    #[arg(long, value_name = "DIR")]
    fill_from: Option<PathBuf>,

    /// WAL directory of that member [default: DIR/member/wal]
    #[arg(long, value_name = "DIR", requires = "fill_from")]
    wal_dir: Option<PathBuf>,

    #[command(flatten)]
    write: WriteArgs,
}

impl CaptureArgs {
    pub(super) fn run(self, context: &CommandContext) -> Result<(), Failure> {
        let (job, interrupt) = (self.make_job(context)?, Interrupt::watch()?);
        let last_stored = std::cell::Cell::new(None);
        let delays = audit::UploadDelays::new(job.target.store.clone(), job.cluster.clone());
        let tell = |event| {
            print_event(context, &event);
            if let CaptureEvent::Stored { segment, .. } = &event {
                delays.observe(segment);
                last_stored.set(Some(event));
            }
        };
        let outcome = block_on(async { Ok(capture(&job, &tell, interrupt.wait()).await?) });
        if let Some(stored) = last_stored.take() {
            info_line!("{stored}");
        }
        outcome
    }

    fn make_job(&self, context: &CommandContext) -> Result<CaptureJob, Failure> {
        let write = &self.write;
        let config = context.config.settings()?;
        let cluster = context.cluster_name()?;
        let named = config.and_then(|config| config.cluster(&cluster));
        let defaults = named.and_then(|named| named.history.clone()).unwrap_or_default();
        let options = self.choose_options(defaults.to_capture_options())?;
        let repo = context.repos.first().map(String::as_str);
        let place = context.find_repository(
            repo.or_else(|| named?.history_repositories().first().map(String::as_str)),
        )?;
        let spool_dir = context.spool_dir(write.spool_dir.as_ref())?;
        let config = config.filter(|_| !context.connection.names_endpoints());
        let mut backup_options = backup::Options::default();
        let (connector, endpoints) = if let Some(config) = &config {
            let configured = find_configured_cluster(config, &cluster)?;
            backup_options = settings::backup_options(config, configured);
            context.connect_as_configured(configured)?
        } else {
            context.connect_by_flags()?
        };
        // Capturing works without a private key, so only a key that was passed must be readable.
        let identities = match context.keys.read()? {
            passed if !passed.is_empty() => passed,
            none => place.configured_identities().unwrap_or_else(|failure| {
                failure.warn();
                none
            }),
        };
        let renewal = TlsRenewal::new(|text| log_warning(&text));
        let connector = Connector::renewing(connector.options().clone(), &renewal)?;
        let target = write.target(place)?;
        backup_options.spool_dir = spool_dir;
        let known_repository = known::find_id(&target.store);
        let job = CaptureJob::new(cluster, connector, endpoints, target, backup_options, options);
        Ok(CaptureJob { identities, known_repository, ..job })
    }

    fn choose_options(&self, default: CaptureOptions) -> Result<CaptureOptions, Failure> {
        let options = CaptureOptions {
            segment_age: self.segment_age.map_or(default.segment_age, |span| span.0),
            hash_every: self.hash_every.map_or(default.hash_every, |span| span.0),
            full_hash_kv: self.full_hash_kv || default.full_hash_kv,
            base_every: self.base_every.map_or(default.base_every, |span| span.0),
            spool_bytes_max: self.max_spool_size.map_or(default.spool_bytes_max, Size::bytes),
            member: self
                .fill_from
                .as_ref()
                .map(|dir| StoppedMember::new(dir, self.wal_dir.clone()))
                .or(default.member),
        };
        options.check().map_err(|error| {
            Failure::usage(format!("--{error}"), "correct the value, or omit the flag")
        })?;
        Ok(options)
    }
}

/// Logs a problem that the capture retries. It does not affect the exit code.
fn log_warning(text: &dyn std::fmt::Display) {
    stderr_line!("{:.0} warning: {text}", Timestamp::now());
}

fn print_event(context: &CommandContext, event: &CaptureEvent) {
    match event {
        CaptureEvent::Stored { segment, spool_bytes, .. } if context.format == Format::Json => {
            let line = json!({"timeline": segment.timeline.number, "revision": segment.revisions.last, "until": segment.until, "spool_bytes": spool_bytes});
            // A reader that has gone is no reason to stop recording.
            let _ = output::print_result(&output::to_json_line(&line));
        }
        CaptureEvent::Failed { advice, .. } => {
            log_warning(&format_args!("{event}\nhelp: {}", in_flags(advice)));
        }
        _ if event.is_routine() => {}
        _ if event.is_warning() => log_warning(event),
        _ => info_line!("{:.0} {event}", Timestamp::now()),
    }
}
