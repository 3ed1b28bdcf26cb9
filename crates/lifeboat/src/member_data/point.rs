use crate::report::{Exit, Failure};
use data_dir::{HistoryPoint, NotAPoint};
use repository::listing::Target;
use std::str::FromStr;

/// `--at`, which names a backup or a point of a member's history, as the other flags say.
#[derive(Clone, Debug)]
pub(crate) struct RestorePoint {
    backup: Option<Target>,
    history: Option<HistoryPoint>,
}

impl FromStr for RestorePoint {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match (text.parse::<Target>(), text.parse()) {
            (Err(of_backup), Err(of_history)) => {
                Err(format!("{of_backup}; for a member's data, {of_history}"))
            }
            (backup, history) => Ok(Self { backup: backup.ok(), history: history.ok() }),
        }
    }
}

impl RestorePoint {
    pub(crate) fn as_backup(&self) -> Result<&Target, Failure> {
        let help = "take a member's data (--from-data-dir; in `recover`, --from-member), or name a backup by `newest`, revision:N, a date and time, or its name";
        self.backup
            .as_ref()
            .ok_or_else(|| Failure::new(Exit::Usage, "this --at needs the log of a member", help))
    }

    pub(crate) fn as_history(&self) -> Result<Option<HistoryPoint>, Failure> {
        match (&self.history, &self.backup) {
            (None, Some(Target::Name(name))) => Err(Failure::new(
                Exit::Usage,
                format!("--at {name} is no point of a member's history"),
                NotAPoint.to_string(),
            )),
            (point, _) => Ok(point.clone()),
        }
    }
}

impl From<Target> for RestorePoint {
    fn from(backup: Target) -> Self {
        Self { backup: Some(backup), history: None }
    }
}
