//! Investigates the synthetic incidents that also test the web UI's findings, in the order that the server instructions
//! recommend: problems, differences, one trace. Each call is the first suggestion of the previous response. The known
//! cause is only used to grade the responses.

use super::*;
use crate::mcp::render::{format_bounds, format_service_and_name};
use common_model::time::TimeRange;
use std::time::Duration;
use vtselect_findings::testing::incidents::{InjectedIncident, injected_incidents};

/// The synthetic spans are shifted into the past by this whole number of days.
const TIME_SHIFT: Duration = Duration::from_secs(1_000 * 86_400);

/// Investigates an incident. Returns the transcript if the responses fail to identify the cause.
async fn transcript_if_missed(mut incident: InjectedIncident) -> Option<String> {
    for span in &mut incident.spans {
        (span.start, span.end) = (
            span.start.saturating_sub(TIME_SHIFT),
            span.end.saturating_sub(TIME_SHIFT),
        );
    }
    let [start, end] = [incident.range.start, incident.range.end].map(|time| time.saturating_sub(TIME_SHIFT));
    let [start, end] = format_bounds(TimeRange::new(start, end));
    let client = McpTestClient::new(incident.spans);
    let mut responses = vec![
        client
            .call_ok("find_problems", json!({"start": start, "end": end}))
            .await,
    ];
    let mut last_tool = "find_problems".to_owned();
    while responses.len() < 3 && last_tool != "explain_trace" {
        let previous = responses.last().unwrap().clone();
        let Some((tool, arguments)) = suggested_calls(&previous).next() else {
            break;
        };
        responses.push(client.call_ok(tool, arguments).await);
        tool.clone_into(&mut last_tool);
    }
    let names_cause = |text: &str| {
        let mut causes = incident.causes.iter();
        causes.any(|cause| text.contains(&format_service_and_name(&cause.service, cause.name.as_deref().unwrap())))
    };
    // A mention anywhere is not enough, because a small system has few operations. The cause must be the first finding.
    let mut first_finding = responses[0].lines().skip(1);
    let headline = first_finding.next().unwrap_or_default();
    let details: String = first_finding.take_while(|line| line.starts_with(' ')).collect();
    let first_difference = responses
        .get(1)
        .and_then(|text| text.lines().nth(1))
        .unwrap_or_default();
    let names_value =
        |value: &String| [headline, &details].concat().contains(value) && first_difference.contains(value);
    let is_found = headline.starts_with("1. ")
        && names_cause(headline)
        && incident.value.as_ref().is_none_or(names_value)
        && last_tool == "explain_trace"
        && names_cause(responses.last().unwrap())
        && responses.iter().map(String::len).sum::<usize>() < 12_000;
    (!is_found).then(|| format!("{}:\n{}\n", incident.name, responses.join("\n\n")))
}

#[tokio::test]
async fn three_calls_name_the_cause_of_eleven_of_twelve_incidents() {
    for round in injected_incidents() {
        let mut missed = Vec::new();
        for incident in round {
            missed.extend(transcript_if_missed(incident).await);
        }
        println!("missed {}: {}", missed.len(), missed.concat());
        assert!(missed.len() <= 1);
    }
}
