//! Random admin commands for a copy: everything that changes something, except a confirmed takeover.

use super::original::{AGES, Original, TENANTS};
use crate::rng::SimRng;
use common_model::time::UnixNanos;
use tests::deployment::Deployment;

/// Returns the arguments of `vtctl`, separated by spaces.
pub fn random_command(rng: &mut SimRng, original: &Original, copy: &Deployment) -> String {
    let day = UnixNanos::now().day() - *rng.choose(&AGES);
    let tenant = rng.choose(&TENANTS);
    let backup = rng.choose(&original.backup_names()).clone();
    let trace = *rng.choose(&original.trace_ids(*tenant));
    let node = *rng.choose(&[original.deployment.storage_addrs(), copy.storage_addrs()].concat());
    let rules = original.config.rules_file();
    let name = format!("copy-{}", rng.next());
    let mut commands = vec![
        format!("backup create {name} --keep-last=1"),
        format!("backup create {name} --keep-within=1s"),
        format!("backup create {backup}"),
        format!("backup delete {backup} --yes"),
        "backup delete --keep-last=1 --yes".to_owned(),
        format!("backup verify {backup}"),
        "backup take-over".to_owned(),
        "bucket take-over".to_owned(),
        "bucket repair --yes".to_owned(),
        "bucket discard all --yes".to_owned(),
        format!("erase traces --tenant={tenant}:0 --trace={trace:032x} --count=1 --yes"),
        format!("erase spans --tenant={tenant}:0 --logsql=trace_id:={trace:032x} --count=1 --yes"),
        "erase withdraw 1 --yes".to_owned(),
        "settings retention=2d --yes".to_owned(),
        format!("tenants {tenant}:0 retention=1d --yes"),
        format!("tenants {tenant}:0 max_bytes=1KiB at_limit=drop_oldest_day --yes"),
        "discard-trash --yes".to_owned(),
        format!("downsampling set {} --force --yes", rules.display()),
        format!("downsampling confirm {day} --yes"),
        format!("reopen {day} --yes"),
        format!("snapshot create {name}"),
    ];
    if copy.storage().len() > 1 {
        commands.extend([
            format!("drain {node} --yes"),
            format!("remove {node} --yes"),
            format!("repair {node} --yes"),
            "settings replication_factor=1 --yes".to_owned(),
            "unsafe-force-recovery --yes".to_owned(),
            "discard-lost-spans --yes".to_owned(),
        ]);
    }
    rng.choose(&commands).clone()
}
