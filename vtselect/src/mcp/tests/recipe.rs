//! The incidents that the page's findings are tested with, asked about as the instructions tell a model to: problems, differences, one
//! trace. Each call is the first that the answer before it proposes; what was planted only judges the answers.

use super::super::words::{ends, service_and_name};
use super::*;
use crate::findings::{Planted, planted};
use common::time::TimeRange;
use std::time::Duration;

/// The made-up days are moved into the past, by whole days.
const EARLIER: Duration = Duration::from_secs(1_000 * 86_400);

/// What is wrong with the answers about an incident.
async fn miss(mut incident: Planted) -> Option<String> {
    for span in &mut incident.spans {
        (span.start, span.end) = (span.start.saturating_sub(EARLIER), span.end.saturating_sub(EARLIER));
    }
    let [start, end] = [incident.shown.start, incident.shown.end].map(|at| at.saturating_sub(EARLIER));
    let [start, end] = ends(TimeRange::new(start, end));
    let client = Client::new(incident.spans);
    let mut answers = vec![client.text("find_problems", json!({"start": start, "end": end})).await];
    let mut last = "find_problems".to_owned();
    while answers.len() < 3 && last != "explain_trace" {
        let before = answers.last().unwrap().clone();
        let Some((tool, arguments)) = proposed(&before).next() else {
            break;
        };
        answers.push(client.text(tool, arguments).await);
        tool.clone_into(&mut last);
    }
    let names_cause = |text: &str| {
        let mut causes = incident.causes.iter();
        causes.any(|cause| text.contains(&service_and_name(&cause.service, cause.name.as_deref().unwrap())))
    };
    // To be named somewhere is not enough: a small system has few operations.
    let mut first_finding = answers[0].lines().skip(1);
    let headline = first_finding.next().unwrap_or_default();
    let details: String = first_finding.take_while(|line| line.starts_with(' ')).collect();
    let first_difference = answers.get(1).and_then(|text| text.lines().nth(1)).unwrap_or_default();
    let names_value =
        |value: &String| [headline, &details].concat().contains(value) && first_difference.contains(value);
    let is_found = headline.starts_with("1. ")
        && names_cause(headline)
        && incident.value.as_ref().is_none_or(names_value)
        && last == "explain_trace"
        && names_cause(answers.last().unwrap())
        && answers.iter().map(String::len).sum::<usize>() < 12_000;
    (!is_found).then(|| format!("{}:\n{}\n", incident.name, answers.join("\n\n")))
}

#[tokio::test]
async fn three_calls_name_the_cause_of_eleven_of_twelve_incidents() {
    for round in planted() {
        let mut missed = Vec::new();
        for incident in round {
            missed.extend(miss(incident).await);
        }
        println!("missed {}: {}", missed.len(), missed.concat());
        assert!(missed.len() <= 1);
    }
}
