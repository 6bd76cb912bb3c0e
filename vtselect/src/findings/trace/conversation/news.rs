//! Which parts of a call's input are new. Comparing with the call before would not do: histories are cut at the front or summed up,
//! agents take turns, and people say "yes" twice. So it goes by how often a part has been shown, and when it last was.

use super::notes::KnownPart;
use crate::genai::messages::Speaker;
use hashbrown::HashMap;
use std::sync::Arc;

/// Counts the parts that were shown.
pub(super) type Moment = usize;

#[derive(Default)]
pub(super) struct News {
    /// By key: how often, and when last
    shown: HashMap<u64, (usize, Moment)>,
    now: Moment,
}

impl News {
    pub(super) fn now(&self) -> Moment {
        self.now
    }

    pub(super) fn show(&mut self, part: &KnownPart) {
        self.now += 1;
        let (times, last) = self.shown.entry(part.key).or_default();
        (*times, *last) = (*times + 1, self.now);
    }

    pub(super) fn is_shown_since(&self, part: &KnownPart, moment: Moment) -> bool {
        self.of(part).1 > moment
    }

    /// For each part, whether it is new. The trace, or the tool within which the call is, began at `began`.
    pub(super) fn in_input(&self, input: &[Arc<KnownPart>], began: Moment) -> Vec<bool> {
        let mut times: HashMap<u64, usize> = HashMap::new();
        let is_more_often = |part: &Arc<KnownPart>| {
            let times = times.entry(part.key).or_default();
            *times += 1;
            *times > self.of(part).0
        };
        let mut new: Vec<bool> = input.iter().map(is_more_often).collect();

        // What follows the last answer is new unless it was shown after that answer.
        if let Some(answer) = input.iter().rposition(|known| known.part.speaker == Speaker::Assistant) {
            let answered = if new[answer] {
                self.now
            } else {
                self.of(&input[answer]).1
            };
            for (new, part) in new.iter_mut().zip(input).skip(answer + 1) {
                *new |= part.is_dialogue() && !self.is_shown_since(part, answered);
            }
        }

        // The same question in another trace or tool is asked again; in the same one, the call is only tried again.
        let question = input
            .iter()
            .rev()
            .take_while(|known| known.part.speaker == Speaker::User);
        let question = input.len() - question.count();
        let is_told = |at: usize| new[at] || self.is_shown_since(&input[at], began);
        if !(question..input.len()).any(is_told) {
            new[question..].fill(true);
        }
        new
    }

    fn of(&self, part: &KnownPart) -> (usize, Moment) {
        self.shown.get(&part.key).copied().unwrap_or_default()
    }
}

/// How many parts at the front of an input are history: those up to the last answer before the user's last message.
pub(super) fn history_in(input: &[Arc<KnownPart>]) -> usize {
    let asked = input.iter().rposition(|known| known.part.speaker == Speaker::User);
    let is_answer = |known: &Arc<KnownPart>| matches!(known.part.speaker, Speaker::Assistant | Speaker::Tool);
    let answer = input[..asked.unwrap_or_default()].iter().rposition(is_answer);
    answer.map_or(0, |answer| answer + 1)
}
