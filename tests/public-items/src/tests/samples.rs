//! Each kind of break is noticed in a small library, and each harmless change passes.

use crate::{files::Files, list::List, read, rules, workspace::Library};
use anyhow::Result;

/// The list of a library `a`, whose `lib.rs` is this text. What follows `//file NAME` in it is another file.
fn list_of(source: &str, released: &List) -> Result<List> {
    let all = format!("lib.rs {source}");
    let files = Files::new(move |path| {
        let mut files = all.split("//file ").filter_map(|file| file.split_once(' '));
        files.find(|(name, _)| path.as_os_str() == *name).map(|(_, text)| text.to_owned())
    });

    let library = Library { name: "a".to_owned(), file: "lib.rs".into(), features: vec!["extra".to_owned()] };
    read(&[library], &files, released)
}

fn breaks(before: &str, after: &str) -> Vec<String> {
    // The release is read from its text, as the real one is.
    let released = List::parse(&list_of(before, &List::default()).unwrap().to_string());
    rules::breaks(&released, &list_of(after, &released).unwrap())
}

#[track_caller]
fn refused(before: &str, after: &str, why: &str) {
    assert_eq!(breaks(before, before), [""; 0]);

    let found = breaks(before, after);
    assert!(found.iter().any(|sentence| sentence.contains(why)), "{why:?} is not in {found:#?}");
}

/// The same for one edit of the source.
#[track_caller]
fn edit_refused(source: &str, old: &str, new: &str, why: &str) {
    refused(source, &source.replace(old, new), why);
}

#[track_caller]
fn allowed(before: &str, after: &str) {
    assert_eq!(breaks(before, after), [""; 0]);
}

#[test]
fn a_type_that_programs_take_apart_gets_no_drop() {
    let open = "pub struct S { pub text: String }";
    let closed = "pub struct S { text: String }";
    let with_drop = |source| format!("{source} impl Drop for S {{ fn drop(&mut self) {{}} }}");

    refused(open, &with_drop(open), "keeps programs from moving fields out");
    allowed(&with_drop(open), open);
    allowed(closed, &with_drop(closed));
}

#[test]
fn an_item_that_is_gone_is_refused() {
    refused("pub fn f() {}", "", "`fn a::f` is gone");
    edit_refused("pub fn f() {}", "pub", "pub(crate)", "`fn a::f` is gone");
    edit_refused(
        "pub mod m; //file m/mod.rs pub const C: u8 = 1;",
        "pub mod",
        "mod",
        "`const a::m::C` is gone",
    );
    edit_refused("pub struct S; pub use S as Old;", "pub use S as Old;", "", "has lost `path a::Old`");
    edit_refused("mod m { pub struct S; } pub use m::*;", "pub use", "use", "`struct a::S` is gone");
    refused("pub use bytes::Bytes;", "", "`use a::Bytes` is gone");
}

#[test]
fn a_member_that_is_gone_is_refused() {
    edit_refused("pub struct S; impl S { pub fn f() {} }", "pub fn", "fn", "has lost `fn f`");
    edit_refused("pub struct S { pub x: u8, y: u8 }", "pub x", "x", "has lost `field x`");
    edit_refused("pub enum E { A, B }", "A,", "", "has lost `variant A`");
    edit_refused("#[derive(Clone, Copy)] pub struct S;", ", Copy", "", "has lost `impl Copy`");
    refused("pub struct S; impl From<S> for u8 {}", "pub struct S;", "has lost `impl From<a::S> for u8`");
    edit_refused("pub enum E { A(#[from] u8) }", "#[from]", "", "has lost `impl From<u8>`");
}

#[test]
fn a_oneof_may_gain_tags_and_must_keep_those_that_it_has() {
    let source = r#"pub struct S { #[prost(oneof = "Body", tags = "2, 3")] pub body: u8 }"#;

    allowed(source, &source.replace("2, 3", "2, 3, 4"));
    allowed(source, &source.replace("Body", "alias::Body"));
    edit_refused(source, "u8", "u16", "has changed `field body`");
    for tags in ["2", "2, 34", "2, 4, 5"] {
        edit_refused(source, "2, 3", tags, "has changed `field body`");
    }
}

#[test]
fn a_changed_signature_is_refused() {
    edit_refused("pub fn f(x: u32) {}", "u32", "u64", "has changed from `fn(u32)` to `fn(u64)`");
    edit_refused("pub fn f() -> Option<u8> {}", "Option", "Vec", "`fn a::f` has changed");
    edit_refused("pub fn f<T: Clone>(x: T) {}", "Clone", "Clone + Send", "`fn a::f` has changed");
    edit_refused("pub const fn f() {}", "const", "", "`fn a::f` has changed");
    edit_refused("pub async fn f() {}", "async", "", "`fn a::f` has changed");
    edit_refused("pub struct S; impl S { pub fn f(&self) {} }", "&", "&mut ", "has changed `fn f`");
    edit_refused(
        "pub struct S<T>(T); impl<T> S<T> { pub fn f() {} }",
        "impl<T>",
        "impl<T: Ord>",
        "has changed `fn f",
    );
    edit_refused("pub struct S { pub x: u8 }", "u8", "i8", "has changed `field x`");
    edit_refused("pub enum E { A(u8) }", "u8", "Box<u8>", "has changed `field A.0`");
    edit_refused("pub trait T: Send {}", "Send", "Send + Sync", "`trait a::T` has changed");
    edit_refused(
        "pub struct S; impl Iterator for S { type Item = u8; }",
        "u8",
        "i8",
        "has changed `impl Iterator`",
    );
}

#[test]
fn a_signature_that_reads_the_same_and_means_another_type_is_refused() {
    edit_refused("use std::time::Instant; pub fn f(x: Instant) {}", "std", "tokio", "`fn a::f` has changed");
    edit_refused("type Id = u32; pub fn f(x: Id) {}", "u32", "u64", "`fn a::f` has changed");
    edit_refused(
        "type R<T> = Option<T>; pub fn f(x: R<u8>) {}",
        "Option",
        "Vec",
        "`type a::_::R` has changed",
    );
    edit_refused("const N: usize = 2; pub const ALL: [u8; N] = [];", "2", "3", "`const a::ALL` has changed");
}

#[test]
fn a_type_without_a_path_is_checked_if_a_signature_has_it() {
    let source = "mod m { pub struct S(u8); impl S { pub fn g() {} } } pub fn f() -> m::S {}";

    edit_refused(source, "pub fn g", "fn g", "`struct a::_::S` has lost `fn g`");
    allowed(source, &format!("{source} pub use m::S;"));
}

#[test]
fn a_new_variant_or_another_order_is_refused() {
    edit_refused("pub enum E { A, B }", "B", "B, C", "has a new `variant C`, which breaks a full `match`");
    edit_refused("pub enum E { A, B }", "A, B", "B, A", "has `B` in the place of `A`");
    edit_refused("pub enum E { A = 1 }", "1", "2", "has changed `variant A`");
    edit_refused("#[non_exhaustive] pub enum E { A, B }", "B", "C, B", "has `C` in the place of `B`");
}

#[test]
fn a_new_field_of_what_is_open_to_literals_is_refused() {
    edit_refused(
        "pub struct S { pub x: u8 }",
        "u8",
        "u8, pub y: u8",
        "has a new `field y`, which breaks literals",
    );
    edit_refused("pub struct S(pub u8);", "u8", "u8, pub u8", "has a new `field 1`");
    edit_refused(
        "pub struct S { pub x: u8 }",
        "u8",
        "u8, y: u8",
        "A private field or #[non_exhaustive] breaks",
    );
    edit_refused("#[non_exhaustive] pub enum E { A { x: u8 } }", "u8", "u8, y: u8", "has a new `field A.y`");
}

#[test]
fn a_released_type_may_neither_get_nor_lose_its_freedom_to_grow() {
    edit_refused("pub enum E { A }", "pub", "#[non_exhaustive] pub", "breaks literals and full matches");
    edit_refused("pub struct S { x: u8 }", "x", "pub x", "It could never grow again");
}

#[test]
fn a_new_required_member_of_a_trait_is_refused() {
    refused("pub trait T {}", "pub trait T { fn f(); }", "has a new `required fn f`");
    refused("pub trait T {}", "pub trait T { type X; }", "has a new `required type X`");
    refused("pub trait T { fn f() {} }", "pub trait T { fn f(); }", "has a new `required fn f`");
}

#[test]
fn a_new_item_that_could_never_grow_is_refused() {
    refused("", "pub enum E { A }", "`enum a::E` is new and exhaustive");
    refused("", "pub struct S { pub x: u8 }", "`struct a::S` is new and open to literals");
    refused("", "pub struct S;", "is new and open to literals");
    refused("", "mod m { pub enum E { A } } pub fn f() -> m::E {}", "`enum a::_::E` is new and exhaustive");

    refused("", "pub const fn f() {}", "a public `const fn`");
    refused("", "pub struct S(u8); impl S { pub const fn f() {} }", "a public `const fn`");
    refused("pub struct S;", "pub struct S; impl S { pub const fn f() {} }", "a public `const fn`");

    refused("", "pub const ALL: [u8; 1] = [1];", "a public array");
    refused("", "pub static ALL: &[u8; 1] = &[1];", "a public array");
    refused("pub struct S;", "pub struct S; impl S { pub const ALL: [Self; 0] = []; }", "a public array");
}

#[test]
fn what_a_macro_declares_is_checked() {
    let source = r#"
        macro_rules! rules {
            ($($(#[$more:meta])* $name:ident $(($of:ty))? = $text:literal),* $(,)?) => {
                pub enum Rule { $($(#[$more])* $name $(($of))?,)* }
            };
        }
        rules! { A = "a", #[doc = "b"] B(u8) = "b", }
    "#;

    edit_refused(source, r#"= "b", }"#, r#"= "b", C = "c" }"#, "`enum a::Rule` has a new `variant C`");
    edit_refused(source, "u8", "i8", "has changed `field B.0`");
    allowed(source, "pub enum Rule { A, B(u8) }");
}

#[test]
fn each_build_is_checked() {
    edit_refused("#[cfg(madsim)] pub fn f(x: u8) {}", "u8", "i8", "[builds: madsim]");
    edit_refused("pub fn f() {}", "pub", r#"#[cfg(feature = "extra")] pub"#, "[builds: caller, server]");
    edit_refused("pub enum E { A }", "A", r#"A, #[cfg(feature = "extra")] B"#, "[builds: features, madsim]");
    edit_refused("#[cfg_attr(not(madsim), derive(Eq))] pub struct S;", "Eq", "Ord", "has lost `impl Eq`");
    edit_refused("#[doc(hidden)] pub fn f() {}", "pub", "", "is gone");
}

#[test]
fn additions_that_can_grow_need_no_edit_of_the_list() {
    allowed("", "pub fn f() {} pub const ALL: &[[u8; 2]] = &[]; pub trait T { fn f(); }");
    allowed(
        "",
        "#[non_exhaustive] pub enum E { A } #[non_exhaustive] pub struct S { pub x: u8 } pub struct P(u8);",
    );
    allowed(
        "",
        "pub(crate) enum E { A } mod m { pub struct S; pub const fn f() {} } #[cfg(test)] pub struct T;",
    );

    allowed("#[non_exhaustive] pub enum E { A }", "#[non_exhaustive] pub enum E { A, B { x: u8 } }");
    allowed(
        "pub enum E { #[non_exhaustive] A { x: u8 } }",
        "pub enum E { #[non_exhaustive] A { x: u8, y: u8 } }",
    );
    allowed(
        "pub struct S { x: u8 }",
        "#[derive(Clone)] pub struct S { y: i8, pub z: u8 } impl S { pub fn f() {} }",
    );
    allowed("pub trait T { fn f(); }", "pub trait T { fn f() {} fn g() {} }");
}

#[test]
fn an_exported_macro_goes_on_taking_what_it_took() {
    let source = "mod inner { #[macro_export] macro_rules! m { ($a:expr) => { one() }; } }";

    edit_refused(source, "#[macro_export]", "", "`macro a::m` is gone");
    edit_refused(source, "$a:expr", "$a:ident", "has changed `rule 1`");
    allowed(source, &source.replace("one() };", "two() }; () => {};"));
}

#[test]
fn moving_and_rewording_is_no_break() {
    allowed(
        "pub mod m { pub struct Old; } pub fn f(x: m::Old, y: core::time::Duration) { one() }",
        "pub mod m { pub use crate::New as Old; } mod inner; pub use inner::{New, f};
         //file inner.rs use std::time; pub struct New; pub fn f(mut other: New, _: time::Duration,) { two() }",
    );
    allowed("#[derive(Debug)] pub struct S;", "use std::fmt; pub struct S; impl fmt::Debug for S {}");
    allowed("pub struct S; pub use S as Old;", "mod m { pub struct S; } pub use m::{S, S as Old};");
    allowed("pub const LIMIT: u8 = 1;", "pub const LIMIT: u8 = 2;");
    allowed("pub struct S; trait Private {} impl Private for S {}", "pub struct S;");
}

#[test]
fn what_is_not_understood_is_an_error() {
    for (source, why) in [
        ("bitflags! { pub struct S: u8 {} }", "bitflags!: it may declare public items"),
        ("macro_rules! m { (a) => {} } m!(b);", "no rule fits"),
        ("pub struct S; impl S { methods!(); }", "among the methods of a public type"),
        ("thread_local! { pub static KEY: u8 = 0; }", "a public key"),
        ("pub use tokio::*;", "name each item"),
        ("pub use crate::nothing;", "leads nowhere"),
        ("pub fn f(x: crate::Nothing) {}", "leads nowhere"),
        ("#[cfg(windows)] pub fn f() {}", "the condition `windows`"),
        ("pub union U { x: u8 }", "is not understood"),
        ("mod missing;", "can be read"),
    ] {
        let error = format!("{:#}", list_of(source, &List::default()).unwrap_err());
        assert!(error.contains(why), "{source}: {error}");
    }
}
