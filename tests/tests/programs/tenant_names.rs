//! Tenant names without a tenants file: a tenant accepts only the first name that sends spans to it.

use crate::path_flag;
use tests::cluster::ClusterLayout;
use tests::process::{Client, Server};
use tests::sample;

const SERVICES: &str = "/select/jaeger/api/services";
const PAYROLL: (&str, &str) = ("X-Scope-OrgID", "payroll");
const SHOP: (&str, &str) = ("X-Scope-OrgID", "shop");

fn send(client: &Client, service: &str) -> (u16, String) {
    let spans = sample::trace("0af7651916cd43dd8448eb211c80319c", service, 1);
    client.post("/v1/traces", "application/json", spans.to_string().as_bytes())
}

/// Checks that `payroll` has the default tenant.
fn check_other_names_are_refused(insert: &Server, select: &Server) {
    for other in [SHOP, ("x-tenant", "shop"), ("X-Scope-OrgID", "shop|payroll")] {
        let read = select.with_headers(&[other]).get(SERVICES);
        let written = send(&insert.with_headers(&[other]), "of-shop");
        assert_eq!((read.0, written.0), (400, 503), "{other:?}: {read:?} {written:?}");
        for message in [read.1, written.1] {
            assert!(
                message.contains("--tenant.config") && !message.contains("payroll"),
                "{message}"
            );
        }
    }
    assert_eq!(select.with_headers(&[SHOP, ("AccountID", "0")]).get(SERVICES).0, 400);
    assert_eq!(send(&insert.with_headers(&[PAYROLL]), "of-payroll").0, 200);
    for headers in [&[PAYROLL][..], &[]] {
        let (_, services) = select.with_headers(headers).get(SERVICES);
        assert!(
            services.contains("of-payroll") && !services.contains("of-shop"),
            "{services}"
        );
    }
}

#[test]
fn the_first_name_that_sends_spans_keeps_the_tenant() {
    let mut server = Server::new();
    assert_eq!(send(&server.with_headers(&[]), "without-name").0, 200);
    // Neither a query nor a request without spans binds a name.
    let mistyped = server.with_headers(&[("X-Scope-OrgID", "payrol")]);
    assert_eq!(mistyped.get(SERVICES).0, 200);
    assert_eq!(mistyped.post("/v1/traces", "application/json", b"{}").0, 200);

    assert_eq!(send(&server.with_headers(&[PAYROLL]), "of-payroll").0, 200);
    assert!(server.with_headers(&[PAYROLL]).get(SERVICES).1.contains("without-name"));
    check_other_names_are_refused(&server, &server);
    assert_eq!(
        send(&server.with_headers(&[SHOP, ("AccountID", "1")]), "of-shop").0,
        200
    );

    server.kill();
    server.start_again();
    check_other_names_are_refused(&server, &server);

    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("tenants.toml");
    let reassigned = "tenant = [{ id = '0:0', names = ['shop'] }, { id = '2:0', names = ['payroll'] }]";
    std::fs::write(&file, reassigned).unwrap();
    server.kill();
    server.start_again_with_flag(path_flag("tenant.config", &file));
    for names in ["shop", "payroll|shop"] {
        let (status, message) = server.with_headers(&[("X-Scope-OrgID", names)]).get(SERVICES);
        assert!(status == 400 && message.contains("another id"), "{status} {message}");
    }
    assert_eq!(send(&server.with_headers(&[SHOP]), "of-shop").0, 503);
    assert_eq!(send(&server.with_headers(&[PAYROLL]), "of-payroll").0, 200);
    assert_eq!(server.get(SERVICES).0, 200);

    std::fs::write(&file, "[[tenant]]\nid = '0:0'\nnames = ['payroll', 'shop']").unwrap();
    server.kill();
    server.start_again();
    assert!(server.with_headers(&[SHOP]).get(SERVICES).1.contains("of-payroll"));
}

#[test]
fn all_nodes_of_a_cluster_know_the_name_at_once() {
    let layout = ClusterLayout {
        storage: 1,
        insert: 2,
        ..ClusterLayout::default()
    };
    let cluster = layout.replication_factor(1).start();
    assert_eq!(cluster.select[0].with_headers(&[SHOP]).get(SERVICES).0, 200);
    assert_eq!(send(&cluster.insert[0].with_headers(&[PAYROLL]), "of-payroll").0, 200);
    check_other_names_are_refused(&cluster.insert[1], &cluster.select[0]);
}
