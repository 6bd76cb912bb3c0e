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
mod separate_clusters;
mod snapshots;
mod suggestions;
mod table;
mod take_over;
mod tenant;
mod usage;
mod verdict;
mod verify;

use commands::CliArguments;
use connection::ConnectionError;
use escaped_output::{EscapedOutput, print_status};
use health_check::LocalHealthCheck;
use requests::NodeRequestError;
use snapshots::SnapshotCommandError;
use std::io::{self, IsTerminal as _, Write};
use std::process::ExitCode;
use tenant::TenantLookupError;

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
            print_status(&format!("vtctl: {error}"));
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
        dispatch::run_command(&client, arguments, out).await
    })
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
    fn an_import_skips_a_select_node_that_requires_the_query_token() {
        let addrs = [mock_node(401, "").0, mock_node(200, "").0];
        let arguments = args_for(&addrs, "members");
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap();
        let route = runtime.block_on(async {
            let client = arguments.connection.build_client(&arguments.addr).unwrap();
            routing::locate(&client, &addrs, routing::NodeApi::Insert)
                .await
                .unwrap()
        });
        assert_eq!(route.addrs, [addrs[1].clone()]);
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
