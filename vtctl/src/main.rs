//! The admin CLI: reads or changes the cluster state through a node's HTTP API, and prints the response. Commands
//! without their own response types print whatever JSON the node returns as tables.

mod alert_preview;
mod archive;
mod argument_error;
mod backup;
mod bucket;
mod commands;
mod connection;
mod credentials;
mod dispatch;
mod downsampling;
mod erase;
mod escaped_output;
mod export;
mod federation;
mod fields;
mod flags;
mod health_check;
mod import;
mod local_server;
mod login;
mod mask;
mod output_help;
mod prepare_stop;
mod requests;
mod restore_check;
mod routing;
mod snapshots;
mod suggestions;
mod table;
mod take_over;
mod tenant;
mod usage;
mod verdict;
mod verify;

use bucket::BucketAction;
use commands::{CliArguments, CliCommand};
use common_model::ids::TenantId;
use common_server::api::admin::AdminEffectResponse;
use connection::{ConnectionError, NodeHttpClient};
use dispatch::{AdminPost, CliRequest};
use escaped_output::EscapedOutput;
use health_check::LocalHealthCheck;
use mask::MaskAction;
use requests::NodeRequestError;
use routing::NodeApi;
use snapshots::{SnapshotCommandError, SnapshotOperation};
use std::io::{self, IsTerminal as _, Write};
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};
use tenant::{TenantLookupError, TenantRef};

/// Error that makes a command fail.
#[derive(Debug, thiserror::Error)]
enum CliError {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Request(#[from] requests::NodeRequestError),
    /// A node rejected the arguments of the command.
    #[error(transparent)]
    InvalidArgument(NodeRequestError),
    #[error(transparent)]
    Routing(#[from] routing::RoutingError),
    #[error("{0} is a single node (vtsingle), and this command needs a cluster. `vtctl status` shows its health")]
    NeedsCluster(String),
    #[error("--addr must name only the node to stop")]
    NeedsOneNode,
    #[error("cannot look up the tenant {name:?}: {error}. You can also give the tenant's id, such as 5:0")]
    TenantName {
        name: String,
        error: Box<TenantLookupError>,
    },
    #[error(transparent)]
    Snapshots(#[from] SnapshotCommandError),
    #[error(transparent)]
    Backup(#[from] backup::BackupCommandError),
    #[error(transparent)]
    Login(#[from] login::LoginError),
    #[error(transparent)]
    Mask(#[from] mask::MaskTrialError),
    #[error(transparent)]
    Erase(#[from] erase::EraseCommandError),
    #[error(transparent)]
    Export(#[from] export::ExportCommandError),
    #[error(transparent)]
    Import(#[from] import::ImportCommandError),
    #[error(transparent)]
    Downsampling(#[from] downsampling::DownsamplingCommandError),
    #[error("{0}\nNothing was changed. Run again with --yes to apply it.")]
    NotConfirmed(String),
    /// The command failed in part. Reported after the results have been printed.
    #[error("{0}")]
    PartialFailure(String),
    /// The command has printed a result that has its own exit status.
    #[error("exit status {0}")]
    ExitStatus(u8),
    #[error("the response is not valid JSON: {0}")]
    InvalidJson(#[from] serde_json::Error),
    #[error("I/O error: {0}")]
    Io(#[from] io::Error),
}

fn main() -> ExitCode {
    common_base::version::set_commit(common_base::build_commit!());
    let variables: Vec<_> = std::env::vars_os().collect();
    // Invalid arguments exit the process with status 2.
    let arguments =
        CliArguments::parse_command_line(std::env::args_os(), &variables).unwrap_or_else(|error| error.exit());
    let mut stdout = io::stdout().lock();
    // In a pipe, the output of commands such as `get` and `mask text` must stay exact.
    let result = if arguments.json || stdout.is_terminal() {
        run(&arguments, &mut EscapedOutput(stdout))
    } else {
        run(&arguments, &mut stdout)
    };
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(CliError::ExitStatus(status)) => ExitCode::from(status),
        // The reader has closed the pipe, as `head` does. This is not a failure.
        Err(CliError::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(error) => {
            let _ = writeln!(EscapedOutput(io::stderr()), "vtctl: {error}");
            match error {
                CliError::InvalidArgument(_) => ExitCode::from(2),
                _ => ExitCode::FAILURE,
            }
        }
    }
}

fn run(arguments: &CliArguments, out: &mut impl Write) -> Result<(), CliError> {
    common_server::process::check_stack_size().map_err(io::Error::other)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        if let Some(check) = LocalHealthCheck::for_command(arguments) {
            let text = check.run(&arguments.connection).await?;
            return Ok(writeln!(out, "{}", text.trim_end())?);
        }
        let client = arguments.connection.build_client(&arguments.addr)?;
        run_command(&client, arguments, out).await
    })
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
    // A failed write to stderr must not stop the command.
    let _ = writeln!(io::stderr(), "Tenant {name:?} is {id}.");
    Ok(Some(id))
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
        let _ = writeln!(io::stderr(), "Using {addr}, which serves this command.");
    }
    Ok(route.addrs)
}

async fn run_command(client: &NodeHttpClient, arguments: &CliArguments, out: &mut impl Write) -> Result<(), CliError> {
    let tenant = resolve_tenant(client, arguments).await?;
    let request = dispatch::to_request(&arguments.command, tenant, &default_snapshot_name());
    if let (CliCommand::Status, CliRequest::GetJson(path)) = (&arguments.command, &request) {
        return show_status(client, arguments, path, out).await;
    }
    let addrs = &resolve_addrs(client, arguments, request.api()).await?;
    if matches!(request.api(), Some(NodeApi::Select | NodeApi::Insert)) {
        client.set_tenant(tenant.map(TenantRef::Id));
    }
    let body = match request {
        CliRequest::Completions(shell) => return Ok(out.write_all(&commands::completions(shell))?),
        CliRequest::GetJson(path) => requests::get(client, addrs, path).await?,
        CliRequest::Get(path) => {
            let text = requests::get(client, addrs, &path).await?;
            return Ok(writeln!(out, "{}", text.trim_end())?);
        }
        CliRequest::Erase(command_args) => {
            let command = erase::EraseCommand {
                client,
                addrs,
                yes: arguments.yes,
                json: arguments.json,
                out,
            };
            return Ok(command.run(&command_args).await?);
        }
        CliRequest::Downsampling(command_args) => {
            let command = downsampling::DownsamplingCommand {
                client,
                addrs,
                yes: arguments.yes,
                json: arguments.json,
                out,
            };
            return Ok(command.run(&command_args).await?);
        }
        CliRequest::Backup(action) => {
            let outcome = backup::run(client, addrs, &action, arguments.yes).await?;
            let printed = outcome.print(arguments.json, out);
            // A failure takes precedence over a broken pipe, which is not a failure by itself.
            return match outcome.failure {
                Some(failure) => Err(CliError::PartialFailure(failure)),
                None => Ok(printed?),
            };
        }
        CliRequest::TakeOver => {
            let effect = take_over::run(client, addrs, arguments.yes).await?;
            // Printed first, because the backup may take hours.
            let shown = show_effect(effect, arguments.yes, arguments.json, out);
            if arguments.yes {
                take_over::create_first_backup(client, addrs).await;
            }
            return shown;
        }
        CliRequest::Bucket(action) => {
            let body = bucket::send(client, addrs, &action, arguments.yes).await?;
            let mut effect = serde_json::from_str::<AdminEffectResponse>(&body)?.effect;
            if action == BucketAction::TakeOver {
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
        CliRequest::PrepareStop(wait) => {
            let body = prepare_stop::run(client, addrs, wait).await?;
            let effect = serde_json::from_str::<AdminEffectResponse>(&body)?.effect;
            return show_effect(effect, true, arguments.json, out);
        }
        CliRequest::Archive(command_args) => archive::run(client, addrs, &command_args).await?,
        CliRequest::Export(command_args) => {
            serde_json::to_string(&export::run(client, addrs, &command_args, tenant).await?)?
        }
        CliRequest::Import(command_args) => {
            let outcome = import::run(client, addrs, &command_args, tenant).await?;
            let printed = print(&serde_json::to_string(&outcome.counts)?, arguments.json, out);
            return outcome.failure.map(CliError::PartialFailure).map_or(printed, Err);
        }
        CliRequest::Verify => {
            let info = verify::run(client, addrs).await?;
            let printed = print(&serde_json::to_string(&info)?, arguments.json, out);
            return verify::failure(&info).map_or(printed, |failure| Err(CliError::PartialFailure(failure.to_owned())));
        }
        CliRequest::Usage(command_args) => {
            let body = usage::fetch(client, addrs, &command_args).await?;
            if !arguments.json {
                let report = serde_json::from_str(&body)?;
                return Ok(write!(out, "{}", usage::render(&report))?);
            }
            body
        }
        CliRequest::PreviewAlerts(command_args) => {
            let body = match alert_preview::fetch(client, addrs, &command_args).await {
                Err(error) if verdict::is_invalid_argument(&error) => return Err(CliError::InvalidArgument(error)),
                result => result?,
            };
            return show_alert_preview(&body, arguments.json, out);
        }
        CliRequest::Verdict(command_args) => {
            let body = match verdict::fetch(client, addrs, &command_args).await {
                Err(error) if verdict::is_invalid_argument(&error) => return Err(CliError::InvalidArgument(error)),
                result => result?,
            };
            return show_verdict(&body, arguments.json, out);
        }
        CliRequest::Mask(MaskAction::Try { rules, choices }) => {
            serde_json::to_string(&mask::try_on_spans(client, addrs, &rules, &choices).await?)?
        }
        CliRequest::Mask(MaskAction::Text {
            rules,
            attribute,
            key_file,
        }) => {
            let input = common_model::text::read_stdin()?;
            let text = mask::mask_text(&rules, &attribute, key_file.as_deref(), &input)?;
            return Ok(writeln!(out, "{text}")?);
        }
        CliRequest::Login(command_args) => serde_json::to_string(&login::login(client, addrs, &command_args).await?)?,
        CliRequest::Logout => serde_json::to_string(&login::logout(client, addrs)?)?,
        CliRequest::Token => {
            let token = login::token(client, addrs).await?;
            if !arguments.json {
                return Ok(writeln!(out, "{token}")?);
            }
            serde_json::json!({ "token": token }).to_string()
        }
        CliRequest::Post(path) => {
            let text = requests::post(client, addrs, &path, &common_model::text::read_stdin()?).await?;
            return Ok(writeln!(out, "{}", text.trim_end())?);
        }
        CliRequest::Admin(AdminPost {
            path,
            dry_run_body: Some(body),
            ..
        }) if !arguments.yes => {
            let response =
                requests::post_with_timeout(client, addrs, (path, &body), true, requests::DEFAULT_TIMEOUT).await?;
            let AdminEffectResponse { effect } = serde_json::from_str(&response)?;
            return Err(CliError::NotConfirmed(effect));
        }
        CliRequest::Snapshots {
            warning: Some(warning), ..
        } if !arguments.yes => return Err(CliError::NotConfirmed(warning)),
        CliRequest::Admin(AdminPost { path, body, .. }) => requests::post(client, addrs, path, &body).await?,
        CliRequest::Snapshots { action, .. } => {
            return show_snapshots(client, addrs, &action, arguments.json, out).await;
        }
    };
    print(&body, arguments.json, out)
}

async fn show_status(
    client: &NodeHttpClient,
    arguments: &CliArguments,
    path: &str,
    out: &mut impl Write,
) -> Result<(), CliError> {
    let storage = match resolve_addrs(client, arguments, Some(NodeApi::Storage)).await {
        Ok(addrs) => Ok(requests::get(client, &addrs, path).await?),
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
            erase::print_status(&format!("Warning: member {} cannot be read: {error}", member.name));
        }
    }
    print(&federation::add_to_status(&storage, &members)?, arguments.json, out)
}

async fn show_snapshots(
    client: &NodeHttpClient,
    addrs: &[String],
    action: &SnapshotOperation,
    json: bool,
    out: &mut impl Write,
) -> Result<(), CliError> {
    let outcome = snapshots::execute(client, addrs, action).await?;
    let printed = print(&serde_json::to_string(&outcome)?, json, out);
    match outcome.failure(action) {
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
        // Reasons quote spans, so they are escaped in the log of a pipeline too.
        summary.print(&mut EscapedOutput(out)).map_err(CliError::Io)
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
    use super::*;
    use commands::tests::parse_line;
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;

    /// Starts a mock node that responds to the routing probe, and then to one request with `status` and `body`. Returns
    /// its address and a thread that yields the request line.
    fn mock_node(status: u16, body: &'static str) -> (String, std::thread::JoinHandle<String>) {
        mock_node_with_headers(status, "", body)
    }

    fn mock_node_with_headers(
        status: u16,
        headers: &'static str,
        body: &'static str,
    ) -> (String, std::thread::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let server = std::thread::spawn(move || {
            loop {
                let (mut stream, _) = listener.accept().unwrap();
                let lines: Vec<String> = BufReader::new(&stream)
                    .lines()
                    .map(Result::unwrap)
                    .take_while(|line| !line.is_empty())
                    .collect();
                if lines[0].starts_with("GET /cluster/settings ") {
                    stream.write_all(b"HTTP/1.1 204 X\r\n\r\n").unwrap();
                    continue;
                }
                let length = body.len();
                write!(
                    stream,
                    "HTTP/1.1 {status} X\r\n{headers}content-length: {length}\r\n\r\n{body}"
                )
                .unwrap();
                return lines[0].clone();
            }
        });
        (addr, server)
    }

    /// Returns an address on which nothing listens.
    fn unreachable_addr() -> String {
        "127.0.0.1:1".to_owned()
    }

    fn args_for(addr: &[String], line: &str) -> CliArguments {
        parse_line(&format!("{line} --addr {}", addr.join(","))).unwrap()
    }

    fn members(addr: &[String], json: bool) -> Result<String, CliError> {
        let arguments = CliArguments {
            json,
            ..args_for(addr, "members")
        };
        let mut out = Vec::new();
        run(&arguments, &mut out)?;
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn prints_the_response_of_the_first_reachable_node() {
        let (addr, request_line) = mock_node(200, r#"{"members":[{"id":"a1","in_sync":true}]}"#);
        let output = members(&[unreachable_addr(), addr], false).unwrap();
        assert_eq!(output, "members\n  in_sync  id\n  true     a1\n");
        assert_eq!(request_line.join().unwrap(), "GET /cluster/members HTTP/1.1");
    }

    #[test]
    fn a_sign_in_page_is_not_a_success() {
        for status in [200, 302] {
            let (addr, _) = mock_node_with_headers(status, "content-type: text/html\r\n", "<p>Sign in</p>");
            let error = members(&[addr], true).unwrap_err().to_string();
            assert!(error.contains("asking you to sign in"), "{error}");
        }
    }

    #[test]
    fn dangerous_commands_require_yes() {
        let (addr, request_line) = mock_node(200, r#"{"effect":"n1:1 will be emptied."}"#);
        let mut arguments = args_for(&[addr], "drain n1:1");
        let error = run(&arguments, &mut Vec::new()).unwrap_err().to_string();
        assert!(error.contains("--yes") && error.starts_with("n1:1 will"), "{error}");
        assert_eq!(request_line.join().unwrap(), "POST /cluster/drain HTTP/1.1");
        let (addr, request_line) = mock_node(200, r#"{"version":7}"#);
        (arguments.yes, arguments.addr) = (true, vec![addr]);
        let mut out = Vec::new();
        run(&arguments, &mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "version  7\n");
        assert_eq!(request_line.join().unwrap(), "POST /cluster/drain HTTP/1.1");
    }

    #[test]
    fn dry_run_reports_a_rejection_by_the_node() {
        let error_for = |status, body: &'static str| {
            let arguments = args_for(&[mock_node(status, body).0], "remove 127.0.0.1:9");
            run(&arguments, &mut Vec::new()).unwrap_err().to_string()
        };
        let unknown = error_for(
            404,
            r#"{"error":"127.0.0.1:9 is neither the id nor the address of a member"}"#,
        );
        assert!(
            unknown.contains("neither the id") && !unknown.contains("--yes"),
            "{unknown}"
        );
    }

    #[test]
    fn possibly_applied_request_is_not_retried_on_another_node() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let unresponsive = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || listener.incoming().for_each(drop));
        let arguments = args_for(
            &[
                unreachable_addr(),
                unresponsive.clone(),
                mock_node(200, r#"{"version":7}"#).0,
            ],
            "cancel-drain n1:1 --yes",
        );
        let error = run(&arguments, &mut Vec::new()).unwrap_err().to_string();
        assert!(
            error.starts_with(&unresponsive) && error.contains("may or may not"),
            "{error}"
        );
    }

    #[test]
    fn dry_run_fails_over_to_the_next_node() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let unresponsive = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || listener.incoming().for_each(drop));
        let arguments = args_for(
            &[unresponsive, mock_node(200, r#"{"effect":"Spans will be deleted."}"#).0],
            "settings retention=3d",
        );
        let error = run(&arguments, &mut Vec::new()).unwrap_err().to_string();
        assert!(error.starts_with("Spans will be deleted.\n"), "{error}");
    }

    #[test]
    fn dry_run_shows_what_a_shorter_retention_deletes() {
        let (addr, request_line) = mock_node(200, r#"{"effect":"Spans will be deleted."}"#);
        let arguments = args_for(&[addr], "settings retention=3d");
        let error = run(&arguments, &mut Vec::new()).unwrap_err().to_string();
        assert!(error.starts_with("Spans will be deleted.\n"), "{error}");
        assert_eq!(request_line.join().unwrap(), "POST /cluster/settings HTTP/1.1");
    }

    /// An output whose reader has closed the pipe, as `head` does.
    struct ClosedPipe;

    impl Write for ClosedPipe {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn failed_snapshot_is_an_error_even_on_a_closed_pipe() {
        let members: &'static str = format!(r#"{{"members":[{{"id":"a1","addr":"{}"}}]}}"#, unreachable_addr()).leak();
        let arguments = args_for(&[mock_node(200, members).0], "snapshot create monday");
        let error = run(&arguments, &mut ClosedPipe).unwrap_err().to_string();
        assert_eq!(error, "snapshot monday was not created on 1 of 1 storage nodes");
    }

    #[test]
    fn advice_follows_the_error_code_and_not_the_message() {
        let error_for = |headers: &'static str, body: &'static str| {
            let (addr, _) = mock_node_with_headers(403, headers, body);
            members(&[addr], false).unwrap_err().to_string()
        };
        let error = error_for("x-error-code: admin_permission_required\r\n", "denied");
        assert!(error.ends_with("needs the \"admin\" permission)"), "{error}");
        let error = error_for("x-error-code: permission_denied\r\n", "cannot administer");
        assert!(error.ends_with("cannot administer"), "{error}");
    }

    #[test]
    fn empty_response_is_a_success() {
        let arguments = args_for(&[mock_node(204, "").0], "get /ping");
        run(&arguments, &mut Vec::new()).unwrap();
    }

    #[test]
    fn json_flag_prints_the_response_unchanged() {
        let (addr, _) = mock_node(200, "{\"members\": []}\n");
        assert_eq!(members(&[addr], true).unwrap(), "{\"members\": []}\n");
    }

    #[test]
    fn errors_include_the_node_address_and_its_message() {
        let (addr, _) = mock_node(503, "no cluster yet\n");
        let error = members(std::slice::from_ref(&addr), false).unwrap_err().to_string();
        assert_eq!(error, format!("{addr}: status 503: no cluster yet"));
        let (addr, _) = mock_node(503, r#"{"error":"no cluster yet"}"#);
        let error = members(std::slice::from_ref(&addr), false).unwrap_err().to_string();
        assert_eq!(error, format!("{addr}: status 503: no cluster yet"));
        let (addr, _) = mock_node_with_headers(404, "x-error-code: unknown_path\r\n", "unsupported path");
        let error = members(&[addr], false).unwrap_err().to_string();
        assert!(error.contains("not available on a vtsingle"), "{error}");
        let (addr, _) = mock_node(200, "<html>");
        assert!(matches!(members(&[addr], false), Err(CliError::InvalidJson(_))));
        let addr = unreachable_addr();
        let error = members(std::slice::from_ref(&addr), false).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{addr}: ")), "{error}");
    }
}
