//! The documentation as a book: README and `docs/`, compiled in, as pages of HTML.
//!
//! `contents` lists the pages, `page` reads the Markdown of one, `html` writes it, and `serve` hands
//! it out. `reference` and `errors` continue some pages with what the tables of the code say.
//! A test keeps a copy of those entries in `docs/`, so that they can be read in the repository.
//!
//! Invariants
//! * The book is the same at every node: it tells nothing of settings, environment or data, so it is
//!   open to everybody.
//! * A page runs no script and loads nothing but the style sheet. Links are relative, so that the same
//!   files do in a folder.

mod contents;
mod errors;
mod html;
mod page;
mod reference;
mod serve;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use contents::PARTS;
use page::Page;
pub use serve::routes;

/// Makes the description of the command line, which is above this module.
pub type CommandLine = fn() -> clap::Command;

/// The file that a reader begins with.
pub const INDEX: &str = "index.html";
const STYLE: &str = "book.css";

/// All files of the book, by name.
pub fn files(command_line: CommandLine) -> BTreeMap<String, String> {
    let pages = pages(command_line);
    let book = html::Book::of(&pages);
    let style = (STYLE.into(), include_str!("book.css").into());
    pages.iter().map(|page| (page.file(), book.print(page))).chain([style]).collect()
}

fn pages(command_line: CommandLine) -> Vec<Page> {
    let read = |part, source: &contents::Source| {
        let (written, generated) = source.parts(command_line);
        Page::read(part, source.path, &format!("{written}\n{generated}"))
    };
    PARTS.iter().flat_map(|(part, sources)| sources.iter().map(|it| read(part, it))).collect()
}
