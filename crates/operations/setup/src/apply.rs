//! Makes the changes of a plan, and undoes them if the service does not work.

use crate::{
    Change, FileContent, KEY_FILE, SHEET_FILE, SetupError, SetupPlan, SetupWarning,
    WRITER_KEY_FILE,
    authentication::{mark_key_file, may_require_tags},
    service::{self, STATE_DIR, UNIT, USER, run, systemctl},
};
use futures::future::LocalBoxFuture;
use std::{
    fs::{self, DirBuilder, Permissions},
    io,
    os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt},
    path::{Path, PathBuf},
};

/// How to undo one step.
enum Undo {
    RemoveFile(PathBuf),
    RestoreFile {
        path: PathBuf,
        bytes: Vec<u8>,
        mode: u32,
    },
    /// Only if it is empty.
    RemoveDirectory(PathBuf),
    SetUserId(u32),
}

/// How the saved recovery sheet differs from that of a plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SheetState {
    /// It is the same.
    Current,
    /// There is none.
    Missing,
    /// It differs, but its copies still recover the cluster.
    Incomplete,
    /// Its copies may fail, or restore old data.
    Outdated,
}

impl SetupPlan {
    /// Makes the changes. After a failure, the files and the service are as they were before,
    /// except that the key and the service's user remain. `import` runs once the key and the
    /// credentials are in place, and before the service starts. Returns a warning for each
    /// repository that the service cannot use.
    pub async fn apply(
        &self,
        import: LocalBoxFuture<'_, ()>,
        is_interrupted: &dyn Fn() -> bool,
    ) -> Result<Vec<SetupWarning>, SetupError> {
        let has_service = self.monitor.is_some();
        let was_active = has_service && service::is_active()?;
        let mut undo = Vec::new();
        let applied = async {
            for change in &self.changes {
                make(change, &mut undo)?;
            }
            import.await;
            if is_interrupted() {
                return Err(SetupError::Interrupted);
            }
            match self.changes.last() {
                Some(Change::StartService) => self.start_service(is_interrupted).await,
                _ => Ok(Vec::new()),
            }
        };
        let applied = applied.await;
        if applied.is_err() {
            // Without a restart, a service whose files are unchanged keeps reporting its error.
            let must_restart = was_active && !undo.is_empty();
            // The first error is the one to report, so each of these steps is only attempted.
            if has_service && !was_active {
                _ = systemctl(&["stop", UNIT]);
                _ = systemctl(&["reset-failed", UNIT]);
            }
            for step in undo.into_iter().rev() {
                _ = step.run();
            }
            if has_service {
                _ = systemctl(&["daemon-reload"]);
            }
            if must_restart {
                _ = systemctl(&["restart", UNIT]);
            }
        }
        // Ctrl-C also ends a `systemctl` that is running.
        applied.map_err(|error| if is_interrupted() { SetupError::Interrupted } else { error })
    }

    /// Makes the key files and the sheet reject untagged data, once earlier data is adopted.
    /// Returns true if that has changed a private key of which the user already has copies.
    pub async fn require_authentication(&mut self) -> Result<bool, SetupError> {
        if !may_require_tags(&self.repositories, &self.cluster).await? {
            return Ok(false);
        }
        self.sheet = crate::sheet::require_authentication(&self.sheet);
        let had_sheet = Path::new(SHEET_FILE).exists();
        let mut has_changed_key = false;
        for file in [KEY_FILE, WRITER_KEY_FILE] {
            if let Some(text) = mark_key_file(Path::new(file)) {
                write(Path::new(file), text.as_bytes(), 0o600, &mut Vec::new())?;
                has_changed_key |= file == KEY_FILE && had_sheet;
            }
        }
        Ok(has_changed_key)
    }

    /// Compares the saved recovery sheet with the plan's.
    pub fn compare_sheet(&self) -> SheetState {
        let Ok(saved) = fs::read(SHEET_FILE) else { return SheetState::Missing };
        let saved = String::from_utf8_lossy(&saved);
        // Whether it requires authentication is decided once the changes are made.
        if saved == self.sheet || saved == crate::sheet::require_authentication(&self.sheet) {
            SheetState::Current
        } else if crate::sheet::still_works(&saved, &self.sheet) {
            SheetState::Incomplete
        } else {
            SheetState::Outdated
        }
    }

    /// Writes the recovery sheet, unless its file is up to date. Returns true if it has.
    pub fn save_sheet(&self) -> Result<bool, SetupError> {
        if fs::read(SHEET_FILE).is_ok_and(|saved| saved == self.sheet.as_bytes()) {
            return Ok(false);
        }
        write(Path::new(SHEET_FILE), self.sheet.as_bytes(), 0o644, &mut Vec::new())?;
        Ok(true)
    }

    async fn start_service(
        &self,
        is_interrupted: &dyn Fn() -> bool,
    ) -> Result<Vec<SetupWarning>, SetupError> {
        let monitor = self.monitor.as_ref().expect("a plan with a service has a monitor");
        systemctl(&["daemon-reload"])?;
        systemctl(&["restart", UNIT]).map_err(|error| match service::property("LoadState") {
            Ok(state) if state == "loaded" => {
                SetupError::ServiceStopped { log: service::read_log() }
            }
            _ => error,
        })?;
        let waited = monitor.wait(is_interrupted).await;
        // The service also fails if it verifies the other host's backup before it takes its own.
        if let (Some(place), Ok(_) | Err(SetupError::ServiceFailed { .. })) = (&self.place, &waited)
        {
            match place.check_new_backups(&self.recipients).await {
                Err(error @ SetupError::ConcurrentSetup(_)) => return Err(error),
                Err(error) if waited.is_ok() => return Err(error),
                _ => {}
            }
        }
        let warnings = waited?;
        systemctl(&["enable", UNIT])?;
        Ok(warnings)
    }
}

fn make(change: &Change, undo: &mut Vec<Undo>) -> Result<(), SetupError> {
    match change {
        Change::CreateKey(file) | Change::Write(file) => {
            let FileContent { path, text, mode, .. } = file;
            write(path, text.as_bytes(), *mode, undo)
        }
        Change::Remove(path) => {
            let bytes = fs::read(path).map_err(write_error(path))?;
            undo.push(Undo::RestoreFile { path: path.clone(), bytes, mode: 0o600 });
            fs::remove_file(path).map_err(write_error(path))
        }
        Change::InstallBinary(from) => {
            let read = fs::read(from);
            let bytes = read.map_err(|source| SetupError::Read { path: from.clone(), source })?;
            write(Path::new(service::install_path()), &bytes, 0o755, undo)
        }
        Change::CreateUser(id) => {
            let id = id.map(|id| format!("--uid={id}"));
            let mut arguments = vec!["--system", "--user-group", "--shell", "/sbin/nologin"];
            arguments.extend(id.as_deref());
            arguments.extend(["--home-dir", STATE_DIR, USER]);
            run("useradd", &arguments).map(drop)
        }
        Change::SetUserId { old, new } => {
            undo.push(Undo::SetUserId(*old));
            set_user_id(*new)
        }
        Change::OwnDirectory(path) => {
            create_directory(path, 0o700, undo).map_err(write_error(path))?;
            // A network share may reject this and still be writable; the backup shows which.
            // The trailing `/.` follows a link to the directory, but none inside it.
            _ = run("chown", &["-R", &format!("{USER}:"), &format!("{}/.", path.display())]);
            Ok(())
        }
        // It follows the import.
        Change::StartService => Ok(()),
    }
}

/// systemd gives the service's own directories to the new ID when it starts the service.
fn set_user_id(id: u32) -> Result<(), SetupError> {
    // `usermod` rejects a user with processes. There may be no unit yet.
    _ = systemctl(&["stop", UNIT]);
    run("usermod", &["--uid", &id.to_string(), USER]).map(drop)
}

fn write(path: &Path, bytes: &[u8], mode: u32, undo: &mut Vec<Undo>) -> Result<(), SetupError> {
    let mut attempt = || {
        create_directory(path.parent().unwrap_or(path), 0o755, undo)?;
        match fs::read(path) {
            Ok(bytes) => {
                let mode = path.metadata()?.mode();
                undo.push(Undo::RestoreFile { path: path.to_owned(), bytes, mode });
            }
            // The service may store a backup with this key before the setup fails.
            Err(_) if path == Path::new(KEY_FILE) => {}
            Err(_) => undo.push(Undo::RemoveFile(path.to_owned())),
        }
        replace(path, bytes, mode)
    };
    attempt().map_err(write_error(path))
}

fn replace(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    durable::write(path, bytes)?;
    fs::set_permissions(path, Permissions::from_mode(mode))
}

fn create_directory(path: &Path, mode: u32, undo: &mut Vec<Undo>) -> io::Result<()> {
    if path.exists() {
        return Ok(());
    }
    if let Some(parent) = path.parent() {
        create_directory(parent, 0o755, undo)?;
    }
    DirBuilder::new().mode(mode).create(path)?;
    undo.push(Undo::RemoveDirectory(path.to_owned()));
    Ok(())
}

fn write_error(path: &Path) -> impl Fn(io::Error) -> SetupError {
    move |source| SetupError::Write { path: path.to_owned(), source }
}

impl Undo {
    fn run(self) -> io::Result<()> {
        match self {
            Self::RemoveFile(path) => fs::remove_file(path),
            Self::RestoreFile { path, bytes, mode } => replace(&path, &bytes, mode),
            Self::RemoveDirectory(path) => fs::remove_dir(path),
            Self::SetUserId(id) => set_user_id(id).map_err(io::Error::other),
        }
    }
}
