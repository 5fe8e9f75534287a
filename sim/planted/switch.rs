//! Planted bugs: which of them is planted in the runs of this thread. Made by `cargo planted`, as are the places that ask.

use core::{
    cell::{Cell, RefCell},
    sync::atomic::{AtomicBool, Ordering},
};

/// A bug that can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Bug(u16);

struct Entry {
    key: &'static str,
    text: &'static str,
    reference: &'static str,
    files: &'static [&'static str],
}

impl Bug {
    /// All of them.
    pub const ALL: &'static [Self] = ALL;

    /// The name it is selected by.
    #[must_use]
    pub fn key(self) -> &'static str {
        TABLE[usize::from(self.0)].key
    }

    /// The bug of this name.
    #[must_use]
    pub fn named(key: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|bug| bug.key() == key)
    }

    /// What is broken.
    #[must_use]
    pub fn text(self) -> &'static str {
        TABLE[usize::from(self.0)].text
    }

    /// The rule that it breaks, or the known defect of others that it repeats.
    #[must_use]
    pub fn reference(self) -> &'static str {
        TABLE[usize::from(self.0)].reference
    }

    /// The files that it changes.
    #[must_use]
    pub fn files(self) -> &'static [&'static str] {
        TABLE[usize::from(self.0)].files
    }

    /// Whether any thread has called [`reached`] for it.
    #[must_use]
    pub fn was_reached(self) -> bool {
        REACHED[usize::from(self.0)].load(Ordering::Relaxed)
    }
}

static REACHED: [AtomicBool; ALL.len()] = [const { AtomicBool::new(false) }; ALL.len()];

/// Records that the code of a mutant has run, whether or not the mutant would change its result. Always returns `true`.
#[must_use]
#[inline]
pub fn reached(number: u16) -> bool {
    let flag = &REACHED[usize::from(number)];
    if !flag.load(Ordering::Relaxed) {
        flag.store(true, Ordering::Relaxed);
    }
    true
}

/// Nobody has said yet which bug is planted in this thread.
const UNKNOWN: u16 = u16::MAX;
/// No bug is planted, and the questions for each are counted.
const COUNTING: u16 = u16::MAX - 1;
const NONE: u16 = u16::MAX - 2;

// A run of the simulator stays on one thread, so that its bug is its own.
thread_local! {
    static PLANTED: Cell<u16> = const { Cell::new(UNKNOWN) };
    static ASKED: RefCell<Vec<u32>> = const { RefCell::new(Vec::new()) };
}

/// Whether the bug of this number is planted in the runs of this thread.
#[must_use]
#[inline]
pub fn planted(number: u16) -> bool {
    let planted = PLANTED.get();
    planted == number || (planted >= COUNTING && unsettled(number))
}

#[cold]
fn unsettled(number: u16) -> bool {
    if PLANTED.get() == UNKNOWN {
        return first(number);
    }

    ASKED.with_borrow_mut(|asked| asked[usize::from(number)] = asked[usize::from(number)].saturating_add(1));
    false
}

/// Runs something without a bug, and returns how often it has asked for each one, in the order of [`Bug::ALL`].
pub fn count_questions<T>(run: impl FnOnce() -> T) -> (T, Vec<u32>) {
    ASKED.set(vec![0; ALL.len()]);
    PLANTED.set(COUNTING);
    let result = run();

    PLANTED.set(NONE);
    (result, ASKED.take())
}

/// The whole process has the bug that `QUORATE_BUG` names, unless somebody plants another one: for tests.
fn first(number: u16) -> bool {
    let named = std::env::var("QUORATE_BUG").ok();
    let bug = named.map(|key| Bug::named(&key).unwrap_or_else(|| panic!("QUORATE_BUG is {key}: there is no such bug")));
    PLANTED.set(bug.map_or(NONE, |bug| bug.0));
    bug == Some(Bug(number))
}

/// Plants a bug in the runs of this thread; `None` takes it out.
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug.map_or(NONE, |bug| bug.0));
}

/// The bug that is planted in the runs of this thread.
#[must_use]
pub fn current() -> Option<Bug> {
    Bug::ALL.get(usize::from(PLANTED.get())).copied()
}

/// Prepares work for another thread, where it has the bug of this one. The work also returns its questions, for [`add_questions`].
pub fn for_thread<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> (T, Vec<u32>) {
    let is_counting = PLANTED.get() == COUNTING;
    let bug = current();

    move || {
        if is_counting {
            return count_questions(work);
        }
        plant(bug);
        (work(), Vec::new())
    }
}

/// Counts the questions of another thread as those of this one.
pub fn add_questions(more: &[u32]) {
    ASKED.with_borrow_mut(|asked| {
        for (count, more) in asked.iter_mut().zip(more) {
            *count = count.saturating_add(*more);
        }
    });
}
