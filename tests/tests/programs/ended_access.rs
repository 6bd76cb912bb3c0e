//! Open streams end with their credentials, whatever ends those.

use crate::access::basic_auth;
use crate::users_file::{PASSWORD, UsersFile, password_user, sign_in, sign_out, token_user};
use std::io::{BufRead, BufReader};
use std::time::{SystemTime, UNIX_EPOCH};
use tests::cluster::next_loopback_addr;
use tests::process::{Server, ServerBinary, ServerOptions, TEST_TIMEOUT};
use tests::sample;
use tests::wait::{ensure, eventually};
use tonic::transport::Endpoint;
use tonic::{Code, Request};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;

/// Starts a live tail with this header.
pub(crate) fn try_open_tail(server: &Server, name: &str, value: &str) -> Result<impl BufRead + use<>, String> {
    let request = tests::http::client()
        .get(server.url("/select/logsql/tail?query=*&offset=0s"))
        .header(name, value);
    let response = request.send().and_then(|response| response.error_for_status());
    let response = response.map_err(|error| error.to_string())?;
    Ok(BufReader::new(response))
}

fn open_tail(server: &Server, name: &str, value: &str) -> impl BufRead + use<> {
    try_open_tail(server, name, value).unwrap()
}

/// Asserts that the next line of a stream says that its access has ended, and that the response is then aborted.
pub(crate) fn assert_ends(mut tail: impl BufRead, cause: &str) {
    let mut line = String::new();
    tail.read_line(&mut line)
        .unwrap_or_else(|error| panic!("{cause}: {error}"));
    assert!(
        line.starts_with("ERROR: ") && line.contains("access ended"),
        "{cause}: {line}"
    );
    assert!(tail.read_line(&mut line).is_err(), "{cause}: {line}");
}

#[test]
fn streams_end_with_their_credentials_and_others_continue() {
    const SELECT: &[&str] = &["select"];
    let unchanged = password_user("ann", &["select", "insert"]);
    let before = [
        unchanged.clone(),
        password_user("bob", SELECT),
        token_user("removed", SELECT),
        token_user("demoted", SELECT),
        token_user("moved", SELECT),
    ];
    let after = [
        unchanged,
        password_user("bob", SELECT),
        token_user("demoted", &["insert"]),
        token_user("moved", SELECT).replace("0:0", "1:0"),
    ];
    let users = UsersFile::new(&before.concat());
    let server = ServerOptions::default().flag(users.flag()).start();
    let cookie = sign_in(&server, "ann");
    let ann = basic_auth("ann", PASSWORD);
    let continuing = [
        open_tail(&server, "cookie", &sign_in(&server, "ann")),
        open_tail(&server, "authorization", &ann),
    ];
    let ending = [
        ("sign-out", open_tail(&server, "cookie", &cookie)),
        ("new password", open_tail(&server, "cookie", &sign_in(&server, "bob"))),
        ("removal", open_tail(&server, "authorization", "Bearer removed")),
        ("lost permission", open_tail(&server, "authorization", "Bearer demoted")),
        ("lost tenant", open_tail(&server, "authorization", "Bearer moved")),
    ];
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let mut grpc_stream = runtime.block_on(async {
        let channel = Endpoint::from_shared(server.url("")).unwrap().connect().await.unwrap();
        let mut request = Request::new(HealthCheckRequest::default());
        let token = "Bearer removed".parse().unwrap();
        request.metadata_mut().insert("authorization", token);
        let mut stream = HealthClient::new(channel).watch(request).await.unwrap().into_inner();
        assert!(stream.message().await.unwrap().is_some());
        stream
    });

    sign_out(&server, &cookie);
    users.replace(&after.concat(), &[&server]);
    for (cause, tail) in ending {
        assert_ends(tail, cause);
    }
    let next_message = runtime.block_on(async { tokio::time::timeout(TEST_TIMEOUT, grpc_stream.message()).await });
    assert_eq!(next_message.unwrap().unwrap_err().code(), Code::Unauthenticated);

    let sender = server.with_headers(&[("authorization", &ann)]);
    sender.send_otlp_json(&sample::trace("0af7651916cd43dd8448eb211c80319c", "shop", 1));
    for tail in continuing {
        let line = tail.lines().next().unwrap().unwrap();
        assert!(line.contains("shop"), "{line}");
    }
}

#[test]
fn a_sign_out_holds_on_other_nodes_and_after_a_restart_of_all() {
    let users = UsersFile::new(&password_user("ann", &["select"]));
    let node = |binary| {
        ServerOptions::for_binary(binary)
            .flag(users.flag())
            .flag(users.secret_flag())
    };
    let storage = node(ServerBinary::Storage).addr(next_loopback_addr());
    let mut storage = storage.flag("--replicationFactor=1").start();
    let storage_flag = format!("--storageNode={}", storage.http_addr());
    let [first, second] = [(); 2].map(|()| node(ServerBinary::Select).flag(&storage_flag).start());
    let [ended, other] = [(); 2].map(|()| sign_in(&first, "ann"));
    let response = |server: &Server, cookie: &str| {
        server
            .with_headers(&[("cookie", cookie)])
            .get("/select/jaeger/api/services")
    };
    let wait_until_admitted = |server: &Server| {
        eventually(|| {
            let (status, body) = response(server, &other);
            ensure(status == 200, body)
        });
    };
    wait_until_admitted(&second);
    let tail = open_tail(&second, "cookie", &ended);
    sign_out(&first, &ended);
    assert_ends(tail, "sign-out on another node");

    drop([first, second]);
    storage.kill();
    let select = node(ServerBinary::Select).flag(&storage_flag);
    let select = select.addr(next_loopback_addr()).spawn();
    let status = eventually(|| {
        let response = select.with_headers(&[("cookie", &ended)]).try_get("/select/ui/about");
        response.map(|(status, _)| status).ok_or("not listening".to_owned())
    });
    assert_eq!(status, 503, "the node cannot know yet which sessions have ended");
    storage.start_again();
    wait_until_admitted(&select);
    assert_eq!(response(&select, &ended).0, 401);
}

#[test]
fn a_sign_out_holds_after_a_restart_of_a_node_that_only_federates() {
    let users = UsersFile::new(&password_user("ann", &["select"]));
    let member = ServerOptions::for_binary(ServerBinary::Single).start();
    let folder = tempfile::tempdir().unwrap();
    let config = folder.path().join("federation.toml");
    let members = format!("[[member]]\nname = 'eu'\nurls = ['http://{}']\n", member.http_addr());
    std::fs::write(&config, members).unwrap();
    let mut select = ServerOptions::for_binary(ServerBinary::Select)
        .flag(users.flag())
        .flag(users.secret_flag())
        .flag(format!("--federation.config={}", config.display()))
        .start();
    let status = |server: &Server, cookie: &str| server.with_headers(&[("cookie", cookie)]).get("/select/ui/about").0;
    let ended = sign_in(&select, "ann");
    assert_eq!(status(&select, &ended), 200);
    sign_out(&select, &ended);

    // Sessions record their start in seconds.
    let second = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs();
    let signed_out_at = second();
    eventually(|| ensure(second() > signed_out_at, "still the same second"));
    select.kill();
    select.start_again();
    assert_eq!(status(&select, &ended), 401);
    assert_eq!(status(&select, &sign_in(&select, "ann")), 200);
}
