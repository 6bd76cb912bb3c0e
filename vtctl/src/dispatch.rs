//! Runs a command: finds the nodes that serve it, sends its requests, and prints the result.

use super::bucket::{self, BucketAction};
use super::commands::{self, CliArguments, CliCommand, QueryAction, SnapshotAction, TransferAction};
use super::connection::NodeHttpClient;
use super::escaped_output::{escape_line, print_status};
use super::mask::{self, MaskAction};
use super::routing::{self, NodeApi};
use super::snapshots::{self, SnapshotOperation};
use super::tenant::{self, TenantRef};
use super::{
    CliError, alert_preview, archive, backup, downsampling, erase, export, federation, import, login, prepare_stop,
    requests, separate_clusters, table, take_over, usage, verdict, verify,
};
use common_model::ids::TenantId;
use common_server::api::admin::AdminEffectResponse;
use serde_json::{Value, json};
use std::io::Write;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// Returns the API that serves a command. `None` if it needs no node, or must go to exactly the node that `--addr` names.
fn required_api(command: &CliCommand) -> Option<NodeApi> {
    match command {
        CliCommand::Queries { .. } => Some(NodeApi::RunningQueries),
        CliCommand::Mask {
            action: MaskAction::Try { .. },
        }
        | CliCommand::Erase(_)
        | CliCommand::Archive(_)
        | CliCommand::Export(_)
        | CliCommand::Downsampling(_)
        | CliCommand::Usage(_)
        | CliCommand::PreviewAlerts(_)
        | CliCommand::Verdict(_) => Some(NodeApi::Select),
        CliCommand::Import(_) => Some(NodeApi::Insert),
        CliCommand::Mask { .. } | CliCommand::Get { .. } | CliCommand::Post { .. } | CliCommand::Completions { .. } => {
            None
        }
        CliCommand::Login(_) | CliCommand::Logout | CliCommand::Token | CliCommand::PrepareStop { .. } => None,
        // It looks for both storage and select nodes itself.
        CliCommand::Status => None,
        _ => Some(NodeApi::Storage),
    }
}

/// The id of the tenant that the command names, if any.
async fn resolve_tenant(client: &NodeHttpClient, arguments: &CliArguments) -> Result<Option<TenantId>, CliError> {
    let name = match arguments.command.tenant() {
        None => return Ok(None),
        Some(TenantRef::Id(id)) => return Ok(Some(*id)),
        Some(TenantRef::Name(name)) => name,
    };
    let found = tenant::resolve_name(client, &arguments.addr, name).await;
    let id = found.map_err(|error| CliError::TenantName {
        name: name.clone(),
        error: Box::new(error),
    })?;
    print_status(&format!("Tenant {name:?} is {id}."));
    Ok(Some(id))
}

/// Says which tenants a command covers. `import` and `usage` find that out as they run, and say it themselves.
async fn print_covered_tenants(
    client: &NodeHttpClient,
    addrs: &[String],
    command: &CliCommand,
    named: Option<TenantId>,
) {
    match command {
        CliCommand::Downsampling(_) => print_status("This covers all tenants."),
        CliCommand::Usage(_) => {}
        CliCommand::Erase(arguments) if arguments.reads_tenant_from_file() => {}
        _ => {
            let id = match named {
                Some(id) => Some(id),
                None => tenant::find_default(client, addrs).await,
            };
            print_status(&format!("This covers only {}.", tenant::describe_tenant(id)));
        }
    }
}

/// Returns the addresses of the nodes to send a request to.
async fn resolve_addrs(
    client: &NodeHttpClient,
    arguments: &CliArguments,
    api: Option<NodeApi>,
) -> Result<Vec<String>, CliError> {
    let Some(api) = api else {
        return Ok(arguments.addr.clone());
    };
    let route = routing::locate(client, &arguments.addr, api).await?;
    if arguments.command.needs_cluster()
        && let Some(addr) = route.standalone
    {
        return Err(CliError::NeedsCluster(addr));
    }
    if let Some(addr) = &route.discovered {
        print_status(&format!("Using {addr}, which serves this command."));
    }
    Ok(route.addrs)
}

pub(crate) async fn run_command(
    client: &NodeHttpClient,
    arguments: &CliArguments,
    out: &mut impl Write,
) -> Result<(), CliError> {
    let tenant = resolve_tenant(client, arguments).await?;
    let api = required_api(&arguments.command);
    let addrs = &resolve_addrs(client, arguments, api).await?;
    if api == Some(NodeApi::Select) {
        client.set_tenant(tenant.map(TenantRef::Id));
        print_covered_tenants(client, addrs, &arguments.command, tenant).await;
    }
    let get = async |path: &str| requests::get(client, addrs, path).await;
    let post = async |path: &str, body: &str| requests::post(client, addrs, path, body).await;
    let change = async |path: &str, body: Value| post_if_confirmed(client, addrs, path, body, arguments.yes).await;
    let evaluate =
        async |path: String, timeout: Duration| match requests::get_with_timeout(client, addrs, &path, timeout).await {
            Err(error) if error.invalid_request_message().is_some() => Err(CliError::InvalidArgument(error)),
            result => result.map_err(CliError::Request),
        };
    let body = match &arguments.command {
        CliCommand::Status => fetch_status(client, arguments).await?,
        CliCommand::Members => get("/cluster/members").await?,
        CliCommand::Slots => get("/cluster/slots").await?,
        CliCommand::Raft => get("/cluster/raft").await?,
        CliCommand::Settings { change: None } => get("/cluster/settings").await?,
        CliCommand::Settings { change: Some(body) } => change("/cluster/settings", body.clone()).await?,
        CliCommand::Tenants { changes, .. } => match tenant {
            None => get("/cluster/tenants").await?,
            Some(id) => {
                let tenant = ("tenant".to_owned(), id.to_string());
                change("/cluster/tenants", changes.iter().cloned().chain([tenant]).collect()).await?
            }
        },
        CliCommand::Transfers { action } => match action {
            None => get("/cluster/transfers").await?,
            Some(TransferAction::Pause) => post("/cluster/transfers/pause", "").await?,
            Some(TransferAction::Resume) => post("/cluster/transfers/resume", "").await?,
            Some(TransferAction::KeepHistory) => post("/cluster/transfers/keep_history", "").await?,
            Some(TransferAction::MoveHistory) => post("/cluster/transfers/move_history", "").await?,
            Some(TransferAction::Reclaim) => post("/cluster/transfers/reclaim", "").await?,
        },
        CliCommand::CancelDrain { node } => post("/cluster/join", &json!({ "node": node }).to_string()).await?,
        CliCommand::Drain { node, other_nodes } => {
            change("/cluster/drain", json!({ "node": node, "other_nodes": other_nodes })).await?
        }
        CliCommand::Remove { node } => change("/cluster/remove", json!({ "node": node })).await?,
        CliCommand::Repair { node } => change("/cluster/repair", json!({ "node": node })).await?,
        CliCommand::UnsafeForceRecovery => change("/cluster/repair", json!({ "majority": true })).await?,
        CliCommand::DiscardLostSpans => change("/cluster/repair", json!({ "accept_loss": true })).await?,
        CliCommand::DiscardTrash => change("/cluster/settings", json!({ "bin": "empty" })).await?,
        CliCommand::Reopen { day, until } => {
            let [from, until] = [*day, *until].map(|day| day.map(|day| day.to_string()));
            change("/cluster/reopen", json!({ "from": from, "until": until })).await?
        }
        CliCommand::Queries { action } => match action {
            None => get("/internal/queries").await?,
            Some(QueryAction::End { id }) => post("/internal/queries/end", &json!({ "id": id }).to_string()).await?,
        },
        CliCommand::Snapshot { action } => return run_snapshot_action(client, addrs, action, arguments, out).await,
        CliCommand::Completions { shell } => return Ok(out.write_all(&commands::completions(*shell))?),
        CliCommand::Get { path } => return Ok(writeln!(out, "{}", get(path).await?.trim_end())?),
        CliCommand::Erase(command_args) => {
            let command = erase::EraseCommand {
                client,
                addrs,
                yes: arguments.yes,
                json: arguments.json,
                out,
            };
            return Ok(command.run(command_args).await?);
        }
        CliCommand::Downsampling(command_args) => {
            let command = downsampling::DownsamplingCommand {
                client,
                addrs,
                yes: arguments.yes,
                json: arguments.json,
                out,
            };
            return Ok(command.run(command_args).await?);
        }
        CliCommand::Backup { action } => {
            let outcome = backup::run(client, addrs, action, arguments.yes).await?;
            let printed = outcome.print(arguments.json, out);
            // A failure takes precedence over a broken pipe, which is not a failure by itself.
            return match outcome.failure {
                Some(failure) => Err(CliError::PartialFailure(failure)),
                None => Ok(printed?),
            };
        }
        CliCommand::TakeOver => {
            let effect = take_over::run(client, addrs, arguments.yes).await?;
            // Printed first, because the backup may take hours.
            let shown = show_effect(effect, arguments.yes, arguments.json, out);
            if arguments.yes {
                take_over::create_first_backup(client, addrs).await;
            }
            return shown;
        }
        CliCommand::Bucket { action: None } => get("/cluster/bucket").await?,
        CliCommand::Bucket { action: Some(action) } => {
            let body = bucket::send(client, addrs, action, arguments.yes).await?;
            let mut effect = serde_json::from_str::<AdminEffectResponse>(&body)?.effect;
            if *action == BucketAction::TakeOver {
                match backup::take_over_if_any(client, addrs, arguments.yes).await {
                    Ok(None) => {}
                    Ok(Some(backups)) => effect = format!("{effect}\n{backups}"),
                    // The folder has been taken over by now.
                    Err(error) => {
                        effect =
                            format!("{effect}\nThe backups are not taken over, so repeat this command later: {error}")
                    }
                }
            }
            return show_effect(effect, arguments.yes, arguments.json, out);
        }
        CliCommand::PrepareStop { wait } => {
            let body = prepare_stop::run(client, addrs, wait.as_duration()).await?;
            let effect = serde_json::from_str::<AdminEffectResponse>(&body)?.effect;
            return show_effect(effect, true, arguments.json, out);
        }
        CliCommand::Archive(command_args) => archive::run(client, addrs, command_args).await?,
        CliCommand::Export(command_args) => {
            serde_json::to_string(&export::run(client, addrs, command_args, tenant).await?)?
        }
        CliCommand::Import(command_args) => {
            let destination = import::Destination {
                client,
                addrs: &arguments.addr,
                tenant,
            };
            let outcome = import::run(&destination, addrs, command_args).await?;
            let printed = print(&serde_json::to_string(&outcome)?, arguments.json, out);
            return outcome.failure.map(CliError::PartialFailure).map_or(printed, Err);
        }
        CliCommand::Verify => {
            let info = verify::run(client, addrs).await?;
            let printed = print(&serde_json::to_string(&info)?, arguments.json, out);
            return verify::failure(&info).map_or(printed, |failure| Err(CliError::PartialFailure(failure.to_owned())));
        }
        CliCommand::Usage(command_args) => {
            let report = usage::fetch(client, addrs, command_args).await?;
            if !arguments.json {
                return Ok(write!(out, "{}", usage::render(&report))?);
            }
            report.to_json()?
        }
        CliCommand::PreviewAlerts(command_args) => {
            let body = evaluate(command_args.path(), alert_preview::REQUEST_TIMEOUT).await?;
            return show_alert_preview(&body, arguments.json, out);
        }
        CliCommand::Verdict(command_args) => {
            let body = evaluate(command_args.path(), verdict::REQUEST_TIMEOUT).await?;
            return show_verdict(&body, arguments.json, out);
        }
        CliCommand::Mask {
            action: MaskAction::Try { rules, choices },
        } => serde_json::to_string(&mask::try_on_spans(client, addrs, rules, choices).await?)?,
        CliCommand::Mask {
            action:
                MaskAction::Text {
                    rules,
                    attribute,
                    key_file,
                },
        } => {
            let input = common_model::text::read_stdin()?;
            let text = mask::mask_text(rules, attribute, key_file.as_deref(), &input)?;
            return Ok(writeln!(out, "{text}")?);
        }
        CliCommand::Login(command_args) => serde_json::to_string(&login::login(client, addrs, command_args).await?)?,
        CliCommand::Logout => serde_json::to_string(&login::logout(client, addrs).await?)?,
        CliCommand::Token => {
            let token = login::token(client, addrs).await?;
            if !arguments.json {
                return Ok(writeln!(out, "{token}")?);
            }
            json!({ "token": token }).to_string()
        }
        CliCommand::Post { path } => {
            let text = post(path, &common_model::text::read_stdin()?).await?;
            return Ok(writeln!(out, "{}", text.trim_end())?);
        }
    };
    print(&body, arguments.json, out)
}

/// Returns the status of the storage, together with that of the federation's members.
async fn fetch_status(client: &NodeHttpClient, arguments: &CliArguments) -> Result<String, CliError> {
    let storage = match resolve_addrs(client, arguments, Some(NodeApi::Storage)).await {
        Ok(addrs) => {
            let status = requests::get(client, &addrs, "/cluster/status").await?;
            let other_nodes: Vec<&String> = arguments.addr.iter().filter(|addr| !addrs.contains(addr)).collect();
            Ok(separate_clusters::add_warnings(client, &other_nodes, status).await?)
        }
        Err(error) => Err(error),
    };
    let members = federation::find_members(client, &arguments.addr).await;
    let storage = match storage {
        // A node that only federates names no storage nodes.
        Err(CliError::Routing(routing::RoutingError::NotFound { failures, .. }))
            if failures.is_empty() && !members.is_empty() =>
        {
            "{}".to_owned()
        }
        storage => storage?,
    };
    for member in &members {
        if let Some(error) = &member.error {
            print_status(&escape_line(&format!(
                "Warning: member {} cannot be read: {error}",
                member.name
            )));
        }
    }
    Ok(federation::add_to_status(&storage, &members)?)
}

/// Posts an admin request that is hard to undo. Without confirmation, it fails with the effect that a dry run describes.
async fn post_if_confirmed(
    client: &NodeHttpClient,
    addrs: &[String],
    path: &str,
    mut body: Value,
    is_confirmed: bool,
) -> Result<String, CliError> {
    if is_confirmed {
        return Ok(requests::post(client, addrs, path, &body.to_string()).await?);
    }
    body["dry_run"] = json!(true);
    let body = body.to_string();
    let response = requests::post_with_timeout(client, addrs, (path, &body), true, requests::DEFAULT_TIMEOUT).await?;
    let AdminEffectResponse { effect } = serde_json::from_str(&response)?;
    Err(CliError::NotConfirmed(effect))
}

async fn run_snapshot_action(
    client: &NodeHttpClient,
    addrs: &[String],
    action: &SnapshotAction,
    arguments: &CliArguments,
    out: &mut impl Write,
) -> Result<(), CliError> {
    let operation = match action {
        SnapshotAction::Create { name } => {
            SnapshotOperation::Create(name.clone().unwrap_or_else(default_snapshot_name))
        }
        SnapshotAction::List => SnapshotOperation::List,
        SnapshotAction::Delete { name } if arguments.yes => SnapshotOperation::Delete(name.clone()),
        SnapshotAction::Delete { name } => {
            return Err(CliError::NotConfirmed(format!(
                "Snapshot {name} will be deleted on all storage nodes. Copy it elsewhere first if you need it as a backup."
            )));
        }
    };
    let outcome = snapshots::execute(client, addrs, &operation).await?;
    let printed = print(&serde_json::to_string(&outcome)?, arguments.json, out);
    match outcome.failure(&operation) {
        // Takes precedence over a broken pipe, which is not a failure by itself.
        Some(failure) => Err(CliError::PartialFailure(failure)),
        None => printed,
    }
}

fn show_effect(effect: String, is_applied: bool, json: bool, out: &mut impl Write) -> Result<(), CliError> {
    if !is_applied {
        Err(CliError::NotConfirmed(effect))
    } else if json {
        print(&serde_json::to_string(&AdminEffectResponse { effect })?, true, out)
    } else {
        Ok(writeln!(out, "{effect}")?)
    }
}

fn show_alert_preview(body: &str, json: bool, out: &mut impl Write) -> Result<(), CliError> {
    let preview = alert_preview::AlertPreview::parse(body)?;
    if json {
        print(&serde_json::to_string(&preview)?, true, out)?;
    } else {
        preview.print(out)?;
    }
    match preview.incomplete_reason() {
        Some(reason) => Err(CliError::PartialFailure(reason)),
        None => Ok(()),
    }
}

fn show_verdict(body: &str, json: bool, out: &mut impl Write) -> Result<(), CliError> {
    let summary: verdict::VerdictSummary = serde_json::from_str(body)?;
    let printed = if json {
        print(body, true, out)
    } else {
        summary.print(out).map_err(CliError::Io)
    };
    match summary.exit_status() {
        0 => printed,
        // Takes precedence over a broken pipe, which would pass the deployment.
        status => Err(CliError::ExitStatus(status)),
    }
}

fn print(body: &str, as_json: bool, out: &mut impl Write) -> Result<(), CliError> {
    if as_json {
        writeln!(out, "{}", body.trim_end())?;
    } else {
        write!(out, "{}", table::render(&serde_json::from_str(body)?))?;
    }
    Ok(())
}

/// Returns the default snapshot name, which is based on the current time.
fn default_snapshot_name() -> String {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("at-{}", since_epoch.as_secs())
}

#[cfg(test)]
mod tests {
    use crate::commands::tests::parse_line;
    use std::io::{BufRead as _, BufReader, Read as _, Write as _};
    use std::net::TcpListener;
    use std::sync::mpsc;

    /// Runs a command against a mock node, and returns its last request as `METHOD PATH BODY`.
    fn last_request(line: &str) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap();
        let (sender, requests) = mpsc::channel();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let mut reader = BufReader::new(stream.unwrap());
                let lines = (&mut reader).lines().map(Result::unwrap);
                let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
                let length = head.iter().find_map(|line| line.strip_prefix("content-length: "));
                let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
                reader.read_exact(&mut body).unwrap();
                let request = head[0].replace("HTTP/1.1", &String::from_utf8(body).unwrap());
                sender.send(request.trim_end().to_owned()).unwrap();
                let response = b"HTTP/1.1 200 X\r\nconnection: close\r\ncontent-length: 2\r\n\r\n{}";
                reader.get_mut().write_all(response).unwrap();
            }
        });
        // Some commands reject the empty response.
        let _ = crate::run(&parse_line(&format!("{line} --addr {addr}")).unwrap(), &mut Vec::new());
        requests.try_iter().last().unwrap()
    }

    #[test]
    fn reads_and_harmless_changes_need_no_confirmation() {
        for word in ["members", "slots", "settings", "transfers", "raft"] {
            assert_eq!(last_request(word), format!("GET /cluster/{word}"));
        }
        for (line, request) in [
            ("queries", "GET /internal/queries"),
            ("get /metrics", "GET /metrics"),
            ("cancel-drain n1:1", r#"POST /cluster/join {"node":"n1:1"}"#),
            ("transfers pause", "POST /cluster/transfers/pause"),
            ("transfers resume", "POST /cluster/transfers/resume"),
            ("transfers keep-history", "POST /cluster/transfers/keep_history"),
            ("transfers move-history", "POST /cluster/transfers/move_history"),
            ("transfers reclaim", "POST /cluster/transfers/reclaim"),
            ("queries end 7", r#"POST /internal/queries/end {"id":7}"#),
        ] {
            assert_eq!(last_request(line), request);
        }
    }

    #[test]
    fn irreversible_commands_are_dry_runs_without_confirmation() {
        for (line, path, body) in [
            ("drain a b", "drain", r#"{"node":"a","other_nodes":["b"]}"#),
            ("drain a\"b", "drain", r#"{"node":"a\"b","other_nodes":[]}"#),
            ("remove n1:1", "remove", r#"{"node":"n1:1"}"#),
            ("repair n1:1", "repair", r#"{"node":"n1:1"}"#),
            ("discard-lost-spans", "repair", r#"{"accept_loss":true}"#),
            ("unsafe-force-recovery", "repair", r#"{"majority":true}"#),
            ("discard-trash", "settings", r#"{"bin":"empty"}"#),
            ("reopen 2026-12-01", "reopen", r#"{"from":"2026-12-01","until":null}"#),
            (
                "settings replication_factor=3",
                "settings",
                r#"{"replication_factor":3}"#,
            ),
            ("settings retention=3d", "settings", r#"{"retention":"3d"}"#),
            (
                "tenants 5:0 retention=3d",
                "tenants",
                r#"{"retention":"3d","tenant":"5:0"}"#,
            ),
        ] {
            assert_eq!(
                last_request(&format!("{line} --yes")),
                format!("POST /cluster/{path} {body}")
            );
            let mut dry_run: serde_json::Value = serde_json::from_str(body).unwrap();
            dry_run["dry_run"] = true.into();
            assert_eq!(last_request(line), format!("POST /cluster/{path} {dry_run}"));
        }
    }

    #[test]
    fn deleting_a_snapshot_needs_confirmation() {
        // This request only checks that the node is a storage node.
        assert_eq!(last_request("snapshot delete monday"), "GET /cluster/settings");
        for line in ["snapshot create", "snapshot list", "snapshot delete monday --yes"] {
            assert_eq!(last_request(line), "GET /cluster/members");
        }
    }
}
