//! Serves LogsQL: [`api`] is the HTTP API, and [`run`] executes a query's plan and its remaining pipes. The language
//! itself is in [`vtselect_logsql`].

pub mod api;
pub mod run;
