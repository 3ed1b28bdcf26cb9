//! Makes the changes of a plan, and undoes them if the service does not work.

use crate::{
    Change, FileContent, KEY_FILE, SHEET_FILE, SetupError, SetupPlan, WRITER_KEY_FILE,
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
}

impl SetupPlan {
    /// Makes the changes. After a failure, the files and the service are as they were before,
    /// except that the key and the service's user remain. `import` runs once the key and the
    /// credentials are in place, and before the service starts.
    pub async fn apply(
        &self,
        import: LocalBoxFuture<'_, ()>,
        is_interrupted: &dyn Fn() -> bool,
    ) -> Result<(), SetupError> {
        let has_service = self.monitor.is_some();
        let was_active = has_service && service::is_active()?;
        let mut undo = Vec::new();
        let applied = async {
            let starts_service = |change: &&Change| matches!(change, Change::StartService);
            for change in self.changes.iter().filter(|change| !starts_service(change)) {
                self.make(change, &mut undo, is_interrupted).await?;
            }
            import.await;
            if is_interrupted() {
                return Err(SetupError::Interrupted);
            }
            match self.changes.iter().find(starts_service) {
                Some(start) => self.make(start, &mut undo, is_interrupted).await,
                None => Ok(()),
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

    /// Writes the recovery sheet, unless its file is up to date. Returns true if it replaced another.
    pub fn save_sheet(&self) -> Result<bool, SetupError> {
        let saved = fs::read(SHEET_FILE).ok();
        if saved.as_deref() == Some(self.sheet.as_bytes()) {
            return Ok(false);
        }
        write(Path::new(SHEET_FILE), self.sheet.as_bytes(), 0o644, &mut Vec::new())?;
        Ok(saved.is_some())
    }

    async fn make(
        &self,
        change: &Change,
        undo: &mut Vec<Undo>,
        is_interrupted: &dyn Fn() -> bool,
    ) -> Result<(), SetupError> {
        match change {
            Change::CreateKey(file) | Change::Write(file) => {
                let FileContent { path, text, mode } = file;
                write(path, text.as_bytes(), *mode, undo)
            }
            Change::InstallBinary(from) => {
                let read = fs::read(from);
                let bytes =
                    read.map_err(|source| SetupError::Read { path: from.clone(), source })?;
                write(Path::new(service::install_path()), &bytes, 0o755, undo)
            }
            Change::CreateUser => {
                let flags = ["--system", "--user-group", "--shell", "/sbin/nologin", "--home-dir"];
                run("useradd", &[&flags[..], &[STATE_DIR, USER]].concat()).map(drop)
            }
            Change::OwnDirectory(path) => {
                create_directory(path, 0o700, undo).map_err(write_error(path))?;
                // A network share may reject this and still be writable; the backup shows which.
                // The trailing `/.` follows a link to the directory, but none inside it.
                _ = run("chown", &["-R", &format!("{USER}:"), &format!("{}/.", path.display())]);
                Ok(())
            }
            Change::StartService => self.start_service(is_interrupted).await,
        }
    }

    async fn start_service(&self, is_interrupted: &dyn Fn() -> bool) -> Result<(), SetupError> {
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
        if let (Some(place), Ok(()) | Err(SetupError::ServiceFailed { .. })) =
            (&self.place, &waited)
        {
            match place.check_new_backups(&self.recipients).await {
                Err(error @ SetupError::ConcurrentSetup(_)) => return Err(error),
                Err(error) if waited.is_ok() => return Err(error),
                _ => {}
            }
        }
        waited?;
        systemctl(&["enable", UNIT]).map(drop)
    }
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
        }
    }
}
