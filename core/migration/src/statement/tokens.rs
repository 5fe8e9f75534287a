//! Cuts a statement into words, quoted names and signs, as MySQL's lexer does.

use core::ops::Range;

/// What changes how a server reads a statement.
#[derive(Clone, Copy, Debug, Default)]
pub struct Dialect {
    /// `ANSI_QUOTES`: double quotes enclose a name, and no text.
    pub has_ansi_quotes: bool,
    /// `NO_BACKSLASH_ESCAPES`.
    pub has_plain_backslashes: bool,
    /// `lower_case_table_names` is 1: the server turns names of tables and schemas into lower case.
    pub folds_names: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A keyword, a number, or a name without quotes.
    Word(String),
    /// A name, without its quotes.
    Quoted(String),
    Text,
    Sign(char),
}

#[derive(Clone, Debug)]
pub(super) struct Token {
    pub(super) kind: Kind,
    /// Where the token is in the statement.
    pub(super) span: Range<usize>,
}

impl Token {
    pub(super) fn is(&self, keyword: &str) -> bool {
        matches!(&self.kind, Kind::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    pub(super) fn is_any(&self, keywords: &[&str]) -> bool {
        keywords.iter().any(|keyword| self.is(keyword))
    }

    /// The word or the quoted name, in lower case.
    pub(super) fn name(&self) -> Option<String> {
        let (Kind::Word(name) | Kind::Quoted(name)) = &self.kind else { return None };
        Some(name.to_lowercase())
    }
}

const fn is_of_word(letter: char) -> bool {
    letter.is_ascii_alphanumeric() || matches!(letter, '_' | '$') || !letter.is_ascii()
}

/// The length of the space or the comment with which `rest` begins. What `/*!` encloses is code, so only its mark is passed.
fn blank(rest: &str, is_in_code_comment: &mut bool) -> Option<usize> {
    let until = |end: &str| rest[1..].find(end).map_or(rest.len(), |at| 1 + at + end.len());
    let has_dashes =
        rest.strip_prefix("--").is_some_and(|it| it.chars().next().is_none_or(|next| next <= ' '));

    if let Some(code) = rest.strip_prefix("/*!").or_else(|| rest.strip_prefix("/*M!")) {
        *is_in_code_comment = true;
        Some(rest.len() - code.trim_start_matches(|letter: char| letter.is_ascii_digit()).len())
    } else if rest.starts_with("*/") && core::mem::take(is_in_code_comment) {
        Some(2)
    } else if let Some(comment) = rest.strip_prefix("/*") {
        Some(comment.find("*/").map_or(rest.len(), |at| at + 4))
    } else if has_dashes || rest.starts_with('#') {
        Some(until("\n"))
    } else {
        rest.starts_with(|letter: char| letter <= ' ').then_some(1)
    }
}

/// Reads what `rest` begins with in quotes. Returns it without them, and its length with them.
fn quoted(rest: &str, quote: char, has_escapes: bool) -> Option<(String, usize)> {
    let mut content = String::new();
    let mut letters = rest.char_indices().skip(1).peekable();

    while let Some((at, letter)) = letters.next() {
        if letter == '\\' && has_escapes {
            letters.next();
        } else if letter == quote && letters.next_if(|(_, next)| *next == quote).is_none() {
            return Some((content, at + 1));
        } else {
            content.push(letter);
        }
    }
    None
}

/// Cuts tokens at each comma outside parentheses, up to a parenthesis that closes an earlier one.
pub(super) fn items(tokens: &[Token]) -> Vec<&[Token]> {
    let mut items = Vec::new();
    let mut depth = 0;
    let mut start = 0;
    let mut end = tokens.len();

    for (place, token) in tokens.iter().enumerate() {
        match token.kind {
            Kind::Sign('(') => depth += 1,
            Kind::Sign(')') if depth > 0 => depth -= 1,
            Kind::Sign(')') => {
                end = place;
                break;
            }
            Kind::Sign(',') if depth == 0 => {
                items.push(&tokens[start..place]);
                start = place + 1;
            }
            _ => {}
        }
    }
    items.push(&tokens[start..end]);
    items
}

/// The items in the parentheses with which these tokens begin. `None`: they begin otherwise.
pub(super) fn list(tokens: &[Token]) -> Option<Vec<&[Token]>> {
    let (first, rest) = tokens.split_first()?;
    (first.kind == Kind::Sign('(')).then(|| items(rest))
}

/// `None`: a quote is not closed.
pub(super) fn tokens(text: &str, dialect: Dialect) -> Option<Vec<Token>> {
    let mut tokens = Vec::new();
    let mut is_in_code_comment = false;
    let mut at = 0;

    while let Some(letter) = text[at..].chars().next() {
        let rest = &text[at..];
        if let Some(length) = blank(rest, &mut is_in_code_comment) {
            at += length;
            continue;
        }

        let (kind, length) = if letter == '`' || (letter == '"' && dialect.has_ansi_quotes) {
            quoted(rest, letter, false).map(|(name, length)| (Kind::Quoted(name), length))?
        } else if letter == '\'' || letter == '"' {
            (Kind::Text, quoted(rest, letter, !dialect.has_plain_backslashes)?.1)
        } else if is_of_word(letter) {
            let length = rest.find(|letter| !is_of_word(letter)).unwrap_or(rest.len());
            (Kind::Word(rest[..length].to_owned()), length)
        } else {
            (Kind::Sign(letter), 1)
        };
        tokens.push(Token { kind, span: at..at + length });
        at += length;
    }
    Some(tokens)
}
