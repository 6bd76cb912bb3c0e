//! What a trace says by itself, without others to compare it with.

use super::causes::{self, Cause, Usual};
use super::clocks::{self, ClockShift};
use super::critical::{CriticalPath, self_times};
use super::outline::Outline;
use super::repeats::{self, Repeats};
use super::tree::Tree;
use super::waits::{self, Wait};
use common::contract::QueryError;
use common::schedule::give_way;

#[derive(Debug)]
pub struct Explained {
    /// With its clocks corrected
    pub outline: Outline,
    pub clocks: Vec<ClockShift>,
    /// The span that a person means by "the trace"
    pub root: usize,
    pub path: CriticalPath,
    /// The duration of each span without the time that its children cover
    pub self_times: Vec<i64>,
    pub repeats: Vec<Repeats>,
    /// Those between parents and children, the longest first
    pub waits: Vec<Wait>,
    pub(super) tree: Tree,
}

impl Explained {
    /// To be called on the threads that queries share.
    ///
    /// # Errors
    /// Once the query is cancelled or late.
    pub fn new(mut outline: Outline) -> Result<Self, QueryError> {
        let mut tree = Tree::of(&outline.spans);
        if clocks::correct(&mut outline.spans, &tree) {
            outline.sort();
            tree = Tree::of(&outline.spans);
        }
        give_way()?;
        let root = tree.main_root(&outline.spans);
        let path = CriticalPath::of(&outline.spans, &tree, root);
        give_way()?;
        Ok(Self {
            clocks: clocks::shifts(&outline),
            root,
            path,
            self_times: self_times(&outline.spans, &tree),
            repeats: repeats::find(&outline, &tree),
            waits: waits::by_parents(&outline),
            tree,
            outline,
        })
    }

    /// How long the root took.
    pub fn duration(&self) -> i64 {
        self.outline.spans[self.root].duration
    }

    /// What is to blame as far as this trace alone tells, the worst first.
    pub fn causes(&self) -> Vec<Cause> {
        causes::find(self, &self.waits, &Usual::default())
    }

    /// The failure that began it: the deepest failed span, and before others one whose failure came up to a root.
    pub fn first_failure(&self) -> Option<usize> {
        // Of each span whether its failure came up, and its depth.
        let mut ranks = vec![(false, 0usize); self.outline.spans.len()];
        let mut best: Option<usize> = None;
        for &place in &self.tree.order {
            let span = &self.outline.spans[place];
            let (came_up, depth) = span.parent.place().map_or((true, 0), |parent| ranks[parent]);
            ranks[place] = (came_up && span.is_failed(), depth + 1);
            if span.is_failed() && best.is_none_or(|best| ranks[place] > ranks[best]) {
                best = Some(place);
            }
        }
        best
    }

    /// When all was done that did not wait long in a queue, if that is less than half of the trace. Beside such a wait the request
    /// would be too short to be seen.
    pub fn request_end(&self) -> Option<i64> {
        let spans = &self.outline.spans;
        let mut is_later = vec![false; spans.len()];
        for wait in self.waits.iter().filter(|wait| wait.waited > self.duration()) {
            is_later[wait.span] = true;
        }
        let (mut request, mut whole) = (0, 0);
        for &place in &self.tree.order {
            is_later[place] |= spans[place].parent.place().is_some_and(|parent| is_later[parent]);
            whole = whole.max(spans[place].end());
            if !is_later[place] {
                request = request.max(spans[place].end());
            }
        }
        (request > 0 && request < whole / 2).then_some(request)
    }
}
