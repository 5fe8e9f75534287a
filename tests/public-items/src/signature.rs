//! Writes types and signatures so that their text changes with their meaning, and not with imports or the names of parameters.

use crate::{
    names::Names,
    resolve::{Namespace, Resolver},
    tree::{ItemId, ModuleId, Reach, Target},
};
use proc_macro2::{Delimiter, Ident, Span, TokenStream, TokenTree};
use quote::ToTokens;
use std::mem;
use syn::{
    Expr, FnArg, Generics, Item, Path, PathSegment, QSelf, ReturnType, Signature, Type,
    visit_mut::{self, VisitMut},
};

/// Stands for `::` while a whole path is kept in one identifier, which may contain this letter.
const JOINT: &str = "·";
/// These are types even where a module of the same name is imported.
const PRIMITIVES: &str = "bool char str f32 f64 i8 i16 i32 i64 i128 isize u8 u16 u32 u64 u128 usize";
/// Beginnings of paths that lead to the same items.
const RE_EXPORTS: [(&str, &str); 5] = [
    ("alloc::", "std::"),
    ("core::", "std::"),
    ("prost::alloc::", "std::"),
    ("prost::bytes::", "bytes::"),
    ("tokio::time::Duration", "std::time::Duration"),
];
/// The paths of what needs no import.
const PRELUDE: [&str; 6] = [
    "std::boxed::Box",
    "std::future::Future",
    "std::option::Option",
    "std::result::Result",
    "std::string::String",
    "std::vec::Vec",
];

/// Writes what stands in one module.
pub(crate) struct Writer<'a> {
    names: &'a Names<'a>,
    module: ModuleId,
    /// The types and traits of the libraries that were written so far.
    pub(crate) mentioned: Vec<ItemId>,
    /// A path that has led nowhere.
    pub(crate) lost: Option<String>,
}

impl<'a> Writer<'a> {
    pub(crate) const fn new(names: &'a Names<'a>, module: ModuleId) -> Self {
        Self { names, module, mentioned: Vec::new(), lost: None }
    }

    pub(crate) fn of_type(&mut self, syntax: &Type) -> String {
        self.write(syntax, Self::visit_type_mut)
    }

    pub(crate) fn of_expression(&mut self, syntax: &Expr) -> String {
        self.write(syntax, Self::visit_expr_mut)
    }

    pub(crate) fn of_trait(&mut self, syntax: &Path) -> String {
        self.write(syntax, |writer, path| writer.rename(&mut None, path, Namespace::Types))
    }

    pub(crate) fn of_bounds<'b>(
        &mut self,
        bounds: impl IntoIterator<Item = &'b syn::TypeParamBound>,
    ) -> String {
        let each = bounds.into_iter().map(|bound| self.write(bound, Self::visit_type_param_bound_mut));
        Vec::from_iter(each).join(" + ")
    }

    pub(crate) fn of_generics(&mut self, syntax: &Generics) -> String {
        let mut generics = syntax.clone();
        self.visit_generics_mut(&mut generics);
        format!("{} {}", text(&generics), text(&generics.where_clause)).trim().to_owned()
    }

    pub(crate) fn of_function(&mut self, syntax: &Signature) -> String {
        let mut inputs = Vec::new();
        for input in &syntax.inputs {
            inputs.push(match input {
                FnArg::Receiver(receiver) => format!("self: {}", self.of_type(&type_of(receiver))),
                FnArg::Typed(parameter) => self.of_type(&parameter.ty),
            });
        }

        let output = match &syntax.output {
            ReturnType::Default => String::new(),
            ReturnType::Type(_, output) => format!("-> {}", self.of_type(output)),
        };
        let call = format!("fn({})", inputs.join(", "));
        let generics = self.of_generics(&syntax.generics);
        join([text(&syntax.constness), text(&syntax.asyncness), text(&syntax.safety), call, output, generics])
    }

    fn write<T: Clone + ToTokens>(&mut self, syntax: &T, visit: impl FnOnce(&mut Self, &mut T)) -> String {
        let mut syntax = syntax.clone();
        visit(self, &mut syntax);
        text(&syntax)
    }

    fn resolve(&self, path: &Path, steps: usize, space: Namespace) -> Option<(Target, usize)> {
        let steps = Vec::from_iter(path.segments.iter().take(steps).map(|step| step.ident.to_string()));
        let is_primitive = steps.len() == 1 && PRIMITIVES.split(' ').any(|name| name == steps[0]);

        if is_primitive || path.leading_colon.is_some() && !self.names.tree.roots.contains_key(&steps[0]) {
            let count = steps.len();
            return Some((Target::Foreign(steps), count));
        }
        Resolver::new(self.names.tree).path(self.module, &steps, space)
    }

    /// The item that a whole path names, if it has no arguments.
    fn plain_item(&self, path: &Path, space: Namespace) -> Option<ItemId> {
        let is_plain = path.segments.iter().all(|step| step.arguments.is_none());
        match self.resolve(path, path.segments.len(), space)? {
            (Target::Item(id), steps) if is_plain && steps == path.segments.len() => Some(id),
            _ => None,
        }
    }

    /// Goes on in the module of an item, whose definition takes the place of its name.
    fn within(&mut self, id: ItemId, visit: impl FnOnce(&mut Self)) {
        let outer = mem::replace(&mut self.module, self.names.tree.item(id).module);
        visit(self);
        self.module = outer;
    }

    /// Replaces the steps of a path that lead to an item by its name.
    fn rename(&mut self, qualified: &mut Option<QSelf>, path: &mut Path, space: Namespace) {
        let mut steps = path.segments.len();
        let mut space = space;
        if let Some(qualified) = qualified {
            self.visit_type_mut(&mut qualified.ty);
            steps = qualified.position;
            space = Namespace::Types;
        }

        if let Some(with_arguments) = path.segments.iter().position(|step| !step.arguments.is_none()) {
            steps = steps.min(with_arguments + 1);
        }
        if steps > 0 {
            self.collapse(path, steps, space);
            if let Some(qualified) = qualified {
                qualified.position = 1;
            }
        }

        for step in &mut path.segments {
            self.visit_path_arguments_mut(&mut step.arguments);
        }
    }

    fn collapse(&mut self, path: &mut Path, steps: usize, space: Namespace) {
        let (name, steps) = match self.resolve(path, steps, space) {
            Some((Target::Item(id), steps)) => {
                self.mentioned.push(id);
                (self.names.of(id), steps)
            }
            Some((Target::Foreign(foreign), steps)) => (foreign_name(&foreign), steps),
            Some((Target::Module(_), _)) | None => {
                self.lost = Some(text(path));
                return;
            }
        };

        let ident = Ident::new(&name.replace("r#", "").replace("::", JOINT), Span::call_site());
        let first = PathSegment { ident, arguments: path.segments[steps - 1].arguments.clone() };
        path.segments = [first].into_iter().chain(path.segments.iter().skip(steps).cloned()).collect();
        path.leading_colon = None;
    }
}

impl VisitMut for Writer<'_> {
    fn visit_type_mut(&mut self, syntax: &mut Type) {
        // A private alias is only a way to write its type.
        if let Type::Path(syn::TypePath { qself: None, path, .. }) = syntax
            && let Some(id) = self.plain_item(path, Namespace::Types)
            && self.names.tree.item(id).reach != Reach::Public
            && let Item::Type(alias) = &self.names.tree.item(id).syntax
        {
            *syntax = (*alias.ty).clone();
            return self.within(id, |writer| writer.visit_type_mut(syntax));
        }
        visit_mut::visit_type_mut(self, syntax);
    }

    fn visit_expr_mut(&mut self, syntax: &mut Expr) {
        // In the length of an array, the value of a constant is a part of the type.
        if let Expr::Path(syn::ExprPath { qself: None, path, .. }) = syntax
            && let Some(id) = self.plain_item(path, Namespace::Values)
            && let Item::Const(constant) = &self.names.tree.item(id).syntax
        {
            *syntax = (*constant.expr).clone();
            return self.within(id, |writer| writer.visit_expr_mut(syntax));
        }
        visit_mut::visit_expr_mut(self, syntax);
    }

    fn visit_type_path_mut(&mut self, syntax: &mut syn::TypePath) {
        self.rename(&mut syntax.qself, &mut syntax.path, Namespace::Types);
    }

    fn visit_expr_path_mut(&mut self, syntax: &mut syn::ExprPath) {
        self.rename(&mut syntax.qself, &mut syntax.path, Namespace::Values);
    }

    fn visit_trait_bound_mut(&mut self, syntax: &mut syn::TraitBound) {
        self.rename(&mut None, &mut syntax.path, Namespace::Types);
    }
}

/// One name for the several paths of an item of another crate.
pub(crate) fn foreign_name(path: &[String]) -> String {
    let mut path = path.join("::");
    if let Some((other, usual)) = RE_EXPORTS.iter().find(|(other, _)| path.starts_with(other)) {
        path.replace_range(..other.len(), usual);
    }

    if PRELUDE.contains(&path.as_str()) { last_step(&path).to_owned() } else { path }
}

/// `fmt::Debug` without `fmt::`, and `a::From<b::C>` without `a::`.
pub(crate) fn last_step(path: &str) -> &str {
    let before_arguments = path.split('<').next().unwrap_or(path);
    before_arguments.rfind("::").map_or(path, |at| &path[at + 2..])
}

/// The type of `self`, also where the short form leaves it out.
fn type_of(receiver: &syn::Receiver) -> Type {
    match &receiver.kind {
        syn::ReceiverKind::Value => syn::parse_quote!(Self),
        syn::ReceiverKind::Reference(_, lifetime, mutability) => {
            syn::parse_quote!(&#lifetime #mutability Self)
        }
        syn::ReceiverKind::Typed(_, written) => (**written).clone(),
        _ => panic!("the receiver `{}` is of an unknown kind", text(receiver)),
    }
}

/// The parts that are not empty, with spaces between them.
pub(crate) fn join(parts: impl IntoIterator<Item = String>) -> String {
    Vec::from_iter(parts.into_iter().filter(|part| !part.is_empty())).join(" ")
}

/// Tokens as one line, whatever their layout was.
pub(crate) fn text(syntax: &impl ToTokens) -> String {
    let mut line = String::new();
    append(syntax.to_token_stream(), &mut line);

    let line = line.replace(", >", ">").replace("->", " -> ").replace(JOINT, "::");
    line.trim_end_matches([',', ' ']).to_owned()
}

fn append(tokens: TokenStream, line: &mut String) {
    for token in tokens {
        match token {
            TokenTree::Group(group) => {
                let (open, close) = match group.delimiter() {
                    Delimiter::Parenthesis => ("(", ")"),
                    Delimiter::Brace => ("{", "}"),
                    Delimiter::Bracket => ("[", "]"),
                    Delimiter::None => ("", ""),
                };
                let mut inner = String::new();
                append(group.stream(), &mut inner);

                // The comma of `(u8,)` makes it a tuple. Any other at the end is layout.
                let is_single =
                    group.delimiter() == Delimiter::Parenthesis && inner.matches(',').count() == 1;
                let inner = if is_single { inner.trim_end() } else { inner.trim_end_matches([',', ' ']) };
                line.extend([open, inner, close]);
            }
            TokenTree::Punct(sign) => match sign.as_char() {
                sign @ (',' | ';') => line.extend([sign, ' ']),
                sign @ ('+' | '=') => line.extend([' ', sign, ' ']),
                sign => line.push(sign),
            },
            word => {
                if line.ends_with(|last: char| last.is_alphanumeric() || last == '_') {
                    line.push(' ');
                }
                line.push_str(&word.to_string());
            }
        }
    }
}
