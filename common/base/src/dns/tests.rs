use super::*;
use std::sync::mpsc;
use tokio::net::{TcpListener, TcpSocket};

type LookupResult = io::Result<Vec<SocketAddr>>;

/// Returns a host whose lookups last until the test sends their results.
fn scripted_host() -> (Arc<ResolvedHost>, mpsc::Sender<LookupResult>) {
    let (results, receiver) = mpsc::channel();
    let receiver = Mutex::new(receiver);
    let lookup = move |_: &str| receiver.lock().recv().unwrap_or_else(|_| failure("the test has ended"));
    (ResolvedHost::new("node", lookup), results)
}

fn address(last_byte: u8) -> LookupResult {
    Ok(vec![SocketAddr::from(([127, 0, 0, last_byte], 0))])
}

fn failure(message: &str) -> LookupResult {
    Err(io::Error::other(message))
}

fn current(host: &ResolvedHost) -> String {
    host.addresses(7)
        .map_or_else(|error| error.to_string(), |addrs| addrs[0].to_string())
}

/// Refreshes until the last result is `expected`.
async fn refresh_until(host: &Arc<ResolvedHost>, expected: &str) {
    while !current(host).contains(expected) {
        host.refresh().await;
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn a_lookup_outlives_the_deadline_of_its_caller() {
    let (host, results) = scripted_host();
    assert!(timeout(Duration::from_millis(1), host.refresh()).await.is_err());
    assert_eq!(current(&host), "cannot resolve node: the name server does not respond");

    // Only one lookup gets a result, so all callers must share it.
    results.send(address(1)).unwrap();
    refresh_until(&host, "127.0.0.1:7").await;
}

#[tokio::test]
async fn addresses_outlive_a_slow_or_failing_name_server_but_not_the_name() {
    let (host, results) = scripted_host();
    results.send(address(1)).unwrap();
    host.refresh().await;
    // This lookup has not ended when the call returns.
    host.refresh().await;
    assert_eq!(current(&host), "127.0.0.1:7");

    results.send(address(2)).unwrap();
    refresh_until(&host, "127.0.0.2:7").await;

    results.send(failure("Name or service not known")).unwrap();
    refresh_until(&host, "cannot resolve node: Name or service not known").await;

    let lookups = Arc::new(Mutex::new(0));
    let counter = lookups.clone();
    let failing = ResolvedHost::new("node", move |_| {
        let mut lookups = counter.lock();
        *lookups += 1;
        match *lookups {
            1 => address(1),
            _ => failure("Temporary failure in name resolution"),
        }
    });
    while *lookups.lock() < 3 {
        failing.refresh_blocking();
        assert_eq!(current(&failing), "127.0.0.1:7");
    }
}

#[tokio::test]
async fn a_host_has_moved_only_once_it_has_another_address() {
    let (host, results) = scripted_host();
    let former = address(1).unwrap();
    let mut moved = std::pin::pin!(host.wait_until_moved(&former));
    for (result, expected) in [(address(1), "127.0.0.1"), (failure("Name does not resolve"), "cannot")] {
        results.send(result).unwrap();
        refresh_until(&host, expected).await;
        assert!(timeout(Duration::ZERO, &mut moved).await.is_err(), "{expected}");
    }
    results.send(address(2)).unwrap();
    refresh_until(&host, "127.0.0.2").await;
    moved.await;
}

#[tokio::test]
async fn the_first_address_that_accepts_is_used() {
    let closed = TcpSocket::new_v4().unwrap();
    closed.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let closed_addr = closed.local_addr().unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let open_addr = listener.local_addr().unwrap();

    let stream = connect_to_any(&[closed_addr, open_addr]).await.unwrap();
    assert_eq!(stream.peer_addr().unwrap(), open_addr);
    let error = connect_to_any(&[closed_addr]).await.unwrap_err();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
    assert_eq!(resolve("[::1]", 7).await.unwrap(), ["[::1]:7".parse().unwrap()]);
}
