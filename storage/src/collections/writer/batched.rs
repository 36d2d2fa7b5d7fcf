//! Applies a [batch](crate::collections::batch) to a tree.
//!
//! One descent divides the targets among the children of each inner page. Each affected leaf is merged with its
//! edits, and each parent is rebuilt from the results. Pages without an effective edit are not written.

use std::ops::Range;

use super::{Child, JOINED_BYTES_MAX, SMALL_BYTES, Writer, between, described, join_pages, least};
use crate::collections::batch::{Decide, Edit, Span, Target, Targets};
use crate::collections::cost;
use crate::collections::page::{Builder, PAGE_BYTES, Page};
use crate::collections::tree::{Pages, Tree};
use crate::error::Result;
use crate::steps;

/// A growing leaf is written out whenever this much of it is buffered.
const BUFFERED_BYTES_MAX: usize = 32 * PAGE_BYTES;

/// A page in its tree.
#[derive(Clone, Copy)]
struct Node {
    id: u64,
    height: u8,
    /// The rightmost page of a level is split into full pages, since appends will not return to them.
    is_last: bool,
}

/// The pages that replace one page. The first keeps its ID.
struct Output {
    node: Node,
    buffer: Builder,
    written: Vec<Child>,
    /// The last key written, if more may follow.
    last_key: Vec<u8>,
}

/// Adjacent children of an inner page, and their replacements.
type Run = (Range<usize>, Vec<Child>);

impl Output {
    fn new(node: Node) -> Self {
        Self { node, buffer: Builder::new(), written: Vec::new(), last_key: Vec::new() }
    }

    fn push_children(&mut self, children: &[Child]) {
        children.iter().for_each(|child| self.buffer.push(&child.separator, &child.value()));
    }
}

impl Writer<'_, '_> {
    /// Applies a batch. Returns the new number of elements, or `None` if nothing was written.
    pub(in crate::collections) fn update<V: AsRef<[u8]>>(
        &mut self,
        tree: &mut Tree,
        targets: Targets<'_>,
        decide: &mut Decide<'_, V>,
    ) -> Result<Option<u64>> {
        let Tree::Rows { root, height } = tree else { unreachable!("it has rows of its own") };
        let node = Node { id: *root, height: *height, is_last: true };
        let Some(mut top) = self.update_node(node, targets, targets.whole(), decide)? else {
            return Ok(None);
        };
        while top.len() > 1 {
            *height += 1;
            let mut output = Output::new(Node { id: self.new_id(), height: *height, ..node });
            output.push_children(&top);
            top = self.finish(output)?;
        }
        self.set_root(top.first(), root, height)?;
        Ok(Some(top.first().map_or(0, |only| only.count)))
    }

    /// Returns the pages that replace `node`, or `None` if it is unchanged.
    fn update_node<V: AsRef<[u8]>>(
        &mut self,
        node: Node,
        targets: Targets<'_>,
        mut span: Span,
        decide: &mut Decide<'_, V>,
    ) -> Result<Option<Vec<Child>>> {
        self.txn.steps().spend(cost::BATCH_PAGE_READ)?;
        let row = self.txn.page(&self.home, node.id)?;
        let page = Page::new(row.value());
        if node.height == 0 {
            return self.update_leaf(node, &page, targets, span, decide);
        }
        let mut runs: Vec<Run> = Vec::new();
        while !span.targets.is_empty() {
            let (at, part) = targets.route(&page, &span);
            span.targets.start = part.targets.end;
            let is_last = node.is_last && at + 1 == page.len;
            let below = Node { id: super::child(&page, at).0, height: node.height - 1, is_last };
            let Some(mut new) = self.update_node(below, targets, part, decide)? else { continue };
            if let Some(first) = new.first_mut() {
                first.separator = page.key(at).to_vec();
            }
            let adjacent = runs.pop_if(|(replaced, _)| replaced.end == at);
            let (replaced, mut children) = adjacent.unwrap_or((at..at, Vec::new()));
            for child in new {
                self.append_child(&mut children, child, below.height)?;
            }
            runs.push((replaced.start..at + 1, children));
        }
        if runs.is_empty() { Ok(None) } else { self.rebuild_inner(node, &page, runs).map(Some) }
    }

    fn update_leaf<'p, V: AsRef<[u8]>>(
        &mut self,
        node: Node,
        leaf: &Page<'p>,
        targets: Targets<'p>,
        span: Span,
        decide: &mut Decide<'_, V>,
    ) -> Result<Option<Vec<Child>>> {
        self.txn.steps().spend(cost::BATCH_TARGET * span.targets.len() as u64)?;
        let (mut output, mut copied) = (None, 0);
        let mut remaining = span.targets.peekable();
        while let Some(first) = remaining.next() {
            let (key, place) = targets.locate(leaf, span.base, first);
            let old = (!place.is_empty()).then(|| leaf.element(place.start).1);
            let (mut edit, mut next) = (Edit::<V>::Keep, Some(first));
            while let Some(target) = next {
                let value = match &edit {
                    Edit::Keep => old,
                    Edit::Remove => None,
                    Edit::Put(value) => Some(value.as_ref()),
                };
                let (exists, steps) = (value.is_some(), self.txn.steps());
                let (tag, is_repeat) = (targets.tag(target), target != first);
                match decide(Target { tag, key, value, is_repeat, steps })? {
                    Edit::Keep => {}
                    Edit::Remove if !exists => {}
                    effective => edit = effective,
                }
                next = remaining.next_if(|target| targets.repeats(*target));
            }
            if matches!(edit, Edit::Keep) {
                continue;
            }
            let output = output.get_or_insert_with(|| Output::new(node));
            output.buffer.extend(leaf, copied..place.start);
            copied = place.end;
            if let Edit::Put(value) = edit {
                output.buffer.push(key, value.as_ref());
                if output.buffer.bytes_from(0) > BUFFERED_BYTES_MAX {
                    self.flush(output)?;
                    output.last_key = key.to_vec();
                }
            }
        }
        let Some(mut output) = output else { return Ok(None) };
        output.buffer.extend(leaf, copied..leaf.len);
        self.finish(output).map(Some)
    }

    /// Appends a page to its left siblings, or merges it into the last of them if either is small.
    fn append_child(&mut self, siblings: &mut Vec<Child>, right: Child, height: u8) -> Result<()> {
        let merges = |left: &mut Child| {
            left.bytes.min(right.bytes) < SMALL_BYTES
                && left.bytes + right.bytes <= JOINED_BYTES_MAX
        };
        let Some(left) = siblings.pop_if(merges) else {
            siblings.push(right);
            return Ok(());
        };
        self.txn.steps().spend(cost::BATCH_PAGE_WRITTEN + cost::PAGE_REMOVED)?;
        let rows = [self.txn.page(&self.home, left.id)?, self.txn.page(&self.home, right.id)?];
        let [first, second] = rows.each_ref().map(|row| Page::new(row.value()));
        let joined = join_pages(first, second, &right.separator, height);
        self.delete(right.id);
        // A long separator can make the result too long for one page.
        let mut pages = self.put(left.id, &joined, height, super::Grows::Within);
        pages[0].separator = left.separator;
        siblings.append(&mut pages);
        Ok(())
    }

    fn rebuild_inner(&mut self, node: Node, old: &Page<'_>, runs: Vec<Run>) -> Result<Vec<Child>> {
        let (mut output, mut copied) = (Output::new(node), 0);
        for (mut replaced, mut children) in runs {
            // The final run merges to the left, unless the previous run has absorbed that neighbor.
            if replaced.end < old.len || copied < replaced.start {
                self.join_small(old, node.height - 1, &mut children, &mut replaced)?;
            }
            if let Some(first) = children.first_mut() {
                old.key(replaced.start).clone_into(&mut first.separator);
            }
            output.buffer.extend(old, copied..replaced.start);
            output.push_children(&children);
            copied = replaced.end;
        }
        output.buffer.extend(old, copied..old.len);
        self.finish(output)
    }

    fn finish(&mut self, mut output: Output) -> Result<Vec<Child>> {
        self.flush(&mut output)?;
        if output.written.is_empty() {
            self.txn.steps().spend(cost::PAGE_REMOVED)?;
            self.delete(output.node.id);
        }
        Ok(output.written)
    }

    /// Writes the buffered elements as pages.
    fn flush(&mut self, output: &mut Output) -> Result<()> {
        let Output { node, buffer, written, last_key } = output;
        let mut start = 0;
        while start < buffer.count() {
            let end = page_end(buffer, start, *node);
            let bytes = buffer.page(start..end);
            let work = cost::BATCH_PAGE_WRITTEN + steps::written(bytes.len() as u64);
            self.txn.steps().spend(work)?;
            let id = if written.is_empty() { node.id } else { self.new_id() };
            self.write(id, &bytes);
            let mut child = described(id, &bytes, node.height);
            if !written.is_empty() {
                let left = if start == 0 { &last_key[..] } else { buffer.key(start - 1) };
                let right = buffer.key(start);
                let separator = if node.height == 0 { between(left, right) } else { right };
                child.separator = separator.to_vec();
            }
            written.push(child);
            start = end;
        }
        buffer.clear();
        Ok(())
    }
}

/// Where the page ends that begins at `start`.
fn page_end(buffer: &Builder, start: usize, node: Node) -> usize {
    const CAPACITY: usize = PAGE_BYTES - 2;
    let (rest, least) = (buffer.bytes_from(start), least(node.height));
    if rest <= CAPACITY || buffer.count() - start < 2 * least {
        return buffer.count();
    }
    let goal = if node.is_last { CAPACITY } else { rest / rest.div_ceil(CAPACITY) };
    let bytes_to = |end: usize| rest - buffer.bytes_from(end);
    let last = buffer.count() - least;
    let is_full = |end: &usize| bytes_to(*end) >= goal || bytes_to(end + 1) > CAPACITY;
    (start + least..last).find(is_full).unwrap_or(last)
}
