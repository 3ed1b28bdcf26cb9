//! Settings in YAML: read, and told where they are wrong.

mod aliases;

use crate::secret::may_be_secret;
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, MapAccess, SeqAccess, Visitor},
};
use serde_saphyr::{Error, Options, Spanned};
use std::fmt;

/// Why settings cannot be read.
///
/// It names keys and kinds, never values, and has no excerpt of the file: whoever writes a password where its file's name
/// belongs must not find it in a log.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}{what}{}", place(*line, *character), oddity.map(|odd| format!("; {odd}")).unwrap_or_default())]
pub struct YamlError {
    /// The line, from 1; 0 if it is not known.
    pub line: u64,
    /// The character in it, from 1.
    pub character: u64,
    what: String,
    oddity: Option<Oddity>,
}

fn place(line: u64, character: u64) -> String {
    if line == 0 { String::new() } else { format!("line {line}, character {character}: ") }
}

/// Reads settings. Keys that the type does not know are its own matter.
pub fn parse_yaml<T: DeserializeOwned>(text: &str) -> Result<T, YamlError> {
    if let Some((line, character)) = aliases::find_excessive_alias(text) {
        let what = format!("{TOO_LARGE}; use fewer aliases and merge keys (<<) within anchors");
        return Err(YamlError { line, character, what, oddity: None });
    }
    serde_saphyr::from_str_with_options(text, options())
        .map_err(|error| YamlError::new(&error, text))
}

/// The limit on keys, values and sections after aliases are expanded: 200 for each of 10,000
/// clusters.
const NODES_MAX: usize = 2_000_000;

/// The library's limits refuse a fleet whose clusters share an anchor.
fn options() -> Options {
    serde_saphyr::options! {
        // Templates often quote numbers and booleans.
        coerce_quoted_scalars: true,
        budget: serde_saphyr::budget! {
            enforce_alias_anchor_ratio: false,
            max_nodes: NODES_MAX,
            max_aliases: NODES_MAX,
            max_merge_keys: NODES_MAX,
            max_events: 2 * NODES_MAX,
        },
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: 2 * NODES_MAX },
    }
}

impl YamlError {
    fn new(error: &Error, text: &str) -> Self {
        let place = error.location();
        let (line, character) = place.map_or((0, 0), |place| (place.line(), place.column()));
        Self { line, character, what: what_is_wrong(error), oddity: Oddity::nearest(text, line) }
    }
}

/// The library's error in words that hold no value of the file.
fn what_is_wrong(error: &Error) -> String {
    match error {
        Error::WithSnippet { error, .. } | Error::AliasError { error, .. } => what_is_wrong(error),
        Error::SerdeUnknownField { field, expected, .. } => {
            format!("unknown setting {}; expected one of: {}", name(field), expected.join(", "))
        }
        Error::SerdeUnknownVariant { variant, expected, .. } => {
            format!("{} is not one of: {}", name(variant), expected.join(", "))
        }
        Error::SerdeMissingField { field, .. } => format!("the setting {field:?} is missing"),
        Error::DuplicateMappingKey { key, .. } => {
            format!(
                "the setting {} is specified twice",
                key.as_deref().map_or(NAMELESS.to_owned(), name)
            )
        }
        Error::SerdeInvalidType { unexpected, expected, .. }
        | Error::SerdeInvalidValue { unexpected, expected, .. } => {
            // What was found follows its kind, in quotation marks.
            let kind = unexpected.split(['"', '`', '\'']).next().unwrap_or_default().trim();
            format!("expected {}, found {}", describe_type(expected), describe_type(kind))
        }
        // Of the types that are read, which quote what they refuse: a length of time, the name of a cluster.
        Error::Message { msg, .. } if may_be_secret(msg) => {
            "invalid value (not shown, because it looks like a secret)".to_owned()
        }
        Error::Message { msg, .. } => msg.clone(),
        // Of the parser, whose texts are fixed.
        Error::ExternalMessage { msg, .. } => msg.clone(),
        Error::Unexpected { expected, .. } | Error::InvalidScalar { ty: expected, .. } => {
            match *expected {
                "sequence start" => {
                    "expected a list: put the values in brackets, as in [a, b]".to_owned()
                }
                "mapping start" => "expected a section of settings, as in {name: value}".to_owned(),
                expected => format!("expected {}", describe_type(expected)),
            }
        }
        Error::NullIntoString { .. } => "expected a string, found no value".to_owned(),
        Error::Eof { .. } => "unexpected end of file; expected a setting".to_owned(),
        Error::MultipleDocuments { .. } => "a second YAML document starts here (---)".to_owned(),
        Error::Budget { .. } | Error::AliasReplayLimitExceeded { .. } => TOO_LARGE.to_owned(),
        _ => "invalid setting".to_owned(),
    }
}

/// Translates the names that serde and the YAML library have for types.
fn describe_type(name: &str) -> &str {
    match name {
        "u8" => "a whole number from 0 to 255",
        "u16" => "a whole number from 0 to 65535",
        "u32" => "a whole number from 0 to 4294967295",
        "u64" | "u128" | "usize" => "a whole number, 0 or greater",
        "i8" | "i16" | "i32" | "i64" | "i128" | "isize" => "a whole number",
        "f32" | "f64" | "floating point" => "a number",
        "boolean" => "true or false",
        "string scalar" => "a single value, not a list or a section",
        "sequence" | "a sequence" => "a list",
        "map" | "a map" => "a section",
        _ if name.starts_with("struct ") => "a section",
        _ => name,
    }
}

const TOO_LARGE: &str = "the file is too large or too deeply nested, with its aliases expanded";

const NAMELESS: &str = "(name not shown)";

/// A key, if it looks like one. What has digits or is long may be part of a secret that lost its place.
fn name(key: &str) -> String {
    let is_name =
        key.len() <= 32 && key.chars().all(|c| c.is_ascii_alphabetic() || "-_".contains(c));
    if is_name { format!("{key:?}") } else { NAMELESS.to_owned() }
}

/// A character that looks like another one: what web pages, word processors and some keyboards leave in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Oddity {
    line: u64,
    character: u64,
    found: char,
    looks_like: &'static str,
}

impl fmt::Display for Oddity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { line, character, found, looks_like } = self;
        let code = u32::from(*found);
        write!(f, "character {character} of line {line} is {looks_like} (U+{code:04X}): retype it")
    }
}

impl Oddity {
    /// The one that stands nearest to a line, outside of comments.
    fn nearest(text: &str, line: u64) -> Option<Self> {
        let all = (1..).zip(text.lines()).filter_map(|(line, text)| Self::first_of(line, text));
        all.min_by_key(|odd| odd.line.abs_diff(line))
    }

    fn first_of(line: u64, text: &str) -> Option<Self> {
        let code = if text.trim_start().starts_with('#') { "" } else { text };
        let code = code.split(" #").next().unwrap_or_default();
        let indent = code.len() - code.trim_start().len();
        let mut characters = (1..).zip(code.char_indices());
        characters.find_map(|(character, (at, found))| {
            let looks_like = match found {
                '\t' if at < indent => "a tab, but indentation must use spaces",
                '\u{a0}' | '\u{2000}'..='\u{200a}' | '\u{202f}' | '\u{3000}' => {
                    "a no-break space or similar, not a plain space"
                }
                '\u{200b}'..='\u{200f}' | '\u{2060}' | '\u{feff}' => "an invisible character",
                '\u{201c}'..='\u{201f}' | '\u{2018}'..='\u{201b}' | '«' | '»' => {
                    "a typographic quotation mark"
                }
                '\u{2010}'..='\u{2015}' | '\u{2212}' => "a typographic dash, not a plain one",
                '：' => "a full-width colon, not a plain one",
                _ => return None,
            };
            Some(Self { line, character, found, looks_like })
        })
    }
}

/// Where each setting of a file stands: what is sound YAML is judged when nobody knows lines any more.
#[derive(Debug, Default)]
pub struct Lines(Node);

/// What stands in a file, with the lines of all keys and items.
#[derive(Debug, Default)]
enum Node {
    #[default]
    Nothing,
    Text(String),
    Items(Vec<(u64, Node)>),
    Settings(Vec<(String, u64, Node)>),
}

impl Lines {
    /// Those of a text; none if it cannot be read.
    pub fn of(text: &str) -> Self {
        Self(parse_yaml(text).unwrap_or_default())
    }

    /// The line of a setting, from 1, as `repositories.disk.recipients[0]`: items are named by their `name`, or
    /// numbered. Of one that is missing, the line of what it belongs to.
    pub fn line_of(&self, setting: &str) -> Option<u64> {
        let (mut node, mut rest, mut line) = (&self.0, setting, None);
        while let Some((next, at, after)) = node.step(rest) {
            (node, rest, line) = (next, after, Some(at));
        }
        line
    }
}

impl Node {
    /// What the path's first part names, its line, and the rest of the path.
    fn step<'p>(&self, path: &'p str) -> Option<(&Self, u64, &'p str)> {
        let path = path.strip_prefix('.').unwrap_or(path);
        // Names may have dots in them, so a part ends where what it names does.
        let after = |name: &str| {
            path.strip_prefix(name)
                .filter(|rest| rest.is_empty() || rest.starts_with(['.', '[', ':']))
        };
        match self {
            Self::Nothing | Self::Text(_) => None,
            Self::Settings(settings) => {
                settings.iter().find_map(|(name, line, node)| Some((node, *line, after(name)?)))
            }
            Self::Items(items) => (0..).zip(items).find_map(|(n, (line, node))| {
                let rest = path.strip_prefix(&format!("[{n}]")).or_else(|| after(node.name()?))?;
                Some((node, *line, rest))
            }),
        }
    }

    /// What an item is called by.
    fn name(&self) -> Option<&str> {
        let Self::Settings(settings) = self else { return None };
        settings.iter().find_map(|(key, _, node)| match node {
            Self::Text(name) if key == "name" => Some(name.as_str()),
            _ => None,
        })
    }
}

impl<'de> Deserialize<'de> for Node {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        struct Any;
        impl<'de> Visitor<'de> for Any {
            type Value = Node;

            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("anything")
            }

            fn visit_str<E>(self, text: &str) -> Result<Node, E> {
                Ok(Node::Text(text.to_owned()))
            }

            fn visit_bool<E>(self, _: bool) -> Result<Node, E> {
                Ok(Node::Nothing)
            }

            fn visit_i64<E>(self, number: i64) -> Result<Node, E> {
                Ok(Node::Text(number.to_string()))
            }

            fn visit_u64<E>(self, number: u64) -> Result<Node, E> {
                Ok(Node::Text(number.to_string()))
            }

            fn visit_f64<E>(self, _: f64) -> Result<Node, E> {
                Ok(Node::Nothing)
            }

            fn visit_unit<E>(self) -> Result<Node, E> {
                Ok(Node::Nothing)
            }

            fn visit_none<E>(self) -> Result<Node, E> {
                Ok(Node::Nothing)
            }

            fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Node, A::Error> {
                let mut items = Vec::new();
                while let Some(item) = seq.next_element::<Spanned<Node>>()? {
                    items.push((item.referenced.line(), item.value));
                }
                Ok(Node::Items(items))
            }

            fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Node, A::Error> {
                let mut settings = Vec::new();
                while let Some((key, value)) = map.next_entry::<Spanned<String>, Node>()? {
                    settings.push((key.value, key.referenced.line(), value));
                }
                Ok(Node::Settings(settings))
            }
        }
        from.deserialize_any(Any)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Deserialize)]
    #[serde(deny_unknown_fields, rename_all = "kebab-case")]
    #[expect(dead_code, reason = "only whether they can be read is asked")]
    struct Settings {
        password_file: Option<String>,
        attempts: Option<u32>,
        files: Option<Vec<String>>,
    }

    fn error(text: &str) -> YamlError {
        parse_yaml::<Settings>(text).unwrap_err()
    }

    #[test]
    fn numbers_and_booleans_may_be_quoted() {
        assert_eq!(parse_yaml::<(u32, bool)>("['3', \"true\"]").unwrap(), (3, true));
    }

    #[test]
    fn an_error_names_line_and_key_but_no_value() {
        for (text, line, told) in [
            (
                "files: []\npassword: hunter2",
                2,
                "unknown setting \"password\"; expected one of: password-file",
            ),
            ("attempts: hunter2", 1, "expected a whole number"),
            ("files: hunter2", 1, "expected a list"),
            ("files: {a: hunter2}", 1, "expected"),
            (
                "password-file: hunter2\npassword-file: hunter2",
                2,
                "\"password-file\" is specified twice",
            ),
            ("files: []\nhunter2: hunter2", 2, "unknown setting (name not shown)"),
            ("files: []\nhunter2", 2, ""),
            ("files: [hunter2\nattempts: 1", 2, ""),
        ] {
            let error = error(text);
            assert!(error.to_string().contains(told) && error.line == line, "{text:?}: {error}");
            assert!(!format!("{error} {error:?}").contains("hunter2"), "{text:?}: {error:?}");
        }
    }

    #[test]
    fn a_character_that_looks_like_another_is_named_with_its_place() {
        for (text, odd) in [
            (
                "# a\u{a0}comment\nattempts:\u{a0}1",
                "character 10 of line 2 is a no-break space or similar, not a plain space (U+00A0)",
            ),
            ("files:\n\t- a", "character 1 of line 2 is a tab"),
            ("files: “a”\n", "character 8 of line 1 is a typographic quotation mark (U+201C)"),
        ] {
            let error = error(text).to_string();
            assert!(error.contains(odd), "{text:?}: {error}");
        }
    }

    #[test]
    fn every_setting_has_its_line() {
        let lines = Lines::of(
            "repositories:\n- name: a.b\n  url: x\n- url: y\n  name: disk\n  keys:\n  - one\n  - two\nhooks: [{on: x}]\n",
        );
        for (setting, line) in [
            ("repositories", 1),
            ("repositories.a.b.url", 3),
            ("repositories.disk", 4),
            ("repositories.disk.keys[1]", 8),
            ("repositories.disk.missing", 4),
            ("hooks[0].on", 9),
        ] {
            assert_eq!(lines.line_of(setting), Some(line), "{setting}");
        }
        assert_eq!(lines.line_of("spool"), None);
        assert_eq!(Lines::of("a: [").line_of("a"), None);
    }
}
