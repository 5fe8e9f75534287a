//! The output of the demo: lines with their times, and on a terminal a panel below them.

use crate::output::Format;
use std::{
    io::{IsTerminal as _, Write as _},
    sync::{Mutex, PoisonError},
    time::Instant,
};

/// The width if the terminal does not report its own.
const WIDTH: usize = 100;

/// Prints to stdout, or to stderr if stdout is for JSON.
#[derive(Debug)]
pub(in crate::cli::demo) struct Screen {
    started: Instant,
    uses_stderr: bool,
    /// Whether the output is a terminal, on which the panel is drawn.
    is_live: bool,
    /// The panel as it is on the terminal.
    panel: Mutex<Vec<String>>,
}

impl Screen {
    /// `format`: the format in which the summary will be printed.
    pub(in crate::cli::demo) fn new(format: Format) -> Self {
        let uses_stderr = format == Format::Json;
        let is_live =
            if uses_stderr { std::io::stderr().is_terminal() } else { std::io::stdout().is_terminal() };
        Self { started: Instant::now(), uses_stderr, is_live, panel: Mutex::new(Vec::new()) }
    }

    /// Seconds since the start.
    pub(in crate::cli::demo) fn seconds(&self) -> f64 {
        self.started.elapsed().as_secs_f64()
    }

    /// Prints a line above the panel.
    pub(in crate::cli::demo) fn say(&self, text: &str) {
        let panel = self.panel.lock().unwrap_or_else(PoisonError::into_inner);
        let clear = self.clear(&panel);
        let line = format!("{:7.3}s  {text}\n", self.seconds());
        self.write(&format!("{clear}{line}{}", joined(&panel)));
    }

    /// Redraws the panel.
    pub(in crate::cli::demo) fn draw(&self, lines: Vec<String>) {
        if !self.is_live {
            return;
        }

        let mut panel = self.panel.lock().unwrap_or_else(PoisonError::into_inner);
        let width = self.width();
        let lines: Vec<String> = lines.into_iter().map(|line| line.chars().take(width).collect()).collect();
        if lines != *panel {
            let clear = self.clear(&panel);
            *panel = lines;
            self.write(&format!("{clear}{}", joined(&panel)));
        }
    }

    /// Removes the panel.
    pub(in crate::cli::demo) fn close(&self) {
        let mut panel = self.panel.lock().unwrap_or_else(PoisonError::into_inner);
        let clear = self.clear(&panel);
        panel.clear();
        self.write(&clear);
    }

    /// Moves the cursor to the panel's first line and clears from there on.
    fn clear(&self, panel: &[String]) -> String {
        if self.is_live && !panel.is_empty() {
            format!("\x1b[{}A\r\x1b[J", panel.len())
        } else {
            String::new()
        }
    }

    fn width(&self) -> usize {
        let size = if self.uses_stderr {
            rustix::termios::tcgetwinsize(std::io::stderr())
        } else {
            rustix::termios::tcgetwinsize(std::io::stdout())
        };

        // Some terminals report 0.
        let columns = size.map_or(0, |size| usize::from(size.ws_col));
        if columns == 0 { WIDTH } else { columns.saturating_sub(1) }
    }

    fn write(&self, text: &str) {
        // The demo continues even if nobody reads it: its checks decide the result.
        let _gone = if self.uses_stderr {
            std::io::stderr().lock().write_all(text.as_bytes())
        } else {
            let mut out = std::io::stdout().lock();
            out.write_all(text.as_bytes()).and_then(|()| out.flush())
        };
    }
}

fn joined(panel: &[String]) -> String {
    panel.iter().map(|line| format!("{line}\n")).collect()
}
