//! Parses each source file once for all builds.

use anyhow::{Context as _, Result, anyhow};
use proc_macro2::{Delimiter, Group, TokenStream, TokenTree};
use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    rc::Rc,
};

type Reader = Box<dyn Fn(&Path) -> Option<String>>;

pub(crate) struct Files {
    reader: Reader,
    parsed: RefCell<BTreeMap<PathBuf, Rc<syn::File>>>,
}

impl Files {
    pub(crate) fn new(reader: impl Fn(&Path) -> Option<String> + 'static) -> Self {
        Self { reader: Box::new(reader), parsed: RefCell::default() }
    }

    pub(crate) fn on_disk() -> Self {
        Self::new(|path| fs::read_to_string(path).ok())
    }

    /// The first of these files that can be read.
    pub(crate) fn first_of<'a>(&self, paths: &'a [PathBuf]) -> Result<(&'a Path, Rc<syn::File>)> {
        for path in paths {
            if let Some(file) = self.parsed.borrow().get(path) {
                return Ok((path, Rc::clone(file)));
            }

            if let Some(text) = (self.reader)(path) {
                let file = Rc::new(parse(&text).with_context(|| path.display().to_string())?);
                self.parsed.borrow_mut().insert(path.clone(), Rc::clone(&file));
                return Ok((path, file));
            }
        }
        Err(anyhow!("none of {paths:?} can be read"))
    }
}

fn parse(text: &str) -> Result<syn::File> {
    // Doc comments would become attributes, which take long to parse and promise nothing.
    let code = Vec::from_iter(text.lines().filter(|line| !line.trim_start().starts_with("///"))).join("\n");
    let tokens = code.parse().map_err(|error| anyhow!("{error}"))?;
    Ok(syn::parse2(without_bodies(tokens))?)
}

/// Empties the bodies of functions. They are most of the code, and no program can name what is in them.
fn without_bodies(tokens: TokenStream) -> TokenStream {
    let mut kept = Vec::new();
    let mut is_in_signature = false;
    let mut tokens = tokens.into_iter().peekable();

    while let Some(mut token) = tokens.next() {
        match (&token, tokens.peek()) {
            // The type `fn(u8)` has no name.
            (TokenTree::Ident(word), Some(TokenTree::Ident(_))) if word == "fn" => is_in_signature = true,
            (TokenTree::Punct(sign), _) if sign.as_char() == ';' => is_in_signature = false,
            // These braces are a generic argument, as in `Buffer<{ SIZE }>`.
            (TokenTree::Group(_), Some(TokenTree::Punct(next))) if matches!(next.as_char(), '>' | ',') => {}
            (TokenTree::Group(group), _) if group.delimiter() == Delimiter::Brace => {
                let inner = if is_in_signature { TokenStream::new() } else { without_bodies(group.stream()) };
                token = Group::new(Delimiter::Brace, inner).into();
                is_in_signature = false;
            }
            _ => {}
        }
        kept.push(token);
    }
    kept.into_iter().collect()
}
