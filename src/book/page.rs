//! One page of Markdown, read: its headings, and where its links lead.
//!
//! Anchors and relative links mean what they mean in a repository browser, so one text does for both.

use pulldown_cmark::{Event, HeadingLevel, Options, Parser, Tag, TagEnd};

/// A page that has been read.
pub struct Page {
    /// The part of the book that it is in.
    pub part: &'static str,
    /// In the source tree.
    pub path: &'static str,
    /// Its text. Every heading has its anchor as its id.
    pub events: Vec<Event<'static>>,
    /// In their order; the first is the title.
    pub headings: Vec<Heading>,
}

/// A place that can be linked to.
pub struct Heading {
    pub level: HeadingLevel,
    pub text: String,
    /// Unique in its page.
    pub anchor: String,
    /// Whether it is one span of code: then its section explains that command, setting or the like.
    pub is_term: bool,
}

impl Page {
    pub fn read(part: &'static str, path: &'static str, text: &str) -> Self {
        let events = Parser::new_ext(text, Options::ENABLE_TABLES).map(Event::into_static);
        let (mut events, mut headings) = (Vec::from_iter(events), Vec::new());
        let mut rest = events.as_mut_slice();
        while let [event, after @ ..] = rest {
            if let Event::Start(Tag::Heading { level, id, .. }) = event {
                let heading = Heading::read(*level, after, &headings);
                *id = Some(heading.anchor.clone().into());
                headings.push(heading);
            }
            rest = after;
        }
        Self { part, path, events, headings }
    }

    /// Its name in the book.
    pub fn file(&self) -> String {
        let name = self.path.strip_prefix("docs/").and_then(|name| name.strip_suffix(".md"));
        name.map_or_else(|| super::INDEX.into(), |name| format!("{name}.html"))
    }

    pub fn title(&self) -> &str {
        self.headings.first().map_or(self.path, |heading| &heading.text)
    }

    /// The path in the source tree that a link names, and its `#anchor` if it has one. None if it leads to
    /// another site.
    pub fn target<'a>(&self, link: &'a str) -> Option<(String, &'a str)> {
        let (relative, anchor) = link.split_at(link.find('#').unwrap_or(link.len()));
        let mut path = Vec::from_iter(self.path.split('/'));
        if !relative.is_empty() {
            path.pop();
        }
        for step in relative.split_terminator('/') {
            match step {
                ".." if !path.is_empty() => drop(path.pop()),
                _ => path.push(step),
            }
        }
        (!link.contains("://")).then(|| (path.join("/"), anchor))
    }
}

impl Heading {
    /// The heading whose words `events` begin with.
    fn read(level: HeadingLevel, events: &[Event<'_>], before: &[Heading]) -> Self {
        let is_end = |event: &Event<'_>| matches!(event, Event::End(TagEnd::Heading(_)));
        let words = events.split(is_end).next().unwrap_or_default();
        let text = String::from_iter(words.iter().filter_map(|event| match event {
            Event::Text(text) | Event::Code(text) => Some(text.as_ref()),
            _ => None,
        }));
        let anchor = anchor(&text, before);
        Self { level, text, anchor, is_term: matches!(words, [Event::Code(_)]) }
    }
}

/// By GitHub's rule: lower case, hyphens for blanks, no punctuation, and a number if it is taken.
fn anchor(text: &str, before: &[Heading]) -> String {
    let stays = |sign: char| sign.is_alphanumeric() || "-_ ".contains(sign);
    let plain = text.to_lowercase().replace(|sign| !stays(sign), "").replace(' ', "-");
    let is_free = |anchor: &String| before.iter().all(|heading| heading.anchor != *anchor);
    let numbered = (1..=before.len()).map(|number| format!("{plain}-{number}"));
    std::iter::once(plain.clone()).chain(numbered).find(is_free).unwrap_or_default()
}
