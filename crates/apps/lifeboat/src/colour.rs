//! Colour for verdicts, warnings and errors. It is used only on a terminal, and not with `NO_COLOR`.

use crate::control_characters::escape_control_characters;
use anstream::{AutoStream, ColorChoice, stream::RawStream};
use clap::builder::styling::AnsiColor;

/// What a label or a verdict means for the user.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Tone {
    Good,
    Attention,
    Bad,
    Advice,
}

impl Tone {
    pub(crate) fn of_verdict(is_good: bool) -> Self {
        if is_good { Self::Good } else { Self::Bad }
    }

    /// Escapes the text's control characters, and colours it if `stream` shows colour.
    pub(crate) fn paint(self, text: &str, stream: &impl RawStream) -> String {
        let text = escape_control_characters(text);
        if AutoStream::choice(stream) == ColorChoice::Never {
            return text.into_owned();
        }
        let colour = match self {
            Self::Good => AnsiColor::Green,
            Self::Attention => AnsiColor::Yellow,
            Self::Bad => AnsiColor::Red,
            Self::Advice => AnsiColor::Cyan,
        };
        let style = colour.on_default().bold();
        format!("{style}{text}{style:#}")
    }
}
