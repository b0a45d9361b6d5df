//! Shows the progress of long work on standard error, if that is a terminal.
//!
//! Not its job: results, which are the same with and without it.

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use std::io::{self, IsTerminal};
use std::pin::pin;
use std::time::Duration;
use tokio::time::{Instant, interval};

/// Redraws per second.
const DRAWN_PER_SECOND: u8 = 5;

/// What is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unit {
    /// Bytes, shown with a unit such as MiB, and with a rate.
    Bytes,
    /// Other items, with their name in the plural.
    Things(&'static str),
}

/// A progress bar, or a counter if the total is unknown. Dropping it clears it from the
/// screen.
pub struct Progress(ProgressBar);

impl Progress {
    /// Shown only if standard error is a terminal and `beside` is true. The caller sets
    /// `beside` to false if it writes other output to the same terminal.
    pub fn new(unit: Unit, total: Option<u64>, beside: bool) -> Self {
        if !beside || !io::stderr().is_terminal() {
            return Self(ProgressBar::hidden());
        }
        let target = ProgressDrawTarget::stderr_with_hz(DRAWN_PER_SECOND);
        Self(ProgressBar::with_draw_target(total, target).with_style(style(unit, total.is_some())))
    }

    /// Progress of work in `total` steps, of which none is done yet.
    pub fn of_steps(total: u32) -> Self {
        let steps = Self::new(Unit::Things("steps"), Some(total.into()), true);
        steps.set(0);
        steps
    }

    /// Awaits `work`, and shows the elapsed time as a part of the expected `length`.
    pub async fn of_time<T>(length: Duration, work: impl Future<Output = T>) -> T {
        let (seconds, begun) = (Unit::Things("seconds"), Instant::now());
        let progress = Self::new(seconds, Some(length.as_secs()), true);
        progress.beside(|| begun.elapsed().as_secs(), work).await
    }

    /// Awaits `work`, and meanwhile shows the value of `done`.
    pub async fn beside<T>(&self, done: impl Fn() -> u64, work: impl Future<Output = T>) -> T {
        let mut work = pin!(work);
        let mut looks = interval(Duration::from_secs(1) / u32::from(DRAWN_PER_SECOND));
        loop {
            tokio::select! {
                biased;
                result = &mut work => return result,
                _ = looks.tick() => self.set(done()),
            }
        }
    }

    /// Whether the progress is visible.
    pub fn is_shown(&self) -> bool {
        !self.0.is_hidden()
    }

    /// Adds to what is done.
    pub fn add(&self, done: u64) {
        self.0.inc(done);
    }

    /// Sets the total of what is done.
    pub fn set(&self, done: u64) {
        self.0.set_position(done);
    }
}

impl Drop for Progress {
    fn drop(&mut self) {
        self.0.finish_and_clear();
    }
}

fn style(unit: Unit, total_is_known: bool) -> ProgressStyle {
    let template = match (unit, total_is_known) {
        (Unit::Bytes, true) => {
            "{bar:30} {bytes} of {total_bytes}, {bytes_per_sec}, {eta} left".to_owned()
        }
        (Unit::Bytes, false) => "{spinner} {bytes}, {bytes_per_sec}".to_owned(),
        (Unit::Things(name), true) => {
            format!("{{bar:30}} {{human_pos}} of {{human_len}} {name}, {{eta}} left")
        }
        (Unit::Things(name), false) => format!("{{spinner}} {{human_pos}} {name}, {{per_sec}}"),
    };
    ProgressStyle::with_template(&template).expect("a template of this file")
}

/// Whether standard output is something else than a terminal.
pub fn output_is_elsewhere() -> bool {
    !io::stdout().is_terminal()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_style_is_a_template() {
        for unit in [Unit::Bytes, Unit::Things("records")] {
            for known in [true, false] {
                style(unit, known);
            }
        }
    }

    /// Tests usually have no terminal. Then nothing is drawn, and counting still works.
    #[test]
    fn without_a_terminal_nothing_is_shown() {
        let progress = Progress::new(Unit::Bytes, Some(10), true);
        assert!(!progress.is_shown() || io::stderr().is_terminal());
        progress.add(3);
        progress.set(10);
    }

    #[tokio::test(start_paused = true)]
    async fn it_is_shown_how_far_work_is_while_it_goes_on() {
        let progress = Progress::new(Unit::Things("records"), Some(10), true);
        let begun = Instant::now();
        let work = tokio::time::sleep(Duration::from_millis(3_100));
        progress.beside(|| begun.elapsed().as_secs(), work).await;
        assert_eq!(progress.0.position(), 3);
        assert_eq!(Progress::of_time(Duration::from_secs(2), async { "done" }).await, "done");
    }
}
