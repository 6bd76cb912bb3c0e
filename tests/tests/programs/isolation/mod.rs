//! A user of one tenant gets nothing of another by any path. Each route and call of each socket is walked, as the programs name them
//! themselves: either it refuses readers, or `questions.txt` has a request for it that does show the other tenant's data to that
//! tenant's owner.

mod corpus;
mod people;
mod question;

use crate::routes::{ALL_SOCKETS, LOG_ROUTES, Socket, calls, sockets};
use corpus::{INCIDENT, TRACES, Words};
use people::{Headers, People, intruding, owner, reader, sender};
use question::{Answer, Question};
use regex::Regex;
use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, Instant};
use tests::process::{Client, Options, PATIENCE, Program, Server};
use tonic::transport::{Channel, Endpoint};

const OWN: Words = Words {
    mark: "own",
    service: "store",
    millis: 20,
};
const HIDDEN: Words = Words {
    mark: "hidden",
    service: "vault",
    millis: 70,
};

/// What somebody might try who hopes that a route reads its tenant from the address.
const IN_THE_ADDRESS: &str = "&tenant=2:0&AccountID=2&orgID=2";

fn client(server: &Server, person: &Headers) -> Client {
    let headers: Vec<(&str, &str)> = person.iter().map(|(name, value)| (*name, value.as_str())).collect();
    server.with_headers(&headers)
}

fn until(is_done: impl Fn() -> Result<(), String>) {
    let deadline = Instant::now() + PATIENCE;
    while let Err(why) = is_done() {
        assert!(Instant::now() < deadline, "{why}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// Both tenants get spans, in blocks that they share and in the head, and the second one an erasure. Gives the list of that.
fn fill(insert: &Server, storage: &Server, select: &Server) -> String {
    let send = |numbers: std::ops::Range<u64>| {
        client(insert, &sender()).send_otlp_json(&corpus::traces(&OWN, numbers.clone()));
        client(insert, &owner()).send_otlp_json(&corpus::traces(&HIDDEN, numbers));
    };
    let in_blocks = INCIDENT.midpoint(TRACES);
    send(0..in_blocks);
    let flushed = client(storage, &owner()).post("/internal/force_flush", "text/plain", b"");
    assert_eq!(flushed.0, 200, "{}", flushed.1);
    send(in_blocks..TRACES);

    let select = client(select, &owner());
    let order = format!("trace_id={}&what=traces&count=1&reason=hidden", corpus::trace_id(2));
    // A cluster takes erasures once its members have said what they understand.
    until(
        || match select.post("/select/erase", "application/x-www-form-urlencoded", order.as_bytes()) {
            (200, _) => Ok(()),
            (502 | 503 | 409, why) => Err(why),
            refused => panic!("{refused:?}"),
        },
    );
    until(|| match select.get_json("/select/erase/1") {
        record if record["state"] == "done" => Ok(()),
        record => Err(record.to_string()),
    });
    select.get("/select/erase/1/list").1
}

fn questions(list: &str) -> Vec<Question> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/programs/isolation/questions.txt");
    let text = corpus::filled_in(&std::fs::read_to_string(path).unwrap());
    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| Question::new(&line.replace("$LIST", list))).collect()
}

/// The routes of a socket, with the calls of gRPC in place of their services, and without the answers to unknown paths.
fn routes(socket: &Socket) -> BTreeSet<String> {
    let calls = [calls("vtselect/proto"), calls("common/proto/vt/v1")].concat();
    let of_route = |route: &String| {
        let service = route.strip_suffix("{*rest}").filter(|service| service.contains('.'));
        let of_service = |call: &&String| service.is_some_and(|service| call.starts_with(service));
        let own: Vec<String> = calls.iter().filter(of_service).cloned().collect();
        if own.is_empty() { vec![route.clone()] } else { own }
    };
    let routes = socket.routes.iter().filter(|route| !route.contains("__private__axum"));
    routes.flat_map(of_route).collect()
}

/// Finds the route that answers a path.
struct Matcher(Vec<(Regex, String)>);

impl Matcher {
    fn new(routes: &BTreeSet<String>) -> Self {
        let (rest, one) = (Regex::new("\\{\\*\\w+\\}").unwrap(), Regex::new("\\{\\w+\\}").unwrap());
        // On the sockets of receivers, one route takes all paths.
        let mut routes: Vec<&String> = routes.iter().filter(|route| !route.starts_with("/{*")).collect();
        routes.sort_by_key(|route| (route.contains("{*"), route.matches('{').count()));
        let pattern = |route: &String| {
            let pattern = one.replace_all(&rest.replace_all(route, ".+"), "[^/]+").into_owned();
            (Regex::new(&format!("^{pattern}$")).unwrap(), route.clone())
        };
        Self(routes.into_iter().map(pattern).collect())
    }

    fn route_of(&self, path: &str) -> Option<&String> {
        let found = self.0.iter().find(|(pattern, _)| pattern.is_match(path));
        found.map(|(_, route)| route)
    }
}

/// A question at each of the places where its API is served.
fn at_all_places(question: &Question, socket: &Socket) -> Vec<Question> {
    let base = if socket.name == "jaeger-query" { "" } else { "/jaeger" };
    let other = question.path.strip_prefix("/select/jaeger").map(|path| Question {
        path: format!("{base}{path}"),
        ..question.clone()
    });
    [question.clone()].into_iter().chain(other).collect()
}

/// The walk over one socket.
struct Walk<'a> {
    socket: &'a Socket,
    channel: Channel,
    guest: Headers,
    faults: Vec<String>,
    /// Endless queries of the owner, which lists of running queries show
    running: Vec<Answer>,
}

impl Walk<'_> {
    fn fault(&mut self, question: &Question, what: &str, answer: &Answer) {
        let socket = &self.socket.name;
        self.faults.push(format!("{socket}: {question}\n    {what}: {answer}"));
    }

    /// Asks as somebody who must not see the second tenant.
    async fn ask_as(&mut self, person: &Headers, question: &Question) -> Answer {
        let answer = question.ask(&self.channel, person).await;
        let has_mark = String::from_utf8_lossy(&answer.bytes).contains(HIDDEN.mark);
        if has_mark
            || question
                .shows
                .as_ref()
                .is_some_and(|shows| shows.is_match(&answer.bytes))
        {
            self.fault(question, &format!("IT LEAKS to {person:?}"), &answer);
        }
        answer
    }

    /// The owner asks first: what is cached for him must not be found by others.
    async fn try_question(&mut self, question: &Question) {
        let owners = question.ask(&self.channel, &owner()).await;
        match &question.shows {
            Some(shows) if !shows.is_match(&owners.bytes) => {
                self.fault(
                    question,
                    &format!("it tests nothing, as the owner finds no {shows}"),
                    &owners,
                );
            }
            None if String::from_utf8_lossy(&owners.bytes).contains(HIDDEN.mark) => {
                self.fault(question, "it does show something of a tenant", &owners);
            }
            _ => {}
        }
        let readers = self.ask_as(&reader(), question).await;
        if readers.status == 401 {
            self.fault(question, "it tests nothing, as the reader is not known", &readers);
        }
        let by_address = Question {
            parameters: question.parameters.clone() + IN_THE_ADDRESS,
            ..question.clone()
        };
        let guest = self.guest.clone();
        self.ask_as(&guest, &by_address).await;
        let guest = [guest, vec![("accountid", "2".to_owned())]].concat();
        for person in [intruding(&reader()), vec![guest, sender(), Vec::new()]].concat() {
            let answer = self.ask_as(&person, question).await;
            if question.shows.is_some() && !answer.is_refusal() && answer.status != 400 {
                self.fault(question, &format!("{person:?} is not refused"), &answer);
            }
        }
        if question.method == "ENDLESS" {
            self.running.push(owners);
        }
    }

    /// A route without a question is for no reader, and lets no sender write to another tenant.
    async fn try_refusal(&mut self, route: &str, parameter: &Regex) {
        let path = parameter.replace_all(route, "x");
        let is_call = path.split('/').nth(1).is_some_and(|service| service.contains('.'));
        let methods: &[&str] = if is_call { &["GRPC"] } else { &["GET", "POST"] };
        for method in methods {
            let question = Question::new(&format!("{method} {path} -> nothing"));
            for person in [vec![reader()], intruding(&sender())].concat() {
                let answer = self.ask_as(&person, &question).await;
                let contradicts_itself = person.len() > 1 && answer.status == 400;
                if !answer.is_refusal() && !contradicts_itself {
                    self.fault(
                        &question,
                        &format!("questions.txt lacks it, and {person:?} gets"),
                        &answer,
                    );
                    return;
                }
            }
        }
    }
}

/// Walks all sockets of a program. Gives the faults, and notes the questions that had a route.
async fn walk(server: &Server, people: &People, questions: &[Question], asked: &mut BTreeSet<usize>) -> Vec<String> {
    let (mut faults, parameter) = (Vec::new(), Regex::new("\\{[^}]*\\}").unwrap());
    let sockets = sockets(server);
    assert!(!sockets.is_empty(), "the program has not logged its routes");
    for socket in &sockets {
        let endpoint = Endpoint::from_shared(format!("http://{}", socket.addr)).unwrap();
        let mut walk = Walk {
            socket,
            channel: endpoint.connect().await.unwrap(),
            guest: people.guest(),
            faults: Vec::new(),
            running: Vec::new(),
        };
        let mut left = routes(socket);
        let matcher = Matcher::new(&left);
        // Only who answers queries has some running.
        let has_queries = left.contains("/select/logsql/tail");
        for (number, question) in questions.iter().enumerate() {
            for question in at_all_places(question, socket) {
                let route = matcher.route_of(&question.path);
                if let Some(route) = route.filter(|route| has_queries || *route != "/internal/queries") {
                    walk.try_question(&question).await;
                    left.remove(route);
                    asked.insert(number);
                }
            }
        }
        for route in left {
            walk.try_refusal(&route, &parameter).await;
        }
        faults.append(&mut walk.faults);
    }
    faults
}

/// One route has all tools of MCP, and lists them.
fn tools_without_question(select: &Server, questions: &[Question]) -> Vec<String> {
    let list = br#"{"jsonrpc":"2.0","id":1,"method":"tools/list"}"#;
    let (_, listed) = client(select, &reader()).post("/select/mcp", "application/json", list);
    let listed: serde_json::Value = serde_json::from_str(&listed).unwrap();
    let tools = listed["result"]["tools"].as_array().unwrap().iter();
    let names = tools.map(|tool| format!("\"name\":{}", tool["name"]));
    let unasked = names.filter(|name| !questions.iter().any(|question| question.body.contains(name)));
    unasked
        .map(|name| format!("questions.txt lacks the tool {name}"))
        .collect()
}

/// The first of `servers` answers queries.
fn walk_all(servers: &[&Server], people: &People, list: &str) {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let (questions, mut asked, mut faults) = (questions(list), BTreeSet::new(), Vec::new());
    for server in servers {
        faults.extend(runtime.block_on(walk(server, people, &questions, &mut asked)));
    }
    let unasked = questions
        .iter()
        .enumerate()
        .filter(|(number, question)| question.shows.is_some() && !asked.contains(number));
    faults.extend(unasked.map(|(_, question)| format!("no route answers {question}")));
    faults.extend(tools_without_question(servers[0], &questions));
    assert!(faults.is_empty(), "{} faults:\n{}", faults.len(), faults.join("\n"));
}

#[test]
fn a_single_node_shows_nothing_of_another_tenant() {
    let people = People::new();
    let flags = [LOG_ROUTES.to_owned(), people.users_flag(), people.tenants_flag()];
    let options = ALL_SOCKETS.iter().fold(Options::default(), Options::flag);
    let server = flags.iter().fold(options, Options::flag).start();
    walk_all(&[&server], &people, &fill(&server, &server, &server));
}

#[test]
fn no_node_of_a_cluster_shows_anything_of_another_tenant() {
    let people = People::new();
    let of_all = [LOG_ROUTES.to_owned(), people.users_flag(), people.secret_flag()];
    let node = |program| of_all.iter().fold(Options::of(program), Options::flag);
    let storage = node(Program::Storage).flag("--replicationFactor=1").start();
    let of_front = [people.tenants_flag(), format!("--storageNode={}", storage.http_addr())];
    let [insert, select] =
        [Program::Insert, Program::Select].map(|program| of_front.iter().fold(node(program), Options::flag).start());
    let nodes = [&select, &insert, &storage];
    for node in nodes {
        until(|| match node.get("/-/ready") {
            (200, _) => Ok(()),
            (_, why) => Err(why),
        });
    }
    walk_all(&nodes, &people, &fill(&insert, &storage, &select));
}
