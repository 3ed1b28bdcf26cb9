use crate::report::{Exit, Failure};
use data_dir::{HistoryPoint, NotAPoint};
use history::RestorePoint;

/// What `--at` means for the data of a member, which have neither names nor marks. `None` is their last state.
pub(crate) fn as_member_point(at: &RestorePoint) -> Result<Option<HistoryPoint>, Failure> {
    match at {
        RestorePoint::Latest => Ok(None),
        RestorePoint::Past(point) => Ok(Some(point.clone())),
        RestorePoint::Backup(_) | RestorePoint::Fixed(..) | RestorePoint::Mark(_) => {
            Err(Failure::new(
                Exit::Usage,
                format!("--at {at} is no point of a member's history"),
                NotAPoint.to_string(),
            ))
        }
    }
}
