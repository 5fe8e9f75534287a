//! Captures panic messages, so that a panic can be reported as an invariant violation.

use std::{
    any::Any,
    cell::{Cell, RefCell},
    sync::Once,
};

thread_local! {
    static PANIC: RefCell<Option<String>> = const { RefCell::new(None) };
    static IS_SILENT: Cell<bool> = const { Cell::new(false) };
}

/// Stores the text and place of panics instead of printing them, because a panic is reported as a violation.
pub fn keep_panics() {
    std::panic::set_hook(Box::new(keep));
}

fn keep(panic: &std::panic::PanicHookInfo<'_>) {
    let text = panic.to_string();
    PANIC.with(|kept| {
        kept.borrow_mut().get_or_insert(text);
    });
}

/// Like [`keep_panics`], but only for the panics that `work` catches itself. Other tests of the process still print theirs.
pub(crate) fn silently<T>(work: impl FnOnce() -> T) -> T {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let earlier = std::panic::take_hook();
        std::panic::set_hook(Box::new(
            move |panic| if IS_SILENT.get() { keep(panic) } else { earlier(panic) },
        ));
    });

    let was_silent = IS_SILENT.replace(true);
    let result = work();
    IS_SILENT.set(was_silent);
    result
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
