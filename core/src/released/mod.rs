//! The types and functions that earlier releases made public, and that the core itself no longer uses.
//!
//! Users can match the enums of those releases exhaustively, so these enums cannot grow. Each item here is an
//! adapter: it *widens* its arguments to the core's open types, calls the core, and *narrows* the result.
//! Other modules only re-export these items at their released paths, which `tests/tests/imports.rs` checks.
//! A new command, query, record or event needs no change here.

/// Implements `widen` and `narrow` for a frozen enum, given the variants that it shares with an open one.
macro_rules! conversions {
    (
        $frozen:ident => $open:ident { $($name:ident $({ $($field:ident),* })? $(($value:ident))?,)* }
        $($other_arms:tt)*
    ) => {
        impl $frozen {
            pub(super) fn widen(self) -> $open {
                match self {
                    $(Self::$name $({ $($field),* })? $(($value))? => {
                        $open::$name $({ $($field),* })? $(($value))?
                    })*
                    $($other_arms)*
                }
            }

            /// Returns the argument as the error if this enum has no variant for it.
            #[allow(clippy::result_large_err, reason = "both types have the same size")]
            pub(super) fn narrow(open: $open) -> Result<Self, $open> {
                match open {
                    $($open::$name $({ $($field),* })? $(($value))? => {
                        Ok(Self::$name $({ $($field),* })? $(($value))?)
                    })*
                    other => Err(other),
                }
            }
        }
    };
}

mod agent;
pub(crate) mod codec;
pub(crate) mod command;
pub(crate) mod command_v2;
pub(crate) mod lead;
mod node;
pub(crate) mod proposal;
pub(crate) mod record_key;
pub(crate) mod state;
