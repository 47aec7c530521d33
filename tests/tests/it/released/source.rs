//! The public names and signatures of the libraries, read from their source.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::sync::LazyLock;

use quote::{ToTokens, quote};
use syn::{Attribute, Fields, ImplItem, Item, TraitItem, Visibility};

use super::types::{Scope, imports};
use super::{Surface, assert_none, folder};

static LIBRARIES: LazyLock<Libraries> = LazyLock::new(Libraries::read);

/// The public API of the libraries.
#[derive(Default)]
struct Libraries {
    /// Public names by library, module and type, and the public parts of types that may grow.
    names: Surface,
    /// The types of functions, constants and aliases, and the parameters of generic types.
    signatures: Surface,
    /// Structs that others may construct, enums and variants that they may match without a
    /// wildcard, and traits that they may implement. One more part breaks them.
    whole: Surface,
    /// Types that no program sees.
    hidden: BTreeSet<String>,
}

impl Libraries {
    /// Reads all libraries. The program and its state machine serve this workspace alone.
    fn read() -> Libraries {
        let mut libraries = Libraries::default();
        let root = folder().join("../..");
        let crates = fs::read_dir(root.join("crates")).expect("a folder").flatten();
        for library in crates.map(|entry| entry.path()).chain([root.join("simulations")]) {
            let name = library.file_name().and_then(|name| name.to_str()).expect("text");
            if !["cli", "failover"].contains(&name) {
                libraries.folder(name, &library.join("src"));
            }
        }
        let Libraries { whole, hidden, .. } = &mut libraries;
        whole.0.retain(|subject, _| !hidden.contains(subject));
        libraries
    }

    fn folder(&mut self, library: &str, folder: &Path) {
        for path in fs::read_dir(folder).expect("a folder").flatten().map(|entry| entry.path()) {
            if path.is_dir() {
                // What the compiler of protobuf writes is private.
                if !path.ends_with("generated") {
                    self.folder(library, &path);
                }
            } else if path.extension().is_some_and(|it| it == "rs") && !path.ends_with("tests.rs") {
                let file = syn::parse_file(&fs::read_to_string(&path).expect("text"));
                let file = file.unwrap_or_else(|error| panic!("{}: {error}", path.display()));
                self.module(library, &file.items);
            }
        }
    }

    fn module(&mut self, subject: &str, items: &[Item]) {
        let scope = Scope::of(items);
        items.iter().for_each(|item| self.item(subject, item, &scope));
    }

    fn item(&mut self, subject: &str, item: &Item, scope: &Scope) {
        match item {
            Item::Use(it) if is_public(&it.vis, &it.attrs) => {
                for (name, _) in imports(&it.tree) {
                    match is_hidden(&it.attrs) {
                        true => drop(self.hidden.insert(format!("{subject} struct {name}"))),
                        false => self.names.add(subject, name),
                    }
                }
            }
            Item::Mod(it) if is_public(&it.vis, &it.attrs) => {
                self.names.add(subject, it.ident.to_string());
                if let Some((_, items)) = &it.content {
                    self.module(&format!("{subject}::{}", it.ident), items);
                }
            }
            Item::Fn(it) if is_public(&it.vis, &it.attrs) => {
                self.declare(subject, &it.sig.ident, &it.attrs, scope.function(&it.sig));
            }
            Item::Const(it) if is_public(&it.vis, &it.attrs) => {
                self.declare(subject, &it.ident, &it.attrs, [scope.of_type(&it.ty)]);
            }
            Item::Static(it) if is_public(&it.vis, &it.attrs) => {
                self.declare(subject, &it.ident, &it.attrs, [scope.of_type(&it.ty)]);
            }
            Item::Type(it) if is_public(&it.vis, &it.attrs) => {
                let alias = scope.generics(&it.generics).into_iter().chain([scope.of_type(&it.ty)]);
                self.declare(subject, &it.ident, &it.attrs, alias);
            }
            Item::Struct(it) if is_public(&it.vis, &it.attrs) => {
                self.declare(subject, &it.ident, &it.attrs, scope.generics(&it.generics));
                self.structure(&format!("{subject} struct {}", it.ident), it, scope);
            }
            Item::Enum(it) if is_public(&it.vis, &it.attrs) => {
                self.declare(subject, &it.ident, &it.attrs, scope.generics(&it.generics));
                self.enumeration(&format!("{subject} enum {}", it.ident), it, scope);
            }
            Item::Trait(it) if is_public(&it.vis, &it.attrs) => {
                let bounds = it.supertraits.iter().map(|bound| scope.bound(bound));
                let header = scope.generics(&it.generics).into_iter().chain(bounds);
                self.declare(subject, &it.ident, &it.attrs, header);
                self.interface(&format!("{subject} trait {}", it.ident), it, scope);
            }
            Item::Impl(it) if it.trait_.is_none() && !has(&it.attrs, "cfg(test)") => {
                self.methods(subject, it, scope);
            }
            _ => {}
        }
    }

    fn declare(
        &mut self,
        subject: &str,
        name: &syn::Ident,
        attributes: &[Attribute],
        signature: impl IntoIterator<Item = String>,
    ) {
        self.names.add(subject, name.to_string());
        for part in signature.into_iter().filter(|_| !is_hidden(attributes)) {
            self.signatures.add(&format!("{subject} {name}"), part);
        }
    }

    fn structure(&mut self, subject: &str, item: &syn::ItemStruct, scope: &Scope) {
        let fields = item.fields.iter().zip(scope.fields(&item.fields));
        let public = fields.filter(|(field, _)| is_public(&field.vis, &field.attrs));
        let public: Vec<String> = public.map(|(_, text)| text).collect();
        if !may_grow(&item.attrs) && public.len() == item.fields.len() {
            self.whole.add_all(subject, public);
        } else if !public.is_empty() {
            self.names.add_all(subject, public);
        }
    }

    fn enumeration(&mut self, subject: &str, item: &syn::ItemEnum, scope: &Scope) {
        for variant in &item.variants {
            let (name, fields) = (&variant.ident, scope.fields(&variant.fields));
            let whole = match variant.fields {
                _ if may_grow(&variant.attrs) => {
                    let subject = format!("{subject} {name}");
                    fields.into_iter().for_each(|field| self.names.add(&subject, field));
                    None
                }
                Fields::Unit => None,
                _ => Some(format!("{name}{{{}}}", fields.join(","))),
            };
            if may_grow(&item.attrs) {
                self.names.add(subject, name.to_string());
                whole.into_iter().for_each(|it| self.whole.add(&format!("{subject} variant"), it));
            } else {
                self.whole.add(subject, whole.unwrap_or_else(|| name.to_string()));
            }
        }
    }

    fn interface(&mut self, subject: &str, item: &syn::ItemTrait, scope: &Scope) {
        let mut required = Vec::new();
        for part in &item.items {
            let (name, signature, has_default) = match part {
                TraitItem::Fn(it) => (&it.sig.ident, scope.function(&it.sig), it.default.is_some()),
                TraitItem::Const(it) => {
                    (&it.ident, vec![scope.of_type(&it.ty)], it.default.is_some())
                }
                TraitItem::Type(it) => {
                    let bounds = it.bounds.iter().map(|bound| scope.bound(bound));
                    (&it.ident, bounds.collect(), it.default.is_some())
                }
                _ => continue,
            };
            self.declare(subject, name, &[], signature);
            required.extend((!has_default).then(|| name.to_string()));
        }
        self.whole.add_all(subject, required);
    }

    fn methods(&mut self, subject: &str, block: &syn::ItemImpl, scope: &Scope) {
        let syn::Type::Path(own) = &*block.self_ty else { return };
        let subject = format!("{subject} {}", own.path.segments.last().expect("a name").ident);
        let bounds = scope.generics(&block.generics).map(|generics| format!("impl{generics}"));
        let scope = scope.within(&own.path);
        for part in &block.items {
            let (name, attributes, signature) = match part {
                ImplItem::Fn(it) if is_public(&it.vis, &it.attrs) => {
                    (&it.sig.ident, &it.attrs, scope.function(&it.sig))
                }
                ImplItem::Const(it) if is_public(&it.vis, &it.attrs) => {
                    (&it.ident, &it.attrs, vec![scope.of_type(&it.ty)])
                }
                _ => continue,
            };
            self.declare(&subject, name, attributes, signature.into_iter().chain(bounds.clone()));
        }
    }
}

/// Whether one of the attributes is `text`, which is written without blanks.
fn has(attributes: &[Attribute], text: &str) -> bool {
    attributes.iter().any(|it| it.meta.to_token_stream().to_string().replace(' ', "") == text)
}

fn is_public(visibility: &Visibility, attributes: &[Attribute]) -> bool {
    matches!(visibility, Visibility::Public(_)) && !has(attributes, "cfg(test)")
}

fn may_grow(attributes: &[Attribute]) -> bool {
    has(attributes, "non_exhaustive")
}

/// Whether an item is for tests of this workspace.
fn is_hidden(attributes: &[Attribute]) -> bool {
    has(attributes, "doc(hidden)") || has(attributes, "cfg(feature=\"planted-bugs\")")
}

#[test]
fn every_public_name_of_the_libraries_is_still_there() {
    let now = &LIBRARIES.names;
    let released = now.released("names.txt");
    assert_none("programs use these, and they are gone or renamed", released.without(now));
}

#[test]
fn every_public_signature_of_the_libraries_is_unchanged() {
    let now = &LIBRARIES.signatures;
    let released = now.released("signatures.txt");
    assert_none("programs rely on these signatures, and they have changed", released.without(now));
}

#[test]
fn released_exhaustive_types_are_unchanged_and_new_types_are_non_exhaustive() {
    let now = &LIBRARIES.whole;
    let released = now.released("exhaustive.txt");
    let is_old = |subject: &str| released.0.contains_key(subject);
    // A required function of a trait may get a default.
    let gone = released.without(now).filter(|(subject, _)| !subject.contains(" trait "));
    assert_none("these are gone, or their type became non_exhaustive, which breaks programs", gone);
    let may_grow = |subject: &str| !is_old(subject) || subject.ends_with(" variant");
    let grown = now.without(&released).filter(|(subject, _)| !may_grow(subject));
    assert_none("these are new in exhaustive types, which breaks programs; use a new type", grown);
    let is_type = |subject: &str| !subject.contains(" trait ") && !subject.ends_with(" variant");
    let new = now.without(&released).filter(|(subject, _)| !is_old(subject) && is_type(subject));
    assert_none("these new types should be #[non_exhaustive], so that they may grow", new);
}

#[test]
fn a_changed_type_is_noticed_and_another_spelling_or_a_new_item_is_not() {
    let signatures = |source| {
        let mut libraries = Libraries::default();
        libraries.module("library", &syn::parse2::<syn::File>(source).expect("Rust").items);
        libraries.signatures
    };
    let method = |signature| {
        signatures(quote!(use std::io; use crate::a::Name; impl Node { pub #signature {} }))
    };
    let released = method(quote!(fn open(&self, name: Name, port: u16) -> io::Result<Self>));
    for changed in [
        quote!(fn open(&self, name: Name, port: u32) -> io::Result<Self>),
        quote!(fn open(&self, name: Name) -> io::Result<Self>),
        quote!(fn open(&mut self, name: Name, port: u16) -> io::Result<Self>),
        quote!(fn open(&self, name: Name, port: u16) -> crate::Result<Self>),
        quote!(async fn open(&self, name: Name, port: u16) -> io::Result<Self>),
    ] {
        assert_eq!(released.without(&method(changed.clone())).count(), 1, "{changed}");
    }
    let compatible = signatures(quote! {
        impl Node {
            pub const fn open(&self, who: crate::b::Name, mut at: u16,) -> std::io::Result<Node> {}
            pub fn close(self) {}
        }
    });
    assert_none("reported as changed", released.without(&compatible));
}
