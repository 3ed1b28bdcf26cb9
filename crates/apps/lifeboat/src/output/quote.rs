//! Strings in double quotes as Go's `%q` writes them, for `-w fields`.

use unicode_properties::{GeneralCategoryGroup, UnicodeGeneralCategory};

/// Quotes `text`; what cannot be printed is escaped.
pub(crate) fn quote(text: &str) -> String {
    let mut quoted = String::with_capacity(text.len() + 2);
    quoted.push('"');
    for character in text.chars() {
        push_escaped(&mut quoted, character);
    }
    quoted.push('"');
    quoted
}

fn push_escaped(quoted: &mut String, character: char) {
    match character {
        '"' => quoted.push_str("\\\""),
        '\\' => quoted.push_str("\\\\"),
        '\u{7}' => quoted.push_str("\\a"),
        '\u{8}' => quoted.push_str("\\b"),
        '\u{c}' => quoted.push_str("\\f"),
        '\n' => quoted.push_str("\\n"),
        '\r' => quoted.push_str("\\r"),
        '\t' => quoted.push_str("\\t"),
        '\u{b}' => quoted.push_str("\\v"),
        '\'' => quoted.push('\''),
        printable if is_printable(printable) => quoted.push(printable),
        ..='\x7f' => *quoted += &format!("\\x{:02x}", u32::from(character)),
        '\u{80}'..='\u{ffff}' => *quoted += &format!("\\u{:04x}", u32::from(character)),
        _ => *quoted += &format!("\\U{:08x}", u32::from(character)),
    }
}

/// Go prints letters, marks, numbers, punctuation, symbols and the ASCII space.
fn is_printable(character: char) -> bool {
    use GeneralCategoryGroup::{Other, Separator};
    character == ' ' || !matches!(character.general_category_group(), Separator | Other)
}

#[cfg(test)]
mod tests {
    use super::quote;

    #[test]
    fn text_is_quoted_as_go_quotes_it() {
        for (text, quoted) in [
            ("http://127.0.0.1:2379", r#""http://127.0.0.1:2379""#),
            ("", r#""""#),
            ("a\"b\\c", r#""a\"b\\c""#),
            ("\n\t\r\u{7}\u{8}\u{b}\u{c}", r#""\n\t\r\a\b\v\f""#),
            ("\0\u{1b}\u{7f}", r#""\x00\x1b\x7f""#),
            ("é 界 e\u{301}'", "\"é 界 e\u{301}'\""),
            ("\u{ad}\u{feff}", r#""\u00ad\ufeff""#),
            ("\u{85}\u{a0}\u{2028}", r#""\u0085\u00a0\u2028""#),
        ] {
            assert_eq!(quote(text), quoted);
        }
    }
}
