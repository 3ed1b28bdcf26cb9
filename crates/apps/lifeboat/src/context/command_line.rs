//! Reads the flags that several commands share. A flag's name must mean the same in all of them.

use clap::{Arg, ArgMatches, Command};
use std::{ffi::OsStr, path::PathBuf};

/// The subcommand that is run, and its arguments.
pub(crate) struct CommandLine<'a> {
    /// The subcommand's words, such as `recover run`.
    pub(crate) path: String,
    pub(crate) command: &'a Command,
    pub(crate) matches: &'a ArgMatches,
}

impl<'a> CommandLine<'a> {
    pub(crate) fn of(mut command: &'a Command, mut matches: &'a ArgMatches) -> Self {
        let mut words = Vec::new();
        while let Some((name, arguments)) = matches.subcommand()
            && let Some(below) = command.find_subcommand(name)
        {
            words.push(name);
            command = below;
            matches = arguments;
        }
        Self { path: words.join(" "), command, matches }
    }

    fn find_flag(&self, long: &str) -> Option<&'a Arg> {
        self.command.get_arguments().find(|flag| flag.get_long() == Some(long))
    }

    pub(crate) fn accepts(&self, long: &str) -> bool {
        self.find_flag(long).is_some()
    }

    /// The values of the argument with this ID. Operands have no other name.
    pub(crate) fn values_of(&self, id: &str) -> impl Iterator<Item = &'a OsStr> + use<'a> {
        self.matches.try_get_raw(id).ok().flatten().into_iter().flatten()
    }

    fn values(&self, long: &str) -> impl Iterator<Item = &'a OsStr> {
        // `endpoint --cluster` is a switch.
        let flag = self.find_flag(long).filter(|flag| flag.get_action().takes_values());
        flag.into_iter().flat_map(|flag| self.values_of(flag.get_id().as_str()))
    }

    pub(super) fn texts(&self, long: &str) -> Vec<String> {
        self.values(long).map(|value| value.to_string_lossy().into_owned()).collect()
    }

    pub(super) fn paths(&self, long: &str) -> Vec<PathBuf> {
        self.values(long).map(PathBuf::from).collect()
    }

    pub(super) fn path_of(&self, id: &str) -> Option<PathBuf> {
        self.values_of(id).last().map(PathBuf::from)
    }

    /// Whether the switch is given.
    pub(crate) fn is_on(&self, long: &str) -> bool {
        let value = |flag: &Arg| self.matches.try_get_one(flag.get_id().as_str()).ok()?.copied();
        self.find_flag(long).and_then(value).unwrap_or(false)
    }
}
