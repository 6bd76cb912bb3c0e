//! Tests of caller authentication by secret and cluster id.

use super::*;
use proptest::strategy::ValueTree as _;

/// Returns the headers that `caller` sends with its calls.
fn headers(caller: &NodeCredentials) -> HeaderMap {
    let request = CredentialsInterceptor(caller.clone()).call(Request::new(())).unwrap();
    request.into_parts().0.into_headers()
}

fn secret(text: &str) -> NodeCredentials {
    NodeCredentials::new(SharedSecret::new(text.as_bytes()))
}

#[tokio::test(start_paused = true)]
async fn only_recent_reports_of_authenticated_callers_count() {
    let anonymous = headers(&NodeCredentials::default().reporting_several_clusters());
    for node in [NodeCredentials::default(), secret("sesame").with_optional_secret(true)] {
        node.record_report(&anonymous);
        assert!(!node.has_caller_with_several_clusters());
    }
    let node = secret("sesame");
    node.record_report(&headers(&secret("sesame")));
    assert!(!node.has_caller_with_several_clusters());
    node.record_report(&headers(&secret("sesame").reporting_several_clusters()));
    assert!(node.has_caller_with_several_clusters());
    tokio::time::advance(std::time::Duration::from_secs(31)).await;
    assert!(!node.has_caller_with_several_clusters());
}

#[test]
fn callers_without_the_secret_are_rejected() {
    let node = secret("open sesame");
    assert!(
        node.check_headers(&headers(&secret("open sesame")), RequiredMetadata::Protocol)
            .is_ok()
    );
    for caller in [NodeCredentials::default(), secret("open sesam"), secret("open sesamE")] {
        let error = node
            .check_headers(&headers(&caller), RequiredMetadata::Nothing)
            .unwrap_err();
        assert_eq!(error.code(), Code::Unauthenticated);
        assert!(!error.message().contains("sesame"));
    }
    assert!(
        NodeCredentials::default()
            .check_headers(&headers(&node), RequiredMetadata::Protocol)
            .is_ok()
    );
    assert!(headers(&node).get(SECRET_HEADER).unwrap().is_sensitive());
}

/// Returns the credentials of a node whose secret file has this content.
fn from_secret_file(text: &[u8]) -> NodeCredentials {
    let secrets = crate::rpc::secrets::SharedSecretSet::parse(text).expect("a secret");
    NodeCredentials::with_secrets(Some(secrets.into()))
}

#[test]
fn secret_rotates_in_three_steps_without_rejections() {
    let steps = ["old\n", "old\nnew\n", "new\r\nold", "new"].map(|text| from_secret_file(text.as_bytes()));
    for pair in steps.windows(2) {
        for (node, caller) in [(&pair[0], &pair[1]), (&pair[1], &pair[0])] {
            assert!(node.check_headers(&headers(caller), RequiredMetadata::Protocol).is_ok());
        }
    }
    assert!(
        steps[3]
            .check_headers(&headers(&steps[0]), RequiredMetadata::Protocol)
            .is_err()
    );
    assert!(
        steps[0]
            .check_headers(&headers(&steps[3]), RequiredMetadata::Protocol)
            .is_err()
    );
}

#[test]
fn a_binary_file_is_one_secret() {
    let file = b"of\nbytes \xff";
    let sender = NodeCredentials::new(SharedSecret::new(file));
    let checked = from_secret_file(file).check_headers(&headers(&sender), RequiredMetadata::Protocol);
    assert!(checked.is_ok());
}

#[test]
fn a_valid_secret_may_follow_another_value() {
    let mut presented = headers(&secret("sesame\nother"));
    presented.append(SECRET_HEADER, headers(&secret("sesame"))[SECRET_HEADER].clone());
    assert!(
        secret("sesame")
            .check_headers(&presented, RequiredMetadata::Protocol)
            .is_ok()
    );
}

#[test]
fn a_secret_may_be_saved_in_any_encoding() {
    let utf16 = |text: &str| -> Vec<u8> { text.encode_utf16().flat_map(u16::to_le_bytes).collect() };
    let files = [
        b"sesame".to_vec(),
        b"\xef\xbb\xbfsesame\r\n".to_vec(),
        utf16("\u{feff}sesame\n"),
    ];
    for file in &files {
        let node = from_secret_file(file);
        assert!(
            node.check_headers(&headers(&secret("sesame")), RequiredMetadata::Protocol)
                .is_ok(),
            "{file:?}"
        );
        assert!(
            secret("sesame")
                .check_headers(&headers(&node), RequiredMetadata::Protocol)
                .is_ok(),
            "{file:?}"
        );
    }
}

#[tokio::test]
async fn changed_secret_file_takes_effect_without_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("secret");
    std::fs::write(&path, "old").unwrap();
    let config = SecretConfig {
        cluster_secret_file: Some(path.clone()),
    };
    let node = config.credentials().unwrap();
    assert!(
        node.check_headers(&headers(&secret("old")), RequiredMetadata::Protocol)
            .is_ok()
    );
    std::fs::write(&path, "new").unwrap();
    while node
        .check_headers(&headers(&secret("new")), RequiredMetadata::Protocol)
        .is_err()
    {
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    assert!(
        node.check_headers(&headers(&secret("old")), RequiredMetadata::Protocol)
            .is_err()
    );
    assert!(
        secret("new")
            .check_headers(&headers(&node), RequiredMetadata::Protocol)
            .is_ok()
    );
}

#[test]
fn optional_secret_is_sent_but_not_required() {
    let node = secret("sesame").with_optional_secret(true);
    assert!(
        node.check_headers(&headers(&NodeCredentials::default()), RequiredMetadata::Protocol)
            .is_ok()
    );
    assert!(
        node.check_headers(&headers(&secret("wrong")), RequiredMetadata::Protocol)
            .is_err()
    );
    assert!(
        secret("sesame")
            .check_headers(&headers(&node), RequiredMetadata::Protocol)
            .is_ok()
    );
}

#[test]
fn other_protocols_and_clusters_are_rejected() {
    let node = NodeCredentials::default();
    let mut request_headers = headers(&node);
    for (version, is_compatible) in [
        ("0", true),
        ("1", true),
        ("2", true),
        ("3", false),
        ("x", false),
        ("", false),
    ] {
        request_headers.insert(PROTOCOL_HEADER, version.parse().unwrap());
        let admitted = node.check_headers(&request_headers, RequiredMetadata::Protocol);
        assert_eq!(admitted.is_ok(), is_compatible, "{version}");
        assert!(admitted.is_ok() || admitted.unwrap_err().code() == Code::FailedPrecondition);
        assert!(node.check_headers(&request_headers, RequiredMetadata::Nothing).is_ok());
    }
    request_headers.remove(PROTOCOL_HEADER);
    assert!(
        node.check_headers(&request_headers, RequiredMetadata::Protocol)
            .is_err()
    );

    let caller = NodeCredentials::default();
    assert!(caller.bind(ClusterId(1)) && caller.bind(ClusterId(1)) && !caller.bind(ClusterId(2)));
    assert!(
        node.check_headers(&headers(&caller), RequiredMetadata::Protocol)
            .is_ok()
    );
    assert!(node.bind(ClusterId(2)));
    let error = node
        .check_headers(&headers(&caller), RequiredMetadata::Protocol)
        .unwrap_err();
    assert!(error.message().contains(&ClusterId(1).to_string()), "{error}");
    assert!(headers(&node).contains_key(CLUSTER_HEADER));
}

#[test]
fn forwarding_raft_commands_requires_the_cluster_id() {
    let (node, outsider, member) = <(NodeCredentials, NodeCredentials, NodeCredentials)>::default();
    let may_forward =
        |caller: &NodeCredentials| node.check_headers(&headers(caller), RequiredMetadata::Cluster).is_ok();
    assert!(may_forward(&outsider), "there is no cluster yet");
    assert!(node.bind(ClusterId(1)) && member.bind(ClusterId(1)));
    assert!(may_forward(&member) && !may_forward(&outsider));
    assert!(
        node.check_headers(&headers(&outsider), RequiredMetadata::Protocol)
            .is_ok()
    );
}

/// The name `localhost` stands for a member whose former IP address now belongs to the node that listens.
#[tokio::test]
async fn a_call_to_the_name_of_another_member_is_rejected() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let name = format!("localhost:{port}");
    let credentials = NodeCredentials::default();
    let routes = axum::Router::new().fallback(async || Status::unimplemented("").into_http::<axum::body::Body>());
    tokio::spawn(axum::serve(listener, with_auth(routes, credentials.clone())).into_future());

    let mut state = state().new_tree(&mut Default::default()).unwrap().current();
    let mut member = member().new_tree(&mut Default::default()).unwrap().current();
    member.id = NodeId(1);
    member.addr.clone_from(&name);
    state.members = [(member.id, member)].into();
    let client = StorageNodeClient::new(&name, NodeCredentials::default()).unwrap();
    for (own_id, own_addr, code) in [
        (NodeId(2), "other:1", Code::Unavailable),
        // The member has changed its address, or has returned with an empty disk.
        (NodeId(1), "other:1", Code::Unimplemented),
        (NodeId(2), name.as_str(), Code::Unimplemented),
    ] {
        credentials.set_other_members(&state, own_id, own_addr);
        assert_eq!(client.hello().await.unwrap_err().code(), code, "{own_id} at {own_addr}");
    }
}
