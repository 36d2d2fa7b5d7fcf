//! Pages as HTML: the text, its links turned to the files of the book, and the navigation.
//!
//! A span of code that names a command, a setting, a metric or an error links to its entry, without
//! anybody writing that link.

use std::collections::HashMap;

use pulldown_cmark::{Event, HeadingLevel, Tag, TagEnd};

use super::page::{Heading, Page};

/// What a page has to know of the others.
pub struct Book<'a> {
    pages: &'a [Page],
    /// Where each term is explained.
    terms: HashMap<&'a str, String>,
}

impl<'a> Book<'a> {
    pub fn of(pages: &'a [Page]) -> Self {
        let terms = pages.iter().flat_map(|page| {
            let terms = page.headings.iter().filter(|heading| heading.is_term);
            terms.map(|term| (term.text.as_str(), format!("{}#{}", page.file(), term.anchor)))
        });
        Self { pages, terms: terms.collect() }
    }

    /// The whole file.
    pub fn print(&self, page: &Page) -> String {
        format!(
            include_str!("page.html"),
            title = escape(page.title()),
            index = super::INDEX,
            style = super::STYLE,
            version = env!("CARGO_PKG_VERSION"),
            navigation = self.navigation(page),
            text = self.text(page),
        )
    }

    fn navigation(&self, current: &Page) -> String {
        let part = |pages: &[Page]| {
            let items = String::from_iter(pages.iter().map(|page| item(page, current)));
            format!("<p>{}</p>\n<ul>\n{items}</ul>\n", pages[0].part)
        };
        self.pages.chunk_by(|one, next| one.part == next.part).map(part).collect()
    }

    fn text(&self, page: &Page) -> String {
        // Links do not nest. This closes the one that is open.
        let mut closing = None;
        let markup = |html: String| Event::InlineHtml(html.into());
        let events = without_images(&page.events).cloned().flat_map(|event| match event {
            Event::Start(Tag::Link { dest_url, .. }) => {
                let (open, close) = self.link(page, &dest_url);
                closing = Some(close);
                vec![markup(open)]
            }
            Event::Start(Tag::Heading { id: Some(ref anchor), .. }) => {
                closing = Some("</a>");
                let open = format!("<a href=\"#{anchor}\">");
                vec![event, markup(open)]
            }
            Event::End(TagEnd::Link) => vec![markup(closing.take().unwrap_or_default().into())],
            Event::End(TagEnd::Heading(_)) => {
                vec![markup(closing.take().unwrap_or_default().into()), event]
            }
            Event::Code(ref code) if closing.is_none() && self.terms.contains_key(&**code) => {
                let open = format!("<a class=\"term\" href=\"{}\">", self.terms[&**code]);
                vec![markup(open), event, markup("</a>".into())]
            }
            // What looks like a tag is a word in angle brackets.
            Event::Html(text) | Event::InlineHtml(text) => vec![Event::Text(text)],
            other => vec![other],
        });
        let mut html = String::new();
        pulldown_cmark::html::push_html(&mut html, events);
        html
    }

    /// The tags around a link. A file of the source tree that is not in the book can only be named.
    fn link(&self, from: &Page, link: &str) -> (String, &'static str) {
        let to = |url: &str| (format!("<a href=\"{}\">", escape(url)), "</a>");
        let Some((path, anchor)) = from.target(link) else { return to(link) };
        match self.pages.iter().find(|page| page.path == path) {
            Some(page) => to(&(page.file() + anchor)),
            None => (format!("<abbr title=\"{} in the source tree\">", escape(&path)), "</abbr>"),
        }
    }
}

/// The book consists of text files, so it omits images together with their alternative text.
fn without_images<'a>(events: &'a [Event<'static>]) -> impl Iterator<Item = &'a Event<'static>> {
    let is_edge = |event: &Event<'_>| {
        matches!(event, Event::Start(Tag::Image { .. }) | Event::End(TagEnd::Image))
    };
    events.split(is_edge).step_by(2).flatten()
}

/// A page in the navigation; the current one with its sections.
fn item(page: &Page, current: &Page) -> String {
    let (file, title) = (page.file(), escape(page.title()));
    if page.path != current.path {
        return format!("<li><a href=\"{file}\">{title}</a></li>\n");
    }
    let section =
        |it: &Heading| format!("<li><a href=\"#{}\">{}</a></li>\n", it.anchor, escape(&it.text));
    let sections = page.headings.iter().filter(|heading| heading.level == HeadingLevel::H2);
    let sections = String::from_iter(sections.map(section));
    format!(
        "<li><a href=\"{file}\" aria-current=\"page\">{title}</a>\n<ul>\n{sections}</ul></li>\n"
    )
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('"', "&quot;")
}
