//! That the book is whole, and that what it names exists.

use std::collections::BTreeSet;
use std::fs::{read_dir, read_to_string, write};
use std::path::{Path, PathBuf};

use pulldown_cmark::{Event, Tag};

use super::contents::MARKER;
use super::errors::{OF_THE_CLUSTER, OF_THE_REQUEST};
use super::*;
use crate::cli::command;
use talus_base::config::settings::SECTIONS;

fn files_below(dir: &Path) -> Vec<PathBuf> {
    let paths = read_dir(dir).unwrap().map(|entry| entry.unwrap().path());
    paths.flat_map(|path| if path.is_dir() { files_below(&path) } else { vec![path] }).collect()
}

#[test]
fn every_page_of_docs_is_in_the_book() {
    let pages = pages(command);
    let mut lacking = files_below(Path::new("docs"));
    lacking
        .retain(|path| path.extension() == Some("md".as_ref()) && !path.starts_with("docs/design"));
    lacking.retain(|path| pages.iter().all(|page| path != page.path));
    assert!(lacking.is_empty(), "add to src/book/contents.rs: {lacking:?}");
}

#[test]
fn every_link_leads_somewhere() {
    let pages = pages(command);
    let is_there = |(path, anchor): (String, &str)| {
        let has_anchor = |page: &Page| page.headings.iter().any(|it| it.anchor == anchor[1..]);
        match pages.iter().find(|page| page.path == path) {
            _ if anchor.is_empty() => Path::new(&path).exists(),
            Some(page) => has_anchor(page),
            None => read_to_string(path).is_ok_and(|text| has_anchor(&Page::read("", "", &text))),
        }
    };
    let broken = found(&pages, |page, event| match event {
        Event::Start(Tag::Link { dest_url, .. } | Tag::Image { dest_url, .. }) => {
            !page.target(dest_url).is_none_or(is_there)
        }
        _ => false,
    });
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn every_setting_metric_and_subcommand_that_is_named_exists() {
    let pages = pages(command);
    let headings = pages.iter().flat_map(|page| &page.headings);
    let terms = BTreeSet::from_iter(headings.filter(|it| it.is_term).map(|it| it.text.as_str()));
    let is_unknown = |code: &str| {
        let is_word = |word: &str| word.chars().all(|it| it.is_ascii_lowercase() || it == '_');
        let is_setting = code.split_once('.').is_some_and(|(section, key)| {
            SECTIONS.iter().any(|(name, _)| *name == section) && is_word(key)
        });
        let is_metric = code.starts_with("talus_") && is_word(code) && !code.ends_with('_');
        let is_verb = code.starts_with("talus cluster ") && code.split(' ').all(is_word);
        (is_setting || is_metric || is_verb) && !terms.contains(code)
    };
    let unknown = found(&pages, |_, event| matches!(event, Event::Code(code) if is_unknown(code)));
    assert!(unknown.is_empty(), "{unknown:#?}");
}

fn found(pages: &[Page], is_wrong: impl Fn(&Page, &Event<'_>) -> bool) -> Vec<String> {
    let events = pages.iter().flat_map(|page| page.events.iter().map(move |event| (page, event)));
    let wrong = events.filter(|(page, event)| is_wrong(page, event));
    wrong.map(|(page, event)| format!("{}: {event:?}", page.path)).collect()
}

#[test]
fn links_terms_and_headings_become_html() {
    let text = "# A <b>\n## `x.y`\n## X.y\n[`x.y`](../README.md#z) `x.y` [c](../Cargo.toml)";
    let pages = [Page::read("", "docs/a.md", text), Page::read("", "README.md", "# Z")];
    let html = html::Book::of(&pages).print(&pages[0]);
    for part in [
        "<h1 id=\"a-\"><a href=\"#a-\">A &lt;b&gt;</a></h1>",
        "<h2 id=\"xy-1\">",
        "<a href=\"index.html#z\"><code>x.y</code></a>",
        "<a class=\"term\" href=\"a.html#xy\"><code>x.y</code></a>",
        "<abbr title=\"Cargo.toml in the source tree\">c</abbr>",
        "<li><a href=\"index.html\">Z</a></li>",
    ] {
        assert!(html.contains(part), "no {part} in {html}");
    }
}

#[test]
fn images_are_omitted() {
    let pages = [Page::read("", "README.md", "one ![a *b*](a.png)two ![](b.png)three")];
    let html = html::Book::of(&pages).print(&pages[0]);
    assert!(html.contains("<p>one two three</p>"), "{html}");
}

#[test]
fn the_reference_pages_are_current() {
    let sources = PARTS.iter().flat_map(|(_, sources)| *sources);
    for source in sources.filter(|source| source.printed.is_some()) {
        let (path, (written, generated)) = (source.path, source.parts(command));
        assert!(source.text.contains(MARKER), "{path} lacks the line {MARKER}");
        let lines = generated.trim_end().lines().flat_map(|line| [line.trim_end(), "\n"]);
        let page = format!("{written}{MARKER}\n\n{}", String::from_iter(lines));
        if read_to_string(path).unwrap() != page {
            let may_update = std::env::var_os("UPDATE_SNAPSHOTS").is_some();
            assert!(may_update, "{path} is out of date: run this test with UPDATE_SNAPSHOTS=1");
            write(path, page).unwrap();
        }
    }
}

#[test]
fn the_reference_has_what_the_tables_say() {
    let files = files(command);
    for (file, part) in [
        ("commands.html", "GETEX key [EX seconds | PX milliseconds"),
        ("commands.html", "<code>CLIENT LIST</code>"),
        ("commands.html", "<code>@write</code> <code>@string</code> <code>@fast</code>"),
        ("settings.html", "Redis name <code>maxclients</code> · <strong>live</strong>"),
        ("metrics.html", "<code>talus_diverged</code>"),
        ("errors.html", "409 <code>would_break</code>"),
        ("command-line.html", "talus cluster remove [OPTIONS] &lt;MEMBER&gt;"),
        ("command-line.html", "variable <code>TALUS_URL</code>"),
    ] {
        assert!(files[file].contains(part), "no {part} in {file}");
    }
}

/// Errors are made where they arise, so their kinds are looked for in the source.
#[test]
fn every_kind_of_error_is_explained() {
    // They follow an `ERR`.
    const NO_KINDS: [&str; 3] = ["CLIENT", "OPTIN", "PREFIX"];
    let mut sources = files_below(Path::new("src"));
    sources.retain(|path| !path.starts_with("src/book") && path.extension() == Some("rs".as_ref()));
    sources.push("resp/src/error.rs".into());
    let source = String::from_iter(sources.iter().map(|path| read_to_string(path).unwrap()));
    let source = Vec::from_iter(source.split_whitespace()).join(" ").replace("( ", "(");
    let source = source.replace("format!(", "");
    let texts = ["refuse(\"", "Raw(\"", "#[error(\""].map(|it| source.split(it).skip(1));
    let words = texts.into_iter().flatten().filter_map(|text| text.split([' ', '"']).next());
    let is_kind = |word: &&str| word.len() > 2 && word.chars().all(|it| it.is_ascii_uppercase());
    let sent = BTreeSet::from_iter(words.filter(is_kind).filter(|it| !NO_KINDS.contains(it)));
    let told = BTreeSet::from_iter(OF_THE_CLUSTER.iter().chain(OF_THE_REQUEST).map(|it| it.code));
    assert_eq!(Vec::from_iter(sent.difference(&told)), [&""; 0], "add to src/book/errors.rs");
    for code in told {
        let is_there = ['"', '-'].iter().any(|before| source.contains(&format!("{before}{code} ")));
        assert!(is_there, "nothing sends {code}");
    }
}

#[tokio::test]
async fn it_is_served_under_a_strict_policy() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async { axum::serve(listener, routes(command)).await });
    let asked = tokio::task::spawn_blocking(move || {
        let agent = ureq::Agent::new_with_config(ureq::Agent::config_builder().proxy(None).build());
        let get = |path| agent.get(format!("http://{address}{path}")).call();
        let mut index = get("/docs").unwrap();
        let policy = index.headers()["content-security-policy"].to_str().unwrap();
        assert!(policy.starts_with("default-src 'none'"));
        assert!(index.body_mut().read_to_string().unwrap().contains("<h1 id=\"talus\">"));
        assert_eq!(get("/docs/book.css").unwrap().headers()["content-type"], "text/css");
        assert!(matches!(get("/docs/nothing.html"), Err(ureq::Error::StatusCode(404))));
    });
    asked.await.unwrap();
}
