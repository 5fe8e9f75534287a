//! Captures panic messages, so that a panic can be reported as an invariant violation.

use std::{any::Any, cell::RefCell};

thread_local! {
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Stores the text and place of panics instead of printing them, because a panic is reported as a violation.
pub fn keep_panics() {
    std::panic::set_hook(Box::new(|panic| {
        let text = panic.to_string();
        PANIC.with(|kept| {
            kept.borrow_mut().get_or_insert(text);
        });
    }));
}

/// The first panic of this thread since the last call.
pub(crate) fn take_panic() -> Option<String> {
    PANIC.with(|kept| kept.borrow_mut().take())
}

/// The stored text of a panic, or its message.
#[allow(clippy::needless_pass_by_value, reason = "it is what catch_unwind gives out")]
pub(crate) fn panic_text(panic: Box<dyn Any + Send>) -> String {
    let text = panic.downcast_ref::<String>().cloned();
    let text = text.or_else(|| panic.downcast_ref::<&str>().map(|&text| text.to_owned()));
    take_panic().or(text).unwrap_or_else(|| "a panic without a text".to_owned())
}
