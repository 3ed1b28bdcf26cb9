//! The process's variables, and the settings that have both a flag and a variable.

use std::{
    collections::BTreeMap,
    ffi::{OsStr, OsString},
    fmt,
    path::PathBuf,
    sync::Arc,
};

/// The variables that the process was started with.
#[derive(Clone, Default)]
pub(crate) struct Variables(Arc<BTreeMap<OsString, OsString>>);

impl Variables {
    pub(crate) fn of_process() -> Self {
        Self(Arc::new(std::env::vars_os().collect()))
    }

    /// Whether the variable exists, even with an empty value.
    pub(crate) fn is_defined(&self, name: &str) -> bool {
        self.0.contains_key(OsStr::new(name))
    }

    /// The value, unless it is empty.
    pub(crate) fn get(&self, name: &str) -> Option<&OsString> {
        self.0.get(OsStr::new(name)).filter(|value| !value.is_empty())
    }

    pub(crate) fn text(&self, name: &str) -> Option<String> {
        self.get(name)?.to_str().map(str::to_owned)
    }

    pub(crate) fn path(&self, name: &str) -> Option<PathBuf> {
        self.get(name).map(PathBuf::from)
    }
}

/// Values may be secrets.
impl fmt::Debug for Variables {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Variables").finish_non_exhaustive()
    }
}

/// The values of a flag, and of the variable that applies without it.
#[derive(Clone, Debug)]
pub(crate) struct Setting<T> {
    flags: Vec<T>,
    variable: Option<T>,
}

impl<T: Clone> Setting<T> {
    pub(super) fn new(flags: Vec<T>, variable: Option<T>) -> Self {
        Self { flags, variable }
    }

    pub(super) fn with_flag(&self, flag: Option<T>) -> Self {
        Self::new(Vec::from_iter(flag), self.variable.clone())
    }

    pub(super) fn without_value() -> Self {
        Self::new(Vec::new(), None)
    }

    /// The values that apply.
    pub(crate) fn all(&self) -> &[T] {
        if self.flags.is_empty() { self.variable.as_slice() } else { &self.flags }
    }

    /// The value that applies, for a command that takes one.
    pub(crate) fn first(&self) -> Option<&T> {
        self.all().first()
    }

    /// The values on the command line.
    pub(crate) fn flags(&self) -> &[T] {
        &self.flags
    }

    pub(crate) fn has_flag(&self) -> bool {
        !self.flags.is_empty()
    }
}
