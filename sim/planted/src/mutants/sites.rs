//! Finds the places in a source file where a small mechanical change can be made.
//!
//! Each change depends on the switch `BUG`, which is asked only when the change would alter a value or skip a
//! statement. A seed that never asks therefore cannot be affected by the mutant. `$REACHED` is always true, and
//! records that a condition was evaluated at all.

use std::ops::{Range, RangeInclusive};
use syn::{
    Attribute, BinOp, Expr, Signature, Stmt,
    spanned::Spanned,
    visit::{self, Visit},
};

/// Code that mentions one of these exists only for the simulator.
const INSTRUMENTATION: [&str; 3] = ["mark::", "should_fire(", "cfg!("];

/// The kinds of change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    /// A condition, or a part of one, is always false.
    False,
    /// A condition, or a part of one, is always true.
    True,
    /// An ordering comparison gives the other result for equal values.
    Boundary,
    /// A call or an assignment is left out.
    Dropped,
}

impl Kind {
    pub(super) const fn name(self) -> &'static str {
        match self {
            Self::False => "false",
            Self::True => "true",
            Self::Boundary => "boundary",
            Self::Dropped => "dropped",
        }
    }
}

/// One possible change.
#[derive(Clone, Debug)]
pub(super) struct Site {
    pub(super) kind: Kind,
    /// The bytes of the source that are replaced.
    pub(super) range: Range<usize>,
    /// The replacement, which has as many lines as the original.
    pub(super) new: String,
    pub(super) line: usize,
    pub(super) column: usize,
    pub(super) function: String,
    pub(super) function_lines: RangeInclusive<usize>,
}

/// All sites of a file, except those in tests, macros and `const` functions. The switch is not `const`.
pub(super) fn find(source: &str) -> syn::Result<Vec<Site>> {
    let mut finder = Finder { source, function: None, sites: Vec::new() };
    finder.visit_file(&syn::parse_file(source)?);
    Ok(finder.sites)
}

struct Finder<'a> {
    source: &'a str,
    /// The name and the lines of the function that is being visited, if it may be changed.
    function: Option<(String, RangeInclusive<usize>)>,
    sites: Vec<Site>,
}

fn is_conditional(attributes: &[Attribute]) -> bool {
    attributes.iter().any(|attribute| attribute.path().is_ident("cfg"))
}

/// Whether a condition binds a name, and so cannot stand in parentheses.
fn binds(condition: &Expr) -> bool {
    match condition {
        Expr::Let(_) => true,
        Expr::Binary(both) if matches!(both.op, BinOp::And(_)) => binds(&both.left) || binds(&both.right),
        _ => false,
    }
}

fn is_assignment(operator: BinOp) -> bool {
    matches!(
        operator,
        BinOp::AddAssign(_) | BinOp::SubAssign(_) | BinOp::BitAndAssign(_) | BinOp::BitOrAssign(_)
    )
}

impl<'a> Finder<'a> {
    fn text(&self, node: &impl Spanned) -> &'a str {
        &self.source[node.span().byte_range()]
    }

    fn add(&mut self, kind: Kind, node: &impl Spanned, new: String) {
        let Some((function, function_lines)) = self.function.clone() else { return };
        let span = node.span();
        let range = span.byte_range();

        let is_known = self.sites.iter().any(|site| site.kind == kind && site.range == range);
        if !is_known && !INSTRUMENTATION.iter().any(|word| new.contains(word)) {
            let (line, column) = (span.start().line, span.start().column + 1);
            self.sites.push(Site { kind, range, new, line, column, function, function_lines });
        }
    }

    fn make_false(&mut self, condition: &Expr) {
        let text = self.text(condition);
        let new = if binds(condition) {
            format!("$REACHED && {text} && !BUG")
        } else {
            format!("($REACHED && ({text}) && !BUG)")
        };
        self.add(Kind::False, condition, new);
    }

    fn make_true(&mut self, condition: &Expr) {
        if !binds(condition) {
            self.add(Kind::True, condition, format!("($REACHED && ({}) || BUG)", self.text(condition)));
        }
    }

    fn move_boundary(&mut self, comparison: &syn::ExprBinary) {
        let operator = self.text(&comparison.op);
        let between = comparison.left.span().byte_range().end..comparison.right.span().byte_range().start;
        let line_ends = "\n".repeat(self.source[between].matches('\n').count());

        let (left, right) = (self.text(&comparison.left), self.text(&comparison.right));
        let new = format!(
            "(match (&({left}),{line_ends} &({right})) {{ (l, r) => (*l {operator} *r) != ($REACHED && *l == *r && BUG) }})"
        );
        self.add(Kind::Boundary, comparison, new);
    }

    fn within_function(&mut self, (signature, attributes, body): (&Signature, &[Attribute], &syn::Block)) {
        let name = signature.ident.to_string();
        if signature.constness.is_some()
            || is_conditional(attributes)
            || ["fingerprint", "check_books"].contains(&name.as_str())
        {
            return;
        }

        let lines = signature.span().start().line..=body.span().end().line;
        let outer = self.function.replace((name, lines));
        self.visit_block(body);
        self.function = outer;
    }
}

impl<'ast> Visit<'ast> for Finder<'_> {
    fn visit_item(&mut self, item: &'ast syn::Item) {
        match item {
            syn::Item::Fn(it) => self.within_function((&it.sig, &it.attrs, &it.block)),
            syn::Item::Impl(syn::ItemImpl { attrs, .. })
            | syn::Item::Mod(syn::ItemMod { attrs, .. })
            | syn::Item::Trait(syn::ItemTrait { attrs, .. })
                if !is_conditional(attrs) =>
            {
                visit::visit_item(self, item);
            }
            _ => {}
        }
    }

    fn visit_impl_item_fn(&mut self, it: &'ast syn::ImplItemFn) {
        self.within_function((&it.sig, &it.attrs, &it.block));
    }

    fn visit_trait_item_fn(&mut self, it: &'ast syn::TraitItemFn) {
        if let Some(body) = &it.default {
            self.within_function((&it.sig, &it.attrs, body));
        }
    }

    fn visit_stmt(&mut self, statement: &'ast Stmt) {
        let text = self.text(statement);
        if text.starts_with("mark::") || text.starts_with("#[cfg") {
            return;
        }

        let has_only_effects = match statement {
            Stmt::Expr(Expr::Call(_) | Expr::MethodCall(_) | Expr::Assign(_) | Expr::Try(_), Some(_)) => true,
            Stmt::Expr(Expr::Binary(it), Some(_)) => is_assignment(it.op),
            _ => false,
        };
        if has_only_effects {
            self.add(Kind::Dropped, statement, format!("if !BUG {{ {text} }}"));
        }
        visit::visit_stmt(self, statement);
    }

    fn visit_expr_if(&mut self, branch: &'ast syn::ExprIf) {
        // Neither the decision to fire a fault point nor its effect is part of the product.
        if self.text(&branch.cond).contains("should_fire(") {
            return branch.else_branch.iter().for_each(|(_, other)| self.visit_expr(other));
        }

        self.make_false(&branch.cond);
        self.make_true(&branch.cond);
        visit::visit_expr_if(self, branch);
    }

    fn visit_arm(&mut self, arm: &'ast syn::Arm) {
        if let syn::Pat::Guard(syn::PatGuard { guard, .. }) = &arm.pat {
            self.make_false(guard);
            self.make_true(guard);
        }
        visit::visit_arm(self, arm);
    }

    fn visit_expr_binary(&mut self, binary: &'ast syn::ExprBinary) {
        let operands = [&*binary.left, &*binary.right];
        let is_chain = |operand: &&Expr| matches!(operand, Expr::Binary(it) if matches!(it.op, BinOp::And(_) | BinOp::Or(_)));
        let parts = operands.into_iter().filter(|operand| !is_chain(operand));

        // Each part of a chain gets the value with which it no longer matters.
        match binary.op {
            BinOp::And(_) => parts.for_each(|part| self.make_true(part)),
            BinOp::Or(_) => parts.for_each(|part| self.make_false(part)),
            BinOp::Lt(_) | BinOp::Le(_) | BinOp::Gt(_) | BinOp::Ge(_) => self.move_boundary(binary),
            BinOp::Eq(_) | BinOp::Ne(_) => {
                self.add(Kind::True, binary, format!("($REACHED && ({}) || BUG)", self.text(binary)));
            }
            _ => {}
        }
        visit::visit_expr_binary(self, binary);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn changes(body: &str) -> Vec<String> {
        let sites = find(&format!("fn f() {{ {body} }}")).unwrap();
        sites.into_iter().map(|site| site.new.replace("$REACHED && ", "")).collect()
    }

    #[test]
    fn each_kind_of_code_has_its_changes() {
        let table: [(&str, &[&str]); 9] = [
            ("if a {}", &["((a) && !BUG)", "((a) || BUG)"]),
            ("if let A = a && b {}", &["let A = a && b && !BUG", "((b) || BUG)"]),
            ("match a { A if b => {} }", &["((b) && !BUG)", "((b) || BUG)"]),
            ("a || b", &["((a) && !BUG)", "((b) && !BUG)"]),
            ("a != b", &["((a != b) || BUG)"]),
            ("a <= b", &["(match (&(a), &(b)) { (l, r) => (*l <= *r) != (*l == *r && BUG) })"]),
            ("a.b(); c += 1;", &["if !BUG { a.b(); }", "if !BUG { c += 1; }"]),
            ("let a = b(); return;", &[]),
            ("mark::reach_if(a < b, A); debug_assert!(a < b); if p.should_fire(A) { a(); }", &[]),
        ];

        for (body, expected) in table {
            assert_eq!(changes(body), expected, "{body}");
        }
    }

    #[test]
    fn tests_and_constant_code_are_left_alone() {
        let source = "const fn a() { if b {} } const C: bool = 1 < 2; #[cfg(test)] mod t { fn d() { e(); } }";
        assert!(find(source).unwrap().is_empty());
    }

    #[test]
    fn a_change_keeps_the_lines_of_its_file() {
        let source = "fn f() {\n    if \"ä\".len()\n        < b\n        && c {}\n}";

        let sites = find(source).unwrap();
        assert_eq!(sites.len(), 5);
        for site in sites {
            assert_eq!(site.new.lines().count(), source[site.range].lines().count(), "{}", site.new);
            assert_eq!(site.function_lines, 1..=5);
        }
    }
}
