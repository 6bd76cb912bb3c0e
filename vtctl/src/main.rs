//! The operators' program: asks a storage node what the cluster agrees on, or to change it, and prints the answer. It
//! knows the form of no answer but those about snapshots: whatever JSON a node gives becomes tables.

mod aliases;
mod answer;
mod ask;
mod bucket;
mod commands;
mod connection;
mod erase;
mod export;
mod flags;
mod mask;
mod order;
mod output_help;
mod retention;
mod routing;
mod snapshots;
mod table;
mod tenant;
mod usage;
mod words;

use answer::Answer;
use ask::AskError;
use commands::Arguments;
use common::ids::TenantId;
use connection::{Caller, ConnectionError};
use mask::MaskAction;
use order::{Order, Request, Warning};
use routing::NodeApi;
use snapshots::{SnapshotError, SnapshotOrder};
use std::ffi::OsString;
use std::io::{self, Write};
use std::process::ExitCode;
use std::time::{SystemTime, UNIX_EPOCH};
use tenant::{TenantLookupError, TenantRef};

/// Why there is nothing to show, or something went wrong.
#[derive(Debug, thiserror::Error)]
enum Failed {
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error(transparent)]
    Ask(#[from] ask::AskError),
    #[error(transparent)]
    Routing(#[from] routing::RoutingError),
    #[error("cannot look up the tenant {name:?}: {error}. You can also give the tenant's id, such as 5:0")]
    TenantName {
        name: String,
        error: Box<TenantLookupError>,
    },
    #[error(transparent)]
    Snapshots(#[from] SnapshotError),
    #[error(transparent)]
    Mask(#[from] mask::TrialError),
    #[error(transparent)]
    Erase(#[from] erase::EraseError),
    #[error(transparent)]
    Export(#[from] export::ExportError),
    #[error(transparent)]
    Usage(#[from] usage::UsageError),
    #[error(transparent)]
    Retention(#[from] retention::RetentionError),
    #[error("{0}\nNothing was changed. Run again with --yes to apply it.")]
    NotSure(String),
    /// Said after what was done is shown
    #[error("{0}")]
    InPart(String),
    #[error("the response is not valid JSON: {0}")]
    NotJson(#[from] serde_json::Error),
    #[error("I/O error: {0}")]
    Io(#[from] io::Error),
}

fn main() -> ExitCode {
    let variables: Vec<OsString> = std::env::vars_os().map(|(name, _)| name).collect();
    // Wrong arguments end the process with status 2.
    let arguments = Arguments::read(std::env::args_os(), &variables).unwrap_or_else(|error| error.exit());
    match run(&arguments, &mut io::stdout().lock()) {
        Ok(()) => ExitCode::SUCCESS,
        // Whoever reads the output has seen enough.
        Err(Failed::Io(error)) if error.kind() == io::ErrorKind::BrokenPipe => ExitCode::SUCCESS,
        Err(failed) => {
            let _ = writeln!(io::stderr(), "vtctl: {failed}");
            ExitCode::FAILURE
        }
    }
}

fn run(arguments: &Arguments, out: &mut impl Write) -> Result<(), Failed> {
    common::process::check_stack_size().map_err(io::Error::other)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let caller = arguments.connection.caller(&arguments.addr)?;
        show(&caller, arguments, out).await
    })
}

/// The id of the tenant that the command names, if any.
async fn resolve_tenant(caller: &Caller, arguments: &Arguments) -> Result<Option<TenantId>, Failed> {
    let name = match arguments.command.tenant() {
        None => return Ok(None),
        Some(TenantRef::Id(id)) => return Ok(Some(*id)),
        Some(TenantRef::Name(name)) => name,
    };
    let found = tenant::look_up(caller, &arguments.addr, name).await;
    let id = found.map_err(|error| Failed::TenantName {
        name: name.clone(),
        error: Box::new(error),
    })?;
    // The command goes on whether anybody reads this or not.
    let _ = writeln!(io::stderr(), "Tenant {name:?} is {id}.");
    Ok(Some(id))
}

/// The nodes to send a request to.
async fn resolve_addrs(caller: &Caller, given: &[String], api: Option<NodeApi>) -> Result<Vec<String>, Failed> {
    let Some(api) = api else {
        return Ok(given.to_vec());
    };
    let route = routing::locate(caller, given, api).await?;
    if let Some(addr) = &route.discovered {
        let _ = writeln!(io::stderr(), "Using {addr}, which serves this command.");
    }
    Ok(route.addrs)
}

async fn show(caller: &Caller, arguments: &Arguments, out: &mut impl Write) -> Result<(), Failed> {
    let tenant = resolve_tenant(caller, arguments).await?;
    let request = order::request(&arguments.command, tenant, &by_the_time());
    let addrs = &resolve_addrs(caller, &arguments.addr, request.api()).await?;
    if request.api() == Some(NodeApi::Select) {
        caller.set_tenant(tenant.map(TenantRef::Id));
    }
    let body = match request {
        Request::Completions(shell) => return Ok(out.write_all(&commands::completions(shell))?),
        Request::Question(path) => ask::ask(caller, addrs, path).await?,
        Request::Get(path) => {
            let text = ask::ask(caller, addrs, &path).await?;
            return Ok(writeln!(out, "{}", text.trim_end())?);
        }
        Request::Erase(asked) => {
            let erasing = erase::Erasing {
                caller,
                addrs,
                yes: arguments.yes,
                json: arguments.json,
                out,
            };
            return Ok(erasing.run(&asked).await?);
        }
        Request::Retention(asked) => {
            let retaining = retention::Retaining {
                caller,
                addrs,
                yes: arguments.yes,
                json: arguments.json,
                out,
            };
            return Ok(retaining.run(&asked).await?);
        }
        Request::Bucket(action) => {
            let body = bucket::send(caller, addrs, &action, arguments.yes).await?;
            let effect = serde_json::from_str::<Effect>(&body)?.effect;
            if !arguments.yes {
                return Err(Failed::NotSure(effect));
            }
            if !arguments.json {
                return Ok(writeln!(out, "{effect}")?);
            }
            body
        }
        Request::Export(wanted) => serde_json::to_string(&export::run(caller, addrs, &wanted, tenant).await?)?,
        Request::Usage(asked) => {
            let body = usage::ask(caller, addrs, &asked).await?;
            if !arguments.json {
                let report: usage::Report = serde_json::from_str(&body)?;
                return Ok(write!(out, "{}", report.render())?);
            }
            body
        }
        Request::Mask(MaskAction::Try { rules, choices }) => {
            serde_json::to_string(&mask::try_on_spans(caller, addrs, &rules, &choices).await?)?
        }
        Request::Mask(MaskAction::Text {
            rules,
            attribute,
            key_file,
        }) => {
            let input = io::read_to_string(io::stdin())?;
            let text = mask::text(&rules, &attribute, key_file.as_deref(), &input)?;
            return Ok(writeln!(out, "{text}")?);
        }
        Request::Post(path) => {
            let text = ask::tell(caller, addrs, &path, &io::read_to_string(io::stdin())?).await?;
            return Ok(writeln!(out, "{}", text.trim_end())?);
        }
        Request::Order(Order {
            path,
            warning: Some(warning),
            ..
        }) if !arguments.yes => return Err(Failed::NotSure(effect(caller, addrs, path, warning).await?)),
        Request::Snapshots {
            warning: Some(warning), ..
        } if !arguments.yes => return Err(Failed::NotSure(warning)),
        Request::Order(Order { path, body, .. }) => ask::tell(caller, addrs, path, &body).await?,
        Request::Snapshots { order, .. } => return show_snapshots(caller, addrs, &order, arguments.json, out).await,
    };
    print(&body, arguments.json, out)
}

/// A node's response to an admin request.
#[derive(serde::Deserialize)]
struct Effect {
    effect: String,
}

/// What an order would do.
async fn effect(caller: &Caller, addrs: &[String], path: &str, warning: Warning) -> Result<String, Failed> {
    let told = ask::ask_effect(caller, addrs, path, &warning.question).await;
    match (told, warning.in_general) {
        // Of an earlier release. It carries out nothing that it does not understand.
        (Err(AskError::Refused { status: 400, text, .. }), Some(in_general)) if text.contains("dry_run") => {
            Ok(in_general)
        }
        (told, _) => Ok(serde_json::from_str::<Effect>(&told?)?.effect),
    }
}

async fn show_snapshots(
    caller: &Caller,
    addrs: &[String],
    order: &SnapshotOrder,
    json: bool,
    out: &mut impl Write,
) -> Result<(), Failed> {
    let outcome = snapshots::carry_out(caller, addrs, order).await?;
    let printed = print(&serde_json::to_string(&outcome)?, json, out);
    match outcome.fault(order) {
        // Said also where nobody reads the output to its end, which is no failure by itself.
        Some(fault) => Err(Failed::InPart(fault)),
        None => printed,
    }
}

fn print(body: &str, as_it_is: bool, out: &mut impl Write) -> Result<(), Failed> {
    if as_it_is {
        writeln!(out, "{}", body.trim_end())?;
    } else {
        let answer: Answer = serde_json::from_str(body)?;
        write!(out, "{}", table::render(&answer))?;
    }
    Ok(())
}

/// A name for what is made now.
fn by_the_time() -> String {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    format!("at-{}", since.as_secs())
}

#[cfg(test)]
mod tests {
    use super::*;
    use commands::tests::typed;
    use std::io::{BufRead, BufReader};
    use std::net::TcpListener;

    /// Answers the routing probe, and then one request with `status` and `body`; returns its address and, when joined, the
    /// request's first line.
    fn node(status: u16, body: &'static str) -> (String, std::thread::JoinHandle<String>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let answering = std::thread::spawn(move || {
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
                write!(stream, "HTTP/1.1 {status} X\r\ncontent-length: {length}\r\n\r\n{body}").unwrap();
                return lines[0].clone();
            }
        });
        (addr, answering)
    }

    /// An address where nobody listens.
    fn nobody() -> String {
        "127.0.0.1:1".to_owned()
    }

    fn asking(addr: &[String], line: &str) -> Arguments {
        typed(&format!("{line} --addr {}", addr.join(","))).unwrap()
    }

    fn members(addr: &[String], json: bool) -> Result<String, Failed> {
        let arguments = Arguments {
            json,
            ..asking(addr, "members")
        };
        let mut out = Vec::new();
        run(&arguments, &mut out)?;
        Ok(String::from_utf8(out).unwrap())
    }

    #[test]
    fn the_first_node_that_answers_is_shown() {
        let (addr, asked) = node(200, r#"{"members":[{"id":"a1","in_sync":true}]}"#);
        let shown = members(&[nobody(), addr], false).unwrap();
        assert_eq!(shown, "members\n  in_sync  id\n  true     a1\n");
        assert_eq!(asked.join().unwrap(), "GET /cluster/members HTTP/1.1");
    }

    #[test]
    fn what_is_dangerous_is_done_with_yes_only() {
        let (addr, asked) = node(200, r#"{"effect":"n1:1 will be emptied."}"#);
        let mut arguments = asking(&[addr], "drain n1:1");
        let refused = run(&arguments, &mut Vec::new()).unwrap_err().to_string();
        assert!(
            refused.contains("--yes") && refused.starts_with("n1:1 will"),
            "{refused}"
        );
        assert_eq!(asked.join().unwrap(), "POST /cluster/drain HTTP/1.1");
        let (addr, asked) = node(200, r#"{"version":7}"#);
        (arguments.yes, arguments.addr) = (true, vec![addr]);
        let mut out = Vec::new();
        run(&arguments, &mut out).unwrap();
        assert_eq!(String::from_utf8(out).unwrap(), "version  7\n");
        assert_eq!(asked.join().unwrap(), "POST /cluster/drain HTTP/1.1");
    }

    #[test]
    fn a_trial_run_says_what_the_node_refuses() {
        let refused = |status, answer: &'static str| {
            let arguments = asking(&[node(status, answer).0], "remove 127.0.0.1:9");
            run(&arguments, &mut Vec::new()).unwrap_err().to_string()
        };
        let unknown = refused(
            404,
            r#"{"error":"127.0.0.1:9 is neither the id nor the address of a member"}"#,
        );
        assert!(
            unknown.contains("neither the id") && !unknown.contains("--yes"),
            "{unknown}"
        );
        // An earlier release cannot tell: then it is said in general.
        let in_general = refused(400, "unknown field `dry_run`, expected `node`");
        assert!(
            in_general.starts_with("Node 127.0.0.1:9 will be removed"),
            "{in_general}"
        );
    }

    #[test]
    fn an_order_that_may_have_been_carried_out_is_not_given_to_another_node() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mute = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || listener.incoming().for_each(drop));
        let arguments = asking(
            &[nobody(), mute.clone(), node(200, r#"{"version":7}"#).0],
            "cancel-drain n1:1 --yes",
        );
        let failed = run(&arguments, &mut Vec::new()).unwrap_err().to_string();
        assert!(
            failed.starts_with(&mute) && failed.contains("may or may not"),
            "{failed}"
        );
    }

    #[test]
    fn what_an_order_would_do_is_asked_of_the_next_node_if_one_is_silent() {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let mute = listener.local_addr().unwrap().to_string();
        std::thread::spawn(move || listener.incoming().for_each(drop));
        let arguments = asking(
            &[mute, node(200, r#"{"effect":"Spans will be deleted."}"#).0],
            "settings retention=3d",
        );
        let refused = run(&arguments, &mut Vec::new()).unwrap_err().to_string();
        assert!(refused.starts_with("Spans will be deleted.\n"), "{refused}");
    }

    #[test]
    fn the_node_says_what_a_shorter_retention_deletes() {
        let (addr, asked) = node(200, r#"{"effect":"Spans will be deleted."}"#);
        let arguments = asking(&[addr], "settings retention=3d");
        let refused = run(&arguments, &mut Vec::new()).unwrap_err().to_string();
        assert!(refused.starts_with("Spans will be deleted.\n"), "{refused}");
        assert_eq!(asked.join().unwrap(), "POST /cluster/settings HTTP/1.1");
    }

    /// The output of a program whose reader has gone, as `head` goes when it has seen enough.
    struct WithoutReader;

    impl Write for WithoutReader {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(io::ErrorKind::BrokenPipe.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn a_snapshot_that_was_not_made_is_a_failure_also_without_a_reader() {
        let members: &'static str = format!(r#"{{"members":[{{"id":"a1","addr":"{}"}}]}}"#, nobody()).leak();
        let arguments = asking(&[node(200, members).0], "snapshot create monday");
        let failed = run(&arguments, &mut WithoutReader).unwrap_err().to_string();
        assert_eq!(failed, "snapshot monday was not created on 1 of 1 storage nodes");
    }

    #[test]
    fn an_answer_without_content_is_a_good_one() {
        let arguments = asking(&[node(204, "").0], "get /ping");
        run(&arguments, &mut Vec::new()).unwrap();
    }

    #[test]
    fn json_is_passed_on() {
        let (addr, _) = node(200, "{\"members\": []}\n");
        assert_eq!(members(&[addr], true).unwrap(), "{\"members\": []}\n");
    }

    #[test]
    fn failures_name_the_node_and_what_it_said() {
        let (addr, _) = node(503, "no cluster yet\n");
        let failed = members(std::slice::from_ref(&addr), false).unwrap_err().to_string();
        assert_eq!(failed, format!("{addr}: status 503: no cluster yet"));
        let (addr, _) = node(503, r#"{"error":"no cluster yet"}"#);
        let failed = members(std::slice::from_ref(&addr), false).unwrap_err().to_string();
        assert_eq!(failed, format!("{addr}: status 503: no cluster yet"));
        let (addr, _) = node(404, "unsupported path: /cluster/members");
        let failed = members(&[addr], false).unwrap_err().to_string();
        assert!(failed.contains("not available on a vtsingle"), "{failed}");
        let (addr, _) = node(400, "unknown field `dry_run`, expected `replication_factor`");
        let failed = members(&[addr], false).unwrap_err().to_string();
        assert!(
            failed.contains("earlier release") && failed.contains("--yes"),
            "{failed}"
        );
        let (addr, _) = node(200, "<html>");
        assert!(matches!(members(&[addr], false), Err(Failed::NotJson(_))));
        let addr = nobody();
        let failed = members(std::slice::from_ref(&addr), false).unwrap_err().to_string();
        assert!(failed.starts_with(&format!("{addr}: ")), "{failed}");
    }
}
