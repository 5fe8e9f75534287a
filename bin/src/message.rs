//! Makes the messages of `quorate.v2`, which can grow and so have no literals outside their crate.

/// A message with these fields, written like a literal. All other fields have their defaults.
macro_rules! message {
    ($kind:ty { $($field:ident: $value:expr),* $(,)? }) => {{
        let mut message = <$kind>::default();
        $(message.$field = $value;)*
        message
    }};
}

pub(crate) use message;
