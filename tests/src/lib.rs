//! Shared support for integration tests: server processes and clusters, a verifiable write load, and test suites that
//! several implementations must pass.

pub mod backup;
pub mod certificates;
pub mod cgroup;
pub mod cluster;
pub mod conformance;
pub mod contract_suite;
pub mod deployment;
pub mod documents;
pub mod hanging_disk;
pub mod http;
pub mod load;
pub mod netns;
pub mod power_cut;
pub mod process;
pub mod protobuf;
pub mod release;
pub mod sample;
pub mod seaweedfs;
pub mod vtctl;
pub mod vtgen;
pub mod wait;

pub use common_testing::long_run::short_or_long;
