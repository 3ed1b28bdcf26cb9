//! What a person sees while hosts are worked on: a table that is alive on a terminal, plain lines otherwise.

use crate::{
    output::humanize_bytes,
    stderr::{LiveTable, clear_live_table, set_live_table},
};
use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use recover::{RunEvent, RunWatcher, spec::ClusterSpec};
use std::{
    io::IsTerminal,
    sync::{Arc, Mutex},
    time::Duration,
};

/// How often the spinners move.
const TICK: Duration = Duration::from_millis(120);

/// Displays the events of a run on standard error.
#[derive(Clone)]
pub(super) struct ProgressView(Arc<ViewState>);

struct ViewState {
    table: Option<HostTable>,
    /// The last quarter that was printed for each host.
    printed: Mutex<Vec<(String, u64)>>,
}

struct HostTable {
    all: MultiProgress,
    title: ProgressBar,
    hosts: Vec<(String, ProgressBar)>,
}

impl ProgressView {
    pub(super) fn new(spec: &ClusterSpec) -> Self {
        clear_live_table();
        let table = (std::io::stderr().is_terminal() && !crate::quiet::is_quiet())
            .then(|| HostTable::new(spec));
        let state = Arc::new(ViewState { table, printed: Mutex::default() });
        let table: Arc<dyn LiveTable> = state.clone();
        set_live_table(Arc::downgrade(&table));
        Self(state)
    }

    pub(super) fn watcher(&self) -> RunWatcher {
        let state = Arc::clone(&self.0);
        Arc::new(move |event| match &state.table {
            Some(table) => table.show_event(&event),
            None => state.print_line(event),
        })
    }

    /// Removes the table.
    pub(super) fn clear(&self) {
        self.0.clear();
    }
}

impl LiveTable for ViewState {
    fn print_above(&self, print: &mut dyn FnMut()) {
        match &self.table {
            Some(table) => table.all.suspend(print),
            None => print(),
        }
    }

    fn clear(&self) {
        if let Some(table) = &self.table {
            table.clear();
        }
    }
}

impl ViewState {
    fn print_line(&self, event: RunEvent) {
        match event {
            RunEvent::Step { number, of, title } => info_line!("[{number}/{of}] {title}"),
            RunEvent::Remark { text } => stderr_line!("{text}"),
            RunEvent::CatchingUp { label, index, of } => {
                info_line!("  {label}: at Raft index {index} of {of}");
            }
            RunEvent::Done { label, already: false } => info_line!("  {label}: done"),
            RunEvent::Done { label, already: true } => info_line!("  {label}: already done"),
            RunEvent::Waiting { label, why } => stderr_line!("  {label}: {why}"),
            RunEvent::Again { label, why, left } => {
                stderr_line!(
                    "  {label}: {}; {}",
                    without_label(&label, &why),
                    describe_retry(left)
                );
            }
            RunEvent::Failed { label } => stderr_line!("  {label}: FAILED"),
            RunEvent::LeftAlone { label, why } => {
                stderr_line!("  {label}: skipped: {}", without_label(&label, &why));
            }
            RunEvent::Sent { label, bytes, of } => {
                let part = bytes.saturating_mul(4) / of.max(1);
                let mut printed = self.printed.lock().expect("no holder of the lock panics");
                let before = printed.iter_mut().find(|(known, _)| *known == label);
                let is_new = match before {
                    Some((_, before)) if *before >= part => false,
                    Some((_, before)) => {
                        *before = part;
                        true
                    }
                    None => {
                        printed.push((label.clone(), part));
                        part > 0
                    }
                };
                // Small files arrive before there is anything to report.
                if is_new && of > 1 << 20 {
                    info_line!("  {label}: {} of {}", humanize_bytes(bytes), humanize_bytes(of));
                }
            }
            _ => {}
        }
    }
}

/// Removes the label of a host from an error that is printed after it.
fn without_label<'w>(label: &str, why: &'w str) -> &'w str {
    why.strip_prefix(label).and_then(|rest| rest.strip_prefix(": ")).unwrap_or(why)
}

/// Says for how long a host is tried again.
fn describe_retry(left: Option<Duration>) -> String {
    match left {
        None => "retrying".to_owned(),
        // The next retry may be the last one.
        Some(left) => format!("retrying for up to {} s (--patience)", left.as_secs().max(1)),
    }
}

impl HostTable {
    fn new(spec: &ClusterSpec) -> Self {
        let style =
            |template| ProgressStyle::with_template(template).expect("the template is right");
        let all = MultiProgress::new();
        let title = all.add(ProgressBar::new(0).with_style(style("{msg}")));
        let hosts = spec.resolve_hosts().into_iter().map(|host| {
            let bar =
                all.add(ProgressBar::new(0).with_style(style("  {spinner} {prefix:<16} {msg}")));
            bar.set_prefix(host.label.clone());
            (host.label, bar)
        });
        let hosts = hosts.collect();
        Self { all, title, hosts }
    }

    fn clear(&self) {
        self.hosts.iter().for_each(|(_, bar)| bar.finish_and_clear());
        self.title.finish_and_clear();
    }

    fn show_event(&self, event: &RunEvent) {
        match event {
            RunEvent::Step { number, of, title } => {
                self.title.set_message(format!("[{number}/{of}] {title}"));
                self.hosts.iter().for_each(|(_, bar)| bar.set_message(""));
            }
            RunEvent::Begun { label } => self.update_host(label, |bar| {
                bar.enable_steady_tick(TICK);
                bar.set_message("…");
            }),
            RunEvent::Sent { label, bytes, of } => self.update_host(label, |bar| {
                bar.set_message(format!("{} of {}", humanize_bytes(*bytes), humanize_bytes(*of)));
            }),
            RunEvent::Remark { text } => stderr_line!("{text}"),
            RunEvent::CatchingUp { label, index, of } => self.update_host(label, |bar| {
                bar.set_message(format!("at Raft index {index} of {of}"));
            }),
            RunEvent::Done { label, already } => self.update_host(label, |bar| {
                bar.disable_steady_tick();
                bar.set_message(if *already { "already done" } else { "done" });
            }),
            RunEvent::Waiting { label, why } => {
                self.update_host(label, |bar| bar.set_message(why.clone()));
            }
            RunEvent::Again { label, why, left } => self.update_host(label, |bar| {
                bar.set_message(format!(
                    "{}; {}",
                    describe_retry(*left),
                    without_label(label, why)
                ));
            }),
            RunEvent::Failed { label } => self.update_host(label, |bar| {
                bar.disable_steady_tick();
                bar.set_message("FAILED");
            }),
            RunEvent::LeftAlone { label, why } => self.update_host(label, |bar| {
                bar.disable_steady_tick();
                bar.set_message(format!("skipped: {}", without_label(label, why)));
            }),
            _ => {}
        }
    }

    fn update_host(&self, label: &str, change: impl Fn(&ProgressBar)) {
        if let Some((_, bar)) = self.hosts.iter().find(|(known, _)| known == label) {
            change(bar);
        }
    }
}

impl Drop for HostTable {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_names_its_host_once() {
        assert_eq!(without_label("m3", "m3: no response for 60 s"), "no response for 60 s");
        assert_eq!(without_label("m3", "m31: no answer"), "m31: no answer");
    }
}
