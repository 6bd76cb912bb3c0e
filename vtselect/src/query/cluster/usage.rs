//! What is used of the disks: every node is asked for all that it holds, as each copy takes its bytes.

use super::answer_buffer::{Out, WAITING};
use super::attempt::{Attempt, Outcome};
use super::reading::Asker;
use super::sent_rows::Delivered;
use common::cluster::{ClusterState, Extent, Member, MemberState};
use common::contract::QueryError;
use common::query::usage::Used;
use common::query::{Answer, Plan};
use futures::future::try_join_all;
use tokio::sync::mpsc;

/// No other node can answer for one that fails: the answer is partial then, or there is none.
pub(super) async fn answer(asker: Asker, plan: Plan) -> Result<(), QueryError> {
    let state = asker.first_state().await?;
    // What those that are away had is on the others by now, or on its way there.
    let members = state
        .members
        .values()
        .filter(|member| member.state != MemberState::Away);
    let parts = try_join_all(members.map(|member| of_member(&asker, &state, member, &plan))).await?;
    let copies = u64::from(state.settings.replication_factor).min(parts.len() as u64);
    let mut whole = Answer::empty_for(&plan);
    parts.into_iter().for_each(|part| whole.merge(part));
    if let Answer::Groups { groups, .. } = &mut whole {
        Used::count_spans_once(groups, copies);
    }
    asker.out.send(Ok(whole), None).await
}

async fn of_member(asker: &Asker, state: &ClusterState, member: &Member, plan: &Plan) -> Result<Answer, QueryError> {
    let attempt = Attempt {
        id: member.id,
        node: asker.view.node(member.id),
        extent: Extent {
            slots: state.settings.slots,
            ranges: Vec::new(),
        },
        version: state.version,
        // What it holds takes space, whether that is all that it should hold or not.
        last_resort: true,
        delivered: Delivered::default(),
    };
    let (mut outcome, mut answer) = ask(asker, &attempt, plan).await?;
    // A node that was slow for a moment gets a second chance, as there is no other.
    if matches!(outcome, Outcome::Lost(_)) && asker.health.answers(member.id).await {
        (outcome, answer) = ask(asker, &attempt, plan).await?;
    }
    let context = &asker.out.context;
    match outcome {
        Outcome::Complete | Outcome::NotInSync => {}
        Outcome::Failed(error) | Outcome::Overloaded(error) => return Err(error),
        Outcome::Lost(_) if context.is_partial_allowed() => {
            let cause = format!("no response from storage node {}", member.addr);
            context.partial().set_because(&cause);
        }
        Outcome::Lost(error) => {
            let why = format!("cannot get the usage of storage node {}: {error}", member.addr);
            return Err(QueryError::Unavailable(why));
        }
    }
    Ok(answer)
}

/// What became of an attempt, and the answer, which is empty unless it was complete.
async fn ask(asker: &Asker, attempt: &Attempt, plan: &Plan) -> Result<(Outcome, Answer), QueryError> {
    let (sender, mut receiver) = mpsc::channel(WAITING);
    let out = Out {
        sender,
        ..asker.out.clone()
    };
    let take = async {
        let mut answer = Answer::empty_for(plan);
        while let Some(piece) = receiver.recv().await {
            answer.merge(piece.answer?);
        }
        Ok::<_, QueryError>(answer)
    };
    let (outcome, answer) = tokio::join!(attempt.run(plan, out, &asker.health), take);
    Ok((outcome, answer?))
}
