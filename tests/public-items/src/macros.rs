//! Expands `macro_rules!`, by which the libraries declare many of their enums and ids.

use anyhow::{Context as _, Result, bail};
use proc_macro2::{Delimiter, Group, Ident, TokenStream, TokenTree};
use quote::{ToTokens, quote};
use std::collections::BTreeMap;
use syn::{
    ext::IdentExt as _,
    parse::{Parse, ParseStream, Parser as _, discouraged::Speculative as _},
};

pub(crate) struct Macro {
    /// What each rule takes, and what it gives.
    rules: Vec<(Vec<Piece>, Vec<Piece>)>,
}

enum Piece {
    Token(TokenTree),
    Group(Delimiter, Vec<Self>),
    /// `$name:kind`. The kind is empty in what a rule gives.
    Variable {
        name: String,
        kind: String,
    },
    /// `$(pieces) separator times`
    Repetition {
        pieces: Vec<Self>,
        separator: Vec<Self>,
        times: char,
    },
}

#[derive(Clone)]
enum Value {
    One(TokenStream),
    Repeated(Vec<Self>),
}

type Values = BTreeMap<String, Value>;

impl Macro {
    pub(crate) fn parse(definition: TokenStream) -> Result<Self> {
        let mut sides = definition.into_iter().filter_map(|token| match token {
            TokenTree::Group(group) => Some(group.stream()),
            _ => None,
        });

        let mut rules = Vec::new();
        while let Some(takes) = sides.next() {
            let gives = sides.next().context("a rule gives nothing")?;
            rules.push((pieces(takes, true)?, pieces(gives, false)?));
        }
        Ok(Self { rules })
    }

    pub(crate) fn expand(&self, arguments: &TokenStream) -> Result<TokenStream> {
        for (takes, gives) in &self.rules {
            let mut values = Values::new();
            if take_all(takes, arguments.clone(), &mut values).is_ok() {
                return give(gives, &values);
            }
        }
        bail!("no rule fits its arguments, as far as tests/public-items/src/macros.rs understands them")
    }
}

fn pieces(tokens: TokenStream, has_kinds: bool) -> Result<Vec<Piece>> {
    let mut found = Vec::new();
    let mut tokens = tokens.into_iter();

    while let Some(token) = tokens.next() {
        found.push(match token {
            TokenTree::Punct(sign) if sign.as_char() == '$' => behind_dollar(&mut tokens, has_kinds)?,
            TokenTree::Group(group) => Piece::Group(group.delimiter(), pieces(group.stream(), has_kinds)?),
            other => Piece::Token(other),
        });
    }
    Ok(found)
}

fn behind_dollar(tokens: &mut impl Iterator<Item = TokenTree>, has_kinds: bool) -> Result<Piece> {
    let group = match tokens.next().context("nothing follows a `$`")? {
        TokenTree::Group(group) => group,
        TokenTree::Ident(name) if name == "crate" => return Ok(Piece::Token(name.into())),
        name if has_kinds => {
            let kind = tokens.nth(1).context("a variable has no kind")?;
            return Ok(Piece::Variable { name: name.to_string(), kind: kind.to_string() });
        }
        name => return Ok(Piece::Variable { name: name.to_string(), kind: String::new() }),
    };

    let mut separator = Vec::new();
    loop {
        match tokens.next().context("a repetition has no end")? {
            TokenTree::Punct(sign) if matches!(sign.as_char(), '*' | '+' | '?') => {
                let pieces = pieces(group.stream(), has_kinds)?;
                return Ok(Piece::Repetition { pieces, separator, times: sign.as_char() });
            }
            other => separator.push(Piece::Token(other)),
        }
    }
}

fn variables(pieces: &[Piece]) -> Vec<&String> {
    let mut names = Vec::new();
    for piece in pieces {
        match piece {
            Piece::Token(_) => {}
            Piece::Variable { name, .. } => names.push(name),
            Piece::Group(_, pieces) | Piece::Repetition { pieces, .. } => names.extend(variables(pieces)),
        }
    }
    names
}

fn take_all(pieces: &[Piece], tokens: TokenStream, values: &mut Values) -> syn::Result<()> {
    (|input: ParseStream| take(pieces, input, values)).parse2(tokens)
}

fn take(pieces: &[Piece], input: ParseStream, values: &mut Values) -> syn::Result<()> {
    for piece in pieces {
        match piece {
            Piece::Token(wanted) => {
                if input.parse::<TokenTree>()?.to_string() != wanted.to_string() {
                    return Err(input.error("another token"));
                }
            }
            Piece::Group(delimiter, inner) => match input.parse()? {
                TokenTree::Group(group) if group.delimiter() == *delimiter => {
                    take_all(inner, group.stream(), values)?;
                }
                _ => return Err(input.error("another group")),
            },
            Piece::Variable { name, kind } => {
                values.insert(name.clone(), Value::One(fragment(kind, input)?));
            }
            Piece::Repetition { pieces, separator, times } => {
                let rounds = take_rounds(pieces, separator, input);
                if matches!((times, rounds.len()), ('+', 0) | ('?', 2..)) {
                    return Err(input.error("another number of rounds"));
                }

                for name in variables(pieces) {
                    let each = rounds.iter().map(|round| round[name].clone());
                    values.insert(name.clone(), Value::Repeated(each.collect()));
                }
            }
        }
    }
    Ok(())
}

/// Takes a repetition as often as it fits.
fn take_rounds(pieces: &[Piece], separator: &[Piece], input: ParseStream) -> Vec<Values> {
    let mut rounds = Vec::new();

    while !input.is_empty() {
        let ahead = input.fork();
        let mut round = Values::new();
        let before = if rounds.is_empty() { &[] } else { separator };
        if take(before, &ahead, &mut round).and_then(|()| take(pieces, &ahead, &mut round)).is_err() {
            break;
        }

        input.advance_to(&ahead);
        rounds.push(round);
    }
    rounds
}

fn fragment(kind: &str, input: ParseStream) -> syn::Result<TokenStream> {
    fn tokens<T: Parse + ToTokens>(input: ParseStream) -> syn::Result<TokenStream> {
        Ok(input.parse::<T>()?.into_token_stream())
    }

    match kind {
        "block" => tokens::<syn::Block>(input),
        "expr" => tokens::<syn::Expr>(input),
        "ident" => Ok(Ident::parse_any(input)?.into_token_stream()),
        "item" => tokens::<syn::Item>(input),
        "lifetime" => tokens::<syn::Lifetime>(input),
        "literal" => tokens::<syn::Lit>(input),
        "meta" => tokens::<syn::Meta>(input),
        "path" => tokens::<syn::Path>(input),
        "tt" => tokens::<TokenTree>(input),
        "ty" => tokens::<syn::Type>(input),
        "vis" => tokens::<syn::Visibility>(input),
        _ => Err(input.error("an unknown kind")),
    }
}

fn give(pieces: &[Piece], values: &Values) -> Result<TokenStream> {
    let mut given = TokenStream::new();

    for piece in pieces {
        match piece {
            Piece::Token(token) => token.to_tokens(&mut given),
            Piece::Group(delimiter, inner) => {
                Group::new(*delimiter, give(inner, values)?).to_tokens(&mut given);
            }
            Piece::Variable { name, .. } => match values.get(name) {
                Some(Value::One(tokens)) => given.extend(tokens.clone()),
                _ => bail!("${name} has no single value"),
            },
            Piece::Repetition { pieces, separator, .. } => {
                for (number, round) in rounds_of(pieces, values).iter().enumerate() {
                    let before = if number == 0 { quote!() } else { give(separator, values)? };
                    given.extend([before, give(pieces, round)?]);
                }
            }
        }
    }
    Ok(given)
}

/// The values of a repetition's variables in each of its rounds.
fn rounds_of(pieces: &[Piece], values: &Values) -> Vec<Values> {
    let used = Vec::from_iter(variables(pieces).into_iter().filter_map(|name| values.get_key_value(name)));
    let lengths = used.iter().filter_map(|(_, value)| match value {
        Value::One(_) => None,
        Value::Repeated(each) => Some(each.len()),
    });

    let mut rounds = vec![Values::new(); lengths.min().unwrap_or(0)];
    for (number, round) in rounds.iter_mut().enumerate() {
        for &(name, value) in &used {
            let own = if let Value::Repeated(each) = value { &each[number] } else { value };
            round.insert(name.clone(), own.clone());
        }
    }
    rounds
}
