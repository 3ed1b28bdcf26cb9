//! The model's record of every timeline, and the rule for the default point.

use std::collections::BTreeSet;

pub(super) const DAY: i64 = 86_400;

/// Every write adds keys with new names, so the names identify a state.
pub(super) type Data = BTreeSet<String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    Current,
    /// An open loss.
    Lost {
        is_intended: bool,
    },
    /// A rehearsal or a returning host wrote it. The user never wants it, but may be asked.
    Parallel,
    /// A recovery or a confirmation has ended it.
    Ended,
}

pub(super) struct Line {
    pub(super) fate: Fate,
    pub(super) states: Vec<Data>,
}

/// Lines are referred to by their index.
#[derive(Default)]
pub(super) struct Lines {
    pub(super) all: Vec<Line>,
    /// The loss that has started the current line, unless the user has recovered since.
    pub(super) last_loss: Option<usize>,
}

impl Lines {
    pub(super) fn add(&mut self, fate: Fate, data: Data) -> usize {
        self.all.push(Line { fate, states: vec![data] });
        self.all.len() - 1
    }

    /// Gives the current line this fate, and starts a new one.
    pub(super) fn replace_current(&mut self, fate: Fate, data: Data) {
        let current = self.current();
        self.all[current].fate = fate;
        self.last_loss = matches!(fate, Fate::Lost { .. }).then_some(current);
        self.add(Fate::Current, data);
    }

    pub(super) fn current(&self) -> usize {
        self.select(|fate| fate == Fate::Current)[0]
    }

    pub(super) fn losses(&self) -> Vec<usize> {
        self.select(|fate| matches!(fate, Fate::Lost { .. }))
    }

    pub(super) fn parallel(&self) -> Vec<usize> {
        self.select(|fate| fate == Fate::Parallel)
    }

    pub(super) fn select(&self, has_fate: impl Fn(Fate) -> bool) -> Vec<usize> {
        (0..self.all.len()).filter(|line| has_fate(self.all[*line].fate)).collect()
    }

    pub(super) fn end_of(&self, line: usize) -> &Data {
        self.all[line].states.last().unwrap()
    }

    /// The only line that a command may select without `--at`. Every line has writes of its own.
    pub(super) fn default_line(&self) -> Option<usize> {
        self.losses().is_empty().then(|| self.current())
    }

    pub(super) fn allows_refusal(&self) -> bool {
        self.default_line().is_none() || !self.parallel().is_empty()
    }

    /// The open line that ends with this data. Any state of a parallel line counts.
    pub(super) fn find_open(&self, data: &Data) -> Option<usize> {
        let mut own = self.losses().into_iter().chain([self.current()]);
        own.find(|line| self.end_of(*line) == data)
            .or_else(|| self.parallel().into_iter().find(|it| self.all[*it].states.contains(data)))
    }

    pub(super) fn describe(&self, data: &Data) -> String {
        let place = self.all.iter().enumerate().find_map(|(line, Line { fate, states })| {
            let state = states.iter().position(|state| state == data)? + 1;
            Some(format!("line {line} ({fate:?}), state {state} of {}", states.len()))
        });
        place.unwrap_or_else(|| format!("data that no line had: {data:?}"))
    }
}
