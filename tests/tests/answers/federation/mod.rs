//! Tests the union of several tenants and members against one store that has all their spans.

mod comparison;
mod configuration;
mod contract;
mod costs;
mod estimates;
mod fixture;
mod fuzz_corpus;
mod layout;
mod plans;
mod random;
mod rows;
mod windows;
