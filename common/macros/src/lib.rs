//! The attribute [`macro@boxed_async`], for traits with async methods that are used as `dyn Trait`.

use proc_macro::TokenStream;
use quote::{ToTokens, format_ident};
use syn::visit_mut::{self, VisitMut};
use syn::{
    Block, FnArg, ImplItemFn, Item, Lifetime, Receiver, ReceiverKind, ReturnType, Signature, Stmt, TraitItemFn, Type,
    TypeReference, parse_macro_input, parse_quote, parse_quote_spanned,
};

/// Makes the async methods of a trait, or of its implementation, return boxed `Send` futures. The methods must borrow
/// `self`, and their other references must have elided lifetimes.
///
/// The crate `async-trait` does the same with one lifetime for each reference, and bounds between them. Under such
/// bounds the compiler does not cache its proofs that a type is `Send`
/// (<https://github.com/rust-lang/rust/issues/157595>), which doubles the compile time of `vtstorage`. This attribute
/// gives all references one lifetime, so it needs no bounds. On a trait that tonic generates, it comes first and
/// leaves nothing for `async-trait` to rewrite.
#[proc_macro_attribute]
pub fn boxed_async(arguments: TokenStream, item: TokenStream) -> TokenStream {
    parse_macro_input!(arguments as syn::parse::Nothing);
    let mut item = parse_macro_input!(item as Item);
    BoxAsyncMethods.visit_item_mut(&mut item);
    item.into_token_stream().into()
}

/// Rewrites the methods of an item, but not the items in their bodies.
struct BoxAsyncMethods;

impl VisitMut for BoxAsyncMethods {
    fn visit_trait_item_fn_mut(&mut self, method: &mut TraitItemFn) {
        box_if_async(&mut method.sig, method.default.as_mut());
    }

    fn visit_impl_item_fn_mut(&mut self, method: &mut ImplItemFn) {
        box_if_async(&mut method.sig, Some(&mut method.block));
    }
}

fn box_if_async(signature: &mut Signature, body: Option<&mut Block>) {
    let Some(keyword) = signature.asyncness.take() else {
        return;
    };
    let output: Type = match &signature.output {
        ReturnType::Default => parse_quote!(()),
        ReturnType::Type(_, output) => (**output).clone(),
    };
    if let Some(body) = body {
        let bindings = rebind_arguments(signature);
        let statements = std::mem::take(&mut body.stmts);
        // An async block cannot declare its type, which the body needs for coercions and `?`.
        let type_hint: Stmt = parse_quote! {
            if let ::std::option::Option::Some(output) = ::std::option::Option::None::<#output> {
                return output;
            }
        };
        // With this span, an error about `Send` points at the method.
        body.stmts = parse_quote_spanned! { keyword.span =>
            ::std::boxed::Box::pin(async move {
                #type_hint
                #(#bindings)*
                #(#statements)*
            })
        };
    }
    let mut lifetime = SharedLifetime(parse_quote!('call));
    for input in &mut signature.inputs {
        lifetime.visit_fn_arg_mut(input);
    }
    signature.generics.params.insert(0, parse_quote!('call));
    signature.output = parse_quote! {
        -> ::std::pin::Pin<::std::boxed::Box<dyn ::std::future::Future<Output = #output> + ::std::marker::Send + 'call>>
    };
}

/// Renames the arguments, and returns statements that bind their original patterns. As in an `async fn`, the future
/// then owns each argument whole until it ends, even if the body uses only a field of it, or nothing.
fn rebind_arguments(signature: &mut Signature) -> Vec<Stmt> {
    let mut bindings = Vec::new();
    for (position, input) in signature.inputs.iter_mut().enumerate() {
        match input {
            FnArg::Typed(argument) => {
                let name = format_ident!("__argument{position}");
                let pattern = std::mem::replace(&mut *argument.pat, parse_quote!(#name));
                bindings.push(parse_quote!(let #name = #name;));
                bindings.push(parse_quote!(let #pattern = #name;));
            }
            FnArg::Receiver(receiver) if matches!(receiver.kind, ReceiverKind::Reference(..)) => {}
            FnArg::Receiver(_) => bindings.push(parse_quote!(compile_error!("a boxed method must borrow `self`");)),
        }
    }
    bindings
}

/// Replaces the elided lifetimes of references with one named lifetime.
struct SharedLifetime(Lifetime);

impl VisitMut for SharedLifetime {
    fn visit_receiver_mut(&mut self, receiver: &mut Receiver) {
        if let ReceiverKind::Reference(_, lifetime, _) = &mut receiver.kind {
            lifetime.get_or_insert_with(|| self.0.clone());
        }
    }

    fn visit_type_reference_mut(&mut self, reference: &mut TypeReference) {
        reference.lifetime.get_or_insert_with(|| self.0.clone());
        visit_mut::visit_type_reference_mut(self, reference);
    }
}
