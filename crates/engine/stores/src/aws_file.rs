//! The AWS config and credentials files.
//!
//! The AWS CLI reads them with Python's `configparser`, whose syntax the library of that name has.

use configparser::ini::{Ini, IniDefault};
use std::collections::BTreeMap;

/// The library's section for settings that precede all headings. No heading can have this name.
const NO_HEADING: &str = "\n";

/// Why an AWS file cannot be parsed. It contains no text of the file, which holds secrets.
#[derive(Debug, thiserror::Error)]
pub enum AwsFileError {
    /// The library's message, which starts with the line number.
    #[error("{0}")]
    Syntax(String),
    /// This line is neither a heading, a setting nor a comment.
    #[error("line {0}: expected `name = value`, a [heading] or a comment")]
    NotASetting(usize),
    /// This line precedes the first heading.
    #[error("line {0}: expected a heading such as [default]")]
    NoHeading(usize),
}

/// The sections of one file. It has no `Debug`, because they include secrets.
#[derive(Default)]
pub struct AwsFile {
    sections: BTreeMap<String, AwsSection>,
}

/// The settings below one heading, with their names in lower case.
#[derive(Clone, Default)]
pub struct AwsSection(BTreeMap<String, String>);

impl AwsFile {
    /// Parses the text of a file.
    pub fn parse(text: &str) -> Result<Self, AwsFileError> {
        let mut sections = BTreeMap::new();
        for (heading, settings) in new_parser().read(text.into()).map_err(AwsFileError::Syntax)? {
            if heading == NO_HEADING {
                let line = find_line(text, |line| settings.keys().any(|key| line.starts_with(key)));
                return Err(AwsFileError::NoHeading(line));
            }
            // The library accepts a name without `=`, which is usually a key that was wrapped.
            if settings.values().any(Option::is_none) {
                let line = find_line(text, |line| settings.get(line) == Some(&None));
                return Err(AwsFileError::NotASetting(line));
            }
            sections.insert(heading, AwsSection::new(settings));
        }
        Ok(Self { sections })
    }

    /// The section `[NAME]`, which is a profile in the credentials file.
    pub fn section(&self, name: &str) -> Option<&AwsSection> {
        self.sections.get(name)
    }

    /// The section `[KIND NAME]` of the config file, such as `[profile prod]`.
    pub fn section_of_kind(&self, kind: &str, name: &str) -> Option<&AwsSection> {
        let is_wanted = |heading: &str| shlex::split(heading).is_some_and(|w| w == [kind, name]);
        self.sections.iter().find(|(heading, _)| is_wanted(heading)).map(|(_, section)| section)
    }
}

impl AwsSection {
    fn new(settings: impl IntoIterator<Item = (String, Option<String>)>) -> Self {
        let settings = settings.into_iter();
        Self(settings.filter_map(|(name, value)| Some((name.to_lowercase(), value?))).collect())
    }

    /// Returns a setting, unless it is missing or empty.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(|value| value.trim()).filter(|value| !value.is_empty())
    }

    /// Returns the settings that are indented below `name =`.
    pub(crate) fn nested(&self, name: &str) -> Option<Self> {
        let mut sections = new_parser().read(self.get(name)?.into()).ok()?;
        sections.remove(NO_HEADING).map(Self::new)
    }
}

fn new_parser() -> Ini {
    let mut syntax = IniDefault::default();
    syntax.default_section = NO_HEADING.to_owned();
    syntax.case_sensitive = true; // for the names of profiles
    syntax.multiline = true;
    syntax.enable_inline_comments = false; // a command or a URL may contain # and ;
    Ini::new_from_defaults(syntax)
}

fn find_line(text: &str, is_wanted: impl Fn(&str) -> bool) -> usize {
    1 + text.lines().take_while(|line| !is_wanted(line.trim())).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn setting_is_read_verbatim_from_its_own_section() {
        let text = "[other]\r\ncredential_process = other\r\n\
                    [ours] # comment\n\
                    ; credential_process = disabled\n\
                    Credential_Process = \"/a b/c\" --url=https://h/#x \"d\\e\"\n  --more\n\
                    s3 =\n  credential_process = nested\n\
                    [profile  'Last one']\n  region: x\n  output = json\n";
        let file = AwsFile::parse(text).unwrap();
        let find = |name| file.section(name).unwrap().get("credential_process").unwrap();
        assert_eq!(find("ours"), "\"/a b/c\" --url=https://h/#x \"d\\e\"\n--more");
        assert_eq!(find("other"), "other");
        let nested = file.section("ours").unwrap().nested("s3").unwrap();
        assert_eq!(nested.get("credential_process"), Some("nested"));
        assert_eq!(file.section_of_kind("profile", "Last one").unwrap().get("region"), Some("x"));
        assert!(file.section_of_kind("profile", "last one").is_none());
    }

    #[test]
    fn malformed_file_is_reported_by_line_without_its_text() {
        for (text, line) in [
            ("# comment\nhunter2 = hunter2\n[default]", "line 2:"),
            ("[default]\na = b\n\nhunter2", "line 4:"),
            ("[default]\n[hunter2\n", "line 2:"),
            ("[default]\n= hunter2\n", "line 2:"),
        ] {
            let error = AwsFile::parse(text).err().unwrap().to_string();
            assert!(error.starts_with(line) && !error.contains("hunter2"), "{text:?}: {error}");
        }
    }
}
