//! The Model Context Protocol: language models ask for causes, and get [`crate::findings`] as a few lines of text. Their filters are
//! TraceQL, so it stands above the query APIs. It keeps nothing between two requests.
//!
//! | What | Where |
//! |---|---|
//! | HTTP, and JSON-RPC in both eras of the protocol | `transport`, `message` |
//! | What a tool is, and the tools | `tool`, `tools` |
//! | A call at work: its arguments, the spans that they name, and why there are none | `inquiry`, `arguments`, `selection`, `nothing` |
//! | Answers within their budget; what applications have sent, as quoted data | `report`, `words` |

mod arguments;
mod inquiry;
mod message;
mod nothing;
mod report;
mod selection;
#[cfg(test)]
mod tests;
mod tool;
mod tools;
mod transport;
mod words;

pub(crate) use transport::{PATH_IN_TEMPO, WELL_KNOWN, router};
