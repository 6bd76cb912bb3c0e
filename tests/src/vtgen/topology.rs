//! The services of a simulated online shop: their operations, the services they call, and their database statements.

/// The protocol through which a service is called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ServiceInterface {
    /// An operation is an HTTP method and a route.
    Http,
    /// An operation is a gRPC service and method.
    Grpc,
    /// An operation is a topic.
    Kafka,
}
use ServiceInterface::{Grpc, Http, Kafka};

#[derive(Debug)]
pub(super) struct Service {
    pub(super) name: &'static str,
    /// Language of the service's SDK.
    pub(super) language: &'static str,
    pub(super) interface: ServiceInterface,
    pub(super) operations: &'static [&'static str],
    /// Indexes of the called services in `TOPOLOGY`. A service calls only later ones, so that traces are finite.
    pub(super) calls: &'static [usize],
    pub(super) statements: &'static [&'static str],
}

const fn service(
    (name, language, interface): (&'static str, &'static str, ServiceInterface),
    operations: &'static [&'static str],
    calls: &'static [usize],
    statements: &'static [&'static str],
) -> Service {
    Service {
        name,
        language,
        interface,
        operations,
        calls,
        statements,
    }
}

pub(super) const TOPOLOGY: &[Service] = &[
    service(
        ("gateway", "nodejs", Http),
        &[
            "GET /",
            "GET /products",
            "GET /products/{id}",
            "GET /search",
            "GET /cart",
            "POST /cart/items",
            "POST /orders",
            "GET /orders/{id}",
        ],
        &[1, 2, 3, 4, 5, 6],
        &[],
    ),
    service(
        ("account", "java", Http),
        &[
            "GET /api/v1/sessions/{id}",
            "POST /api/v1/sessions",
            "GET /api/v1/users/{id}",
        ],
        &[15],
        &["SELECT id, name, email, locale, created_at FROM users WHERE id = $1"],
    ),
    service(
        ("search", "python", Http),
        &["GET /api/v1/search", "GET /api/v1/suggestions"],
        &[7, 8],
        &["SELECT product_id, rank FROM search_index WHERE terms @@ plainto_tsquery($1) ORDER BY rank DESC LIMIT 50"],
    ),
    service(
        ("recommendation", "python", Grpc),
        &["shop.Recommendation/ForUser", "shop.Recommendation/ForProduct"],
        &[7],
        &[],
    ),
    service(
        ("cart", "dotnet", Grpc),
        &["shop.Cart/Get", "shop.Cart/AddItem", "shop.Cart/Empty"],
        &[7, 8],
        &[
            "SELECT product_id, quantity FROM cart_items WHERE cart_id = $1",
            "INSERT INTO cart_items (cart_id, product_id, quantity) VALUES ($1, $2, $3)",
        ],
    ),
    service(
        ("checkout", "go", Grpc),
        &["shop.Checkout/PlaceOrder", "shop.Checkout/Quote"],
        &[8, 9, 10, 11, 12],
        &["INSERT INTO orders (id, user_id, total, currency, created_at) VALUES ($1, $2, $3, $4, now()) RETURNING id"],
    ),
    service(
        ("advertisement", "java", Grpc),
        &["shop.Advertisement/Choose"],
        &[],
        &["SELECT id, image, target FROM campaigns WHERE keyword = ANY($1) AND budget > 0 LIMIT 3"],
    ),
    service(
        ("catalogue", "go", Http),
        &[
            "GET /api/v2/products",
            "GET /api/v2/products/{id}",
            "GET /api/v2/categories/{id}",
        ],
        &[8],
        &[
            "SELECT id, name, description, picture, price FROM products WHERE id = $1",
            "SELECT id, name, price FROM products WHERE category_id = $1 ORDER BY popularity DESC LIMIT 40",
        ],
    ),
    service(
        ("price", "rust", Grpc),
        &["shop.Price/Convert", "shop.Price/Discount"],
        &[],
        &["SELECT rate, valid_until FROM exchange_rates WHERE currency = $1"],
    ),
    service(
        ("payment", "java", Http),
        &["POST /api/v1/charges", "GET /api/v1/charges/{id}"],
        &[13],
        &["UPDATE charges SET state = $1, settled_at = now() WHERE id = $2"],
    ),
    service(
        ("stock", "go", Grpc),
        &["shop.Stock/Reserve", "shop.Stock/Release"],
        &[],
        &["UPDATE stock SET reserved = reserved + $1 WHERE product_id = $2 AND available >= $1"],
    ),
    service(
        ("shipping", "php", Http),
        &[
            "POST /api/v1/quotes",
            "POST /api/v1/parcels",
            "GET /api/v1/parcels/{id}",
        ],
        &[],
        &["INSERT INTO parcels (id, order_id, weight, address_id) VALUES ($1, $2, $3, $4)"],
    ),
    service(
        ("order-events", "java", Kafka),
        &["orders"],
        &[14],
        &["INSERT INTO ledger (order_id, amount) VALUES ($1, $2)"],
    ),
    service(
        ("fraud", "python", Grpc),
        &["shop.Fraud/Score"],
        &[],
        &["SELECT count(*) FROM charges WHERE card = $1 AND created_at > now() - interval '1 hour'"],
    ),
    service(("mail", "nodejs", Http), &["POST /api/v1/messages"], &[], &[]),
    service(
        ("audit", "go", Kafka),
        &["sessions"],
        &[],
        &["INSERT INTO audit (user_id, action, at) VALUES ($1, $2, now())"],
    ),
];
