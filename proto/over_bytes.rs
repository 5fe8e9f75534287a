//! Part of the build script. It makes tonic's generated clients and servers call `src/rpc`, which works on encoded messages.
//!
//! As generated, every method instantiates tonic's framing, streams and bodies for its own pair of messages. With more than a
//! hundred methods, that is a quarter of the server's code. Only function bodies are written, so the generated API is unchanged.
//! Methods that expose a typed `tonic::Streaming` keep tonic's code.

use prost_build::{Method, Service, ServiceGenerator};
use quote::{ToTokens as _, format_ident};
use syn::{Expr, ExprMatch, ImplItem, ImplItemFn, Item, Lit, Pat, Stmt, TraitItem, parse_quote};

const LAYOUT: &str = "tonic generates the layout that proto/over_bytes.rs expects";

/// Wraps tonic's generator.
pub(crate) struct OverBytes(pub(crate) Box<dyn ServiceGenerator>);

impl ServiceGenerator for OverBytes {
    fn generate(&mut self, service: Service, code: &mut String) {
        let mut generated = String::new();
        self.0.generate(service.clone(), &mut generated);
        let mut file = syn::parse_file(&generated).expect("tonic generates valid Rust");

        for item in &mut file.items {
            let Item::Mod(module) = item else { continue };
            let (_, items) = module.content.as_mut().expect(LAYOUT);

            if module.ident.to_string().ends_with("_client") {
                rewrite_client(&service, items);
            } else {
                rewrite_server(&service, items);
                if service.package == "quorate.v2" {
                    provide_defaults(&service, items);
                }
            }
        }
        code.push_str(&file.to_token_stream().to_string());
    }
}

fn rewrite_client(service: &Service, items: &mut [Item]) {
    for method in service.methods.iter().filter(|it| !it.client_streaming && !it.server_streaming) {
        let (service_name, name, path) = (full_name(service), &method.proto_name, path(service, method));

        function(items, &method.name).block = parse_quote!({
            let request = request.into_request().map(crate::rpc::encode);
            let method = GrpcMethod::new(#service_name, #name);
            crate::rpc::client::decode(crate::rpc::client::unary(&mut self.inner, request, method, #path).await)
        });
    }
}

fn rewrite_server(service: &Service, items: &mut [Item]) {
    let statements = &mut function(items, "call").block.stmts;
    let Some(Stmt::Expr(Expr::Match(routes), None)) = statements.last_mut() else { panic!("{LAYOUT}") };

    for method in service.methods.iter().filter(|it| !it.client_streaming) {
        let (service_name, name) = (format_ident!("{}", service.name), format_ident!("{}", method.name));
        let kind = format_ident!("{}", if method.server_streaming { "server_streaming" } else { "unary" });

        *route(routes, &path(service, method)) = parse_quote!({
            let handler = crate::rpc::server::#kind(&self.inner, |it, request| <T as #service_name>::#name(it, request));
            handler.serve(settings, req)
        });
    }

    let settings = parse_quote! {
        let settings = crate::rpc::server::Settings {
            accepted_encodings: self.accept_compression_encodings,
            sent_encodings: self.send_compression_encodings,
            max_request_bytes: self.max_decoding_message_size,
            max_response_bytes: self.max_encoding_message_size,
        };
    };
    statements.insert(0, settings);
}

/// Gives each unary method a default, so that a new method does not break a user's implementation of the service.
fn provide_defaults(service: &Service, items: &mut [Item]) {
    let members =
        items.iter_mut().find_map(|item| if let Item::Trait(it) = item { Some(&mut it.items) } else { None });

    for member in members.expect(LAYOUT) {
        let TraitItem::Fn(function) = member else { continue };
        let method = service.methods.iter().find(|it| function.sig.ident == it.name).expect(LAYOUT);

        if !method.client_streaming && !method.server_streaming {
            let message = format!("this server does not implement {}", path(service, method));
            function.semi_token = None;
            function.default = Some(parse_quote!({
                drop(request);
                Err(tonic::Status::unimplemented(#message))
            }));
        }
    }
}

/// The function with this name in any `impl` block among the items.
fn function<'a>(items: &'a mut [Item], name: &str) -> &'a mut ImplItemFn {
    items
        .iter_mut()
        .filter_map(|item| if let Item::Impl(block) = item { Some(&mut block.items) } else { None })
        .flatten()
        .filter_map(|item| if let ImplItem::Fn(function) = item { Some(function) } else { None })
        .find(|function| function.sig.ident == name)
        .expect(LAYOUT)
}

/// The body of the match arm that serves this path.
fn route<'a>(routes: &'a mut ExprMatch, path: &str) -> &'a mut Expr {
    let mut arms = routes.arms.iter_mut();
    let arm = arms.find(|arm| match &arm.pat {
        Pat::Lit(pattern) => matches!(&pattern.lit, Lit::Str(text) if text.value() == path),
        _ => false,
    });
    &mut arm.expect(LAYOUT).body
}

fn full_name(service: &Service) -> String {
    format!("{}.{}", service.package, service.proto_name)
}

fn path(service: &Service, method: &Method) -> String {
    format!("/{}/{}", full_name(service), method.proto_name)
}
