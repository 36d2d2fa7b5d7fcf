//! The `#[needs(...)]` test attribute. Rust's test harness cannot skip a test at run time, so
//! `build.rs` probes the machine and the decision is made at compile time.

use proc_macro::{Delimiter, Group, TokenStream, TokenTree};

include!(concat!(env!("OUT_DIR"), "/probed.rs"));

/// Declares the outside tools and privileges of a test: put `#[needs(valkey, root)]` above `#[test]`.
///
/// If one is missing, the test is ignored, with the reason. With `CI=true` or a non-empty
/// `TALUS_TEST_ALL`, it fails instead. `build.rs` lists the names.
#[proc_macro_attribute]
pub fn needs(names: TokenStream, test: TokenStream) -> TokenStream {
    let mut missing = Vec::new();
    for name in names.into_iter().map(|token| token.to_string()).filter(|token| token != ",") {
        let Some((_, absent)) = PROBED.iter().find(|(known, _)| *known == name) else {
            panic!("unknown requirement `{name}`; add it to tests/needs/build.rs");
        };
        missing.extend_from_slice(absent);
    }
    if missing.is_empty() {
        return test;
    }
    let reason = format!("needs {}", missing.join(", "));
    if IS_REQUIRED {
        failing(test, &reason)
    } else {
        TokenStream::from_iter([parse(&format!("#[ignore = {reason:?}]")), test])
    }
}

/// Makes the test panic first. Its body is still compiled, so its helpers do not become dead code.
fn failing(test: TokenStream, reason: &str) -> TokenStream {
    let mut tokens = Vec::from_iter(test);
    let Some(TokenTree::Group(body)) = tokens.last_mut() else {
        panic!("#[needs] applies to a test function");
    };
    let message = format!(
        "this test {reason}; CI=true or TALUS_TEST_ALL forbids skipping it (tests/README.md)"
    );
    let check = parse(&format!("assert!(std::hint::black_box(false), {message:?});"));
    *body = Group::new(Delimiter::Brace, TokenStream::from_iter([check, body.stream()]));
    TokenStream::from_iter(tokens)
}

fn parse(code: &str) -> TokenStream {
    code.parse().expect("the generated code is valid Rust")
}
