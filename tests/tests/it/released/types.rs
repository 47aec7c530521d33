//! Writes Rust types in one form, so that moving a type or changing an import is not taken for a
//! break.
//!
//! A type of this workspace has its bare name, and any other its full path. Parameters have no
//! names. A `_` stands for the blank between two words.

use std::collections::BTreeMap;

use quote::{ToTokens, quote};
use syn::visit_mut::{self, VisitMut};
use syn::{
    Fields, FnArg, Generics, Item, Path, Receiver, Signature, Type, TypeParamBound, UseTree,
};

/// What the names in a module, or in an `impl` block, refer to.
#[derive(Clone, Default)]
pub(super) struct Scope {
    imports: BTreeMap<String, Vec<String>>,
    /// The meaning of `Self`.
    own: Option<Path>,
}

impl Scope {
    pub(super) fn of(items: &[Item]) -> Scope {
        let names = items.iter().flat_map(|item| match item {
            Item::Use(it) => imports(&it.tree),
            Item::Mod(it) => {
                vec![(it.ident.to_string(), vec!["self".to_owned(), it.ident.to_string()])]
            }
            _ => Vec::new(),
        });
        Scope { imports: names.collect(), own: None }
    }

    pub(super) fn within(&self, own: &Path) -> Scope {
        Scope { own: Some(own.clone()), ..self.clone() }
    }

    /// The type of a function. `const` is a part of its own, because a function may become `const`.
    pub(super) fn function(&self, signature: &Signature) -> Vec<String> {
        let Signature { constness, asyncness, generics, inputs, output, .. } =
            self.resolved(signature, Scope::visit_signature_mut);
        let inputs = inputs.iter().map(|input| match input {
            FnArg::Receiver(it) if it.colon_token.is_some() => it.to_token_stream(),
            FnArg::Receiver(Receiver { reference: Some((_, lifetime)), mutability, .. }) => {
                quote!(&#lifetime #mutability self)
            }
            FnArg::Receiver(_) => quote!(self),
            FnArg::Typed(it) => it.ty.to_token_stream(),
        });
        let bounds = &generics.where_clause;
        let function = text(quote!(#asyncness fn #generics(#(#inputs),*) #output #bounds));
        constness.map(text).into_iter().chain([function]).collect()
    }

    pub(super) fn of_type(&self, of: &Type) -> String {
        text(self.resolved(of, Scope::visit_type_mut))
    }

    pub(super) fn bound(&self, bound: &TypeParamBound) -> String {
        text(self.resolved(bound, Scope::visit_type_param_bound_mut))
    }

    pub(super) fn generics(&self, generics: &Generics) -> Option<String> {
        let generics = self.resolved(generics, Scope::visit_generics_mut);
        let bounds = &generics.where_clause;
        Some(text(quote!(#generics #bounds))).filter(|text| !text.is_empty())
    }

    /// Each field as `name:type`. Those of a tuple are named by their position.
    pub(super) fn fields(&self, fields: &Fields) -> Vec<String> {
        let named = fields.members().zip(fields);
        named.map(|(name, field)| format!("{}:{}", text(name), self.of_type(&field.ty))).collect()
    }

    fn resolved<T: Clone>(&self, syntax: &T, visit: fn(&mut Scope, &mut T)) -> T {
        let mut syntax = syntax.clone();
        visit(&mut self.clone(), &mut syntax);
        syntax
    }
}

impl VisitMut for Scope {
    fn visit_path_mut(&mut self, path: &mut Path) {
        if let Some(own) = self.own.as_ref().filter(|_| path.is_ident("Self")) {
            *path = own.clone();
        }
        visit_mut::visit_path_mut(self, path);
        let mut names: Vec<String> = path.segments.iter().map(|it| it.ident.to_string()).collect();
        if let Some(imported) = self.imports.get(&names[0]) {
            names.splice(..1, imported.iter().cloned());
        }
        let root = names[0].as_str();
        if matches!(root, "crate" | "self" | "super") || root.starts_with("headcount") {
            names.drain(..names.len() - 1);
        }
        let arguments = path.segments.last().expect("a name").arguments.clone();
        *path = syn::parse_str(&names.join("::")).expect("a path");
        path.segments.last_mut().expect("a name").arguments = arguments;
    }
}

/// The names that a `use` declares, each with its path.
pub(super) fn imports(tree: &UseTree) -> Vec<(String, Vec<String>)> {
    match tree {
        UseTree::Name(it) => vec![(it.ident.to_string(), vec![it.ident.to_string()])],
        UseTree::Rename(it) => vec![(it.rename.to_string(), vec![it.ident.to_string()])],
        UseTree::Glob(_) => Vec::new(),
        UseTree::Group(it) => it.items.iter().flat_map(imports).collect(),
        UseTree::Path(it) => {
            let parent = it.ident.to_string();
            let below = |(name, path): (String, Vec<String>)| {
                let path = path.into_iter().filter(|segment| segment != "self");
                let name = if name == "self" { parent.clone() } else { name };
                (name, [parent.clone()].into_iter().chain(path).collect())
            };
            imports(&it.tree).into_iter().map(below).collect()
        }
    }
}

/// Tokens without blanks and trailing commas.
fn text(tokens: impl ToTokens) -> String {
    let is_word = |c: char| c.is_alphanumeric() || c == '_';
    let mut text = String::new();
    for token in tokens.to_token_stream().to_string().split_whitespace() {
        if text.ends_with(is_word) && token.starts_with(is_word) {
            text.push('_');
        }
        text.push_str(token);
    }
    text.replace(",>", ">").trim_end_matches(',').to_owned()
}
