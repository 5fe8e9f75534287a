//! The ways to build the libraries, and what `cfg` leaves of the sources in each.

use crate::workspace::Library;
use anyhow::{Context as _, Result, bail};
use quote::ToTokens as _;
use syn::{Attribute, Meta, MetaList, Token, punctuated::Punctuated};

pub(crate) struct Build {
    pub(crate) name: &'static str,
    /// The features that are on, in each library that has them. `None` stands for all.
    features: Option<&'static [&'static str]>,
    is_simulated: bool,
    /// The libraries that need more of others than this build has.
    pub(crate) without: &'static [&'static str],
}

pub(crate) const BUILDS: [Build; 4] = [
    // What a program has that links no server.
    Build {
        name: "caller",
        features: Some(&["grpc-client"]),
        is_simulated: false,
        without: &["quorate_net", "quorate_sim", "quorate_worker"],
    },
    Build {
        name: "server",
        features: Some(&["grpc-client", "grpc", "serde", "tls"]),
        is_simulated: false,
        without: &[],
    },
    Build { name: "features", features: None, is_simulated: false, without: &[] },
    Build { name: "madsim", features: None, is_simulated: true, without: &["quorate_worker"] },
];

/// No released program can have this feature. It gives the simulated build the items of TLS that the other builds are checked for.
const SIMULATED_TLS: &str = "simulated-tls";

/// Judges the conditions in the sources of one library.
#[derive(Clone, Copy)]
pub(crate) struct Conditions<'a> {
    pub(crate) build: &'a Build,
    pub(crate) library: &'a Library,
}

impl Conditions<'_> {
    /// The attributes that hold in this build, or `None` if what they stand at is not built.
    pub(crate) fn apply(self, attributes: &[Attribute]) -> Result<Option<Vec<Meta>>> {
        let mut open = Vec::from_iter(attributes.iter().rev().map(|attribute| attribute.meta.clone()));
        let mut holding = Vec::new();

        while let Some(meta) = open.pop() {
            match &meta {
                Meta::List(list) if list.path.is_ident("cfg") => {
                    if !self.holds(&list.parse_args()?)? {
                        return Ok(None);
                    }
                }
                Meta::List(list) if list.path.is_ident("cfg_attr") => {
                    let mut parts = arguments(list)?.into_iter();
                    if self.holds(&parts.next().context("a cfg_attr is empty")?)? {
                        open.extend(parts.rev());
                    }
                }
                _ => holding.push(meta),
            }
        }
        Ok(Some(holding))
    }

    fn holds(self, condition: &Meta) -> Result<bool> {
        let name = condition.path().to_token_stream().to_string();

        Ok(match (name.as_str(), condition) {
            ("all", Meta::List(list)) => !self.each(list)?.contains(&false),
            ("any", Meta::List(list)) => self.each(list)?.contains(&true),
            ("not", Meta::List(list)) => !self.holds(&list.parse_args()?)?,
            ("feature", _) => self.has_feature(&text_of(condition)?),
            ("target_os", _) => text_of(condition)? == "linux",
            ("madsim" | "tokio_unstable", _) => self.build.is_simulated,
            ("unix" | "debug_assertions", _) => true,
            ("test" | "doc" | "doctest" | "fuzzing", _) => false,
            _ => {
                bail!("the condition `{name}` is not understood: add it to tests/public-items/src/builds.rs")
            }
        })
    }

    fn each(self, list: &MetaList) -> Result<Vec<bool>> {
        arguments(list)?.iter().map(|condition| self.holds(condition)).collect()
    }

    fn has_feature(self, feature: &str) -> bool {
        let is_declared = self.library.features.iter().any(|declared| declared == feature);
        is_declared && feature != SIMULATED_TLS && self.build.features.is_none_or(|on| on.contains(&feature))
    }
}

/// The parts of `name(a, b)`.
pub(crate) fn arguments(list: &MetaList) -> Result<Vec<Meta>> {
    Ok(list.parse_args_with(Punctuated::<Meta, Token![,]>::parse_terminated)?.into_iter().collect())
}

/// The text of `name = "text"`.
pub(crate) fn text_of(meta: &Meta) -> Result<String> {
    Ok(syn::parse2::<syn::LitStr>(meta.require_name_value()?.value.to_token_stream())?.value())
}

pub(crate) fn find<'a>(attributes: &'a [Meta], name: &str) -> Option<&'a Meta> {
    attributes.iter().find(|meta| meta.path().segments.last().is_some_and(|last| last.ident == name))
}
