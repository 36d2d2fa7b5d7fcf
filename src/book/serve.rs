//! The book below `/docs/`. It is made when the first reader comes, and then kept.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use axum::Router;
use axum::extract::State;
use axum::http::{Uri, header};
use axum::response::{IntoResponse, Redirect};
use axum::routing::get;

use super::{CommandLine, INDEX, STYLE, files};
use talus_admin::{Code, Refusal};

/// No script, no form, no frame, and nothing from elsewhere. The one image is the empty icon.
const POLICY: &str = "default-src 'none'; style-src 'self'; img-src data:; base-uri 'none'; \
                      form-action 'none'; frame-ancestors 'none'";

/// Its paths, which are for everybody.
pub fn routes(command_line: CommandLine) -> Router {
    Router::new()
        .route("/docs", get(Redirect::permanent("docs/")))
        .route("/docs/", get(file))
        .route("/docs/{name}", get(file))
        .with_state(command_line)
}

async fn file(
    State(command_line): State<CommandLine>,
    uri: Uri,
) -> Result<impl IntoResponse, Refusal> {
    static FILES: OnceLock<BTreeMap<String, String>> = OnceLock::new();
    // Making it takes too long for a thread that others wait for.
    let made = tokio::task::spawn_blocking(move || FILES.get_or_init(|| files(command_line))).await;
    let files = made.map_err(|error| Refusal::new(Code::Fault, error.to_string()))?;
    let name = uri.path().rsplit('/').next().filter(|name| !name.is_empty()).unwrap_or(INDEX);
    let text = files.get(name).ok_or_else(|| {
        Refusal::new(Code::NotFound, format!("documentation page {name} does not exist"))
            .help("open /docs/ for the list of pages")
    })?;
    let kind = if name == STYLE { "text/css" } else { "text/html; charset=utf-8" };
    let headers = [
        (header::CONTENT_TYPE, kind),
        (header::CONTENT_SECURITY_POLICY, POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ];
    Ok((headers, text.as_str()))
}
