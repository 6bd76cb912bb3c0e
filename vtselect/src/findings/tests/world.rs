//! Made-up systems and their days. Names, times and rates come from a seed. Every day has what must raise no alarm: load that comes
//! and goes and takes durations with it, heavy tails, rare operations, failures now and then, a pause, a huge request, a deployment.

use crate::findings::Operation;
use common::ids::{SpanId, TraceId};
use common::span::{Resource, Span, SpanKind, StatusCode};
use common::time::UnixNanos;
use common::value::Attribute;
use std::collections::HashMap;
use std::f64::consts::TAU;
use std::sync::Arc;

/// Times are milliseconds since the day's first span could have come.
pub(super) const MINUTE: f64 = 60_000.0;
pub(super) const END: f64 = 90.0 * MINUTE;

pub(super) fn moment(at: f64) -> UnixNanos {
    UnixNanos(1_800_000_017_000_000_000 + (at * 1e6) as u64)
}

/// SplitMix64.
pub(super) struct Random(pub(super) u64);

impl Random {
    fn bits(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let bits = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        bits ^ (bits >> 31)
    }

    pub(super) fn between(&mut self, low: f64, high: f64) -> f64 {
        low + (high - low) * ((self.bits() >> 11) as f64 + 0.5) / (1u64 << 53) as f64
    }

    pub(super) fn is(&mut self, chance: f64) -> bool {
        self.between(0.0, 1.0) < chance
    }

    pub(super) fn below(&mut self, count: usize) -> usize {
        self.bits() as usize % count
    }

    fn normal(&mut self) -> f64 {
        (-2.0 * self.between(0.0, 1.0).ln()).sqrt() * self.between(0.0, TAU).cos()
    }

    fn word(&mut self) -> Arc<str> {
        let letters = (0..8).map(|_| char::from(b'a' + self.below(26) as u8));
        letters.collect::<String>().into()
    }

    fn words(&mut self, count: usize) -> Vec<Arc<str>> {
        (0..count).map(|_| self.word()).collect()
    }
}

/// What an operation is there for.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Role {
    Edge,
    Call,
    Middle,
    Back,
    Pool,
    Query,
    Update,
    Partner,
    Send,
    Consume,
}

pub(super) struct Node {
    pub(super) role: Role,
    pub(super) operation: Operation,
    service: usize,
    /// The median of its own time, and how widely that scatters
    time: f64,
    scatter: f64,
    fails: f64,
    peer: Option<Arc<str>>,
    children: Vec<Node>,
}

/// Where and for whom a span runs.
#[derive(Clone, Copy)]
pub(super) struct Place {
    pub(super) at: f64,
    pub(super) region: usize,
    pub(super) customer: usize,
    pub(super) host: usize,
}

/// What trouble does to a span.
#[derive(Clone, Copy, Default)]
pub(super) struct Harm {
    pub(super) times_longer: f64,
    pub(super) longer: f64,
    pub(super) fails: bool,
    /// Failed tries before it
    pub(super) retries: usize,
    pub(super) waits: f64,
    /// It runs in a new version of its service
    pub(super) is_new: bool,
}

pub(super) type Trouble<'t> = &'t dyn Fn(&Node, Place, &mut Random) -> Harm;

pub(super) struct World {
    /// With their parts of all requests
    routes: Vec<(f64, Node)>,
    /// The keys of attributes, and their values
    pub(super) regions: (Arc<str>, Vec<Arc<str>>),
    pub(super) customers: (Arc<str>, Vec<Arc<str>>),
    pub(super) hosts: (Arc<str>, Vec<Arc<str>>),
    /// The old one, that of the harmless deployment, and that of trouble
    pub(super) versions: Vec<Arc<str>>,
    pub(super) per_minute: f64,
    seed: u64,
}

struct Builder {
    random: Random,
    services: Vec<Arc<str>>,
    database: Arc<str>,
}

impl Builder {
    fn node(&mut self, role: Role, service: usize, children: Vec<Node>) -> Node {
        let (kind, time) = match role {
            Role::Edge | Role::Middle | Role::Back => (SpanKind::SERVER, 8.0),
            Role::Call => (SpanKind::CLIENT, 1.0),
            Role::Pool => (SpanKind::INTERNAL, 0.2),
            Role::Query | Role::Update => (SpanKind::CLIENT, 6.0),
            Role::Partner => (SpanKind::CLIENT, 50.0),
            Role::Send => (SpanKind::PRODUCER, 2.0),
            Role::Consume => (SpanKind::CONSUMER, 20.0),
        };
        let random = &mut self.random;
        Node {
            role,
            operation: Operation {
                service: self.services[service].clone(),
                name: Some(random.word()),
                kind,
            },
            service,
            time: time * random.between(0.5, 2.0),
            scatter: random.between(0.15, 0.6),
            fails: random.between(0.0, 0.1).powi(2),
            peer: match role {
                Role::Query | Role::Update => Some(self.database.clone()),
                Role::Partner => Some(random.word()),
                _ => None,
            },
            children,
        }
    }

    /// A route whose requests go through `roles`, each in the next service, and end in `leaves`.
    fn route(&mut self, roles: &[Role], leaves: &[Role]) -> Node {
        let last = roles.len() - 1;
        let leaf = |role: &Role| match role {
            Role::Send => {
                let consumer = self.node(Role::Consume, 3, Vec::new());
                self.node(Role::Send, last, vec![consumer])
            }
            role => self.node(*role, last, Vec::new()),
        };
        let mut below: Vec<Node> = leaves.iter().map(leaf).collect();
        for (service, role) in roles.iter().enumerate().rev() {
            below = vec![self.node(*role, service, below)];
            // Not every caller records its calls.
            if service > 0 && self.random.is(0.4) {
                below = vec![self.node(Role::Call, service - 1, below)];
            }
        }
        below.remove(0)
    }
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        use Role::{Back, Edge, Middle, Partner, Pool, Query, Send, Update};
        let mut random = Random(seed);
        let (services, database) = (random.words(4), random.word());
        let mut builder = Builder {
            random,
            services,
            database,
        };
        let mut routes = vec![
            (0.5, builder.route(&[Edge, Middle, Back], &[Pool, Query])),
            (0.44, builder.route(&[Edge, Middle], &[Update, Partner, Send])),
        ];
        routes.extend([0.04, 0.015, 0.005].map(|part| (part, builder.route(&[Edge], &[Query]))));
        let random = &mut builder.random;
        Self {
            routes,
            regions: (random.word(), random.words(3)),
            customers: (random.word(), random.words(6)),
            hosts: (random.word(), random.words(4)),
            versions: random.words(3),
            per_minute: random.between(12.0, 18.0),
            seed: random.bits(),
        }
    }

    /// The operations that have a role.
    pub(super) fn operations(&self, role: Role) -> Vec<&Operation> {
        let (mut found, mut open) = (Vec::new(), Vec::from_iter(self.routes.iter().map(|(_, root)| root)));
        while let Some(node) = open.pop() {
            found.extend((node.role == role).then_some(&node.operation));
            open.extend(&node.children);
        }
        found
    }

    /// The spans that have ended by [`END`].
    pub(super) fn day(&self, trouble: Trouble<'_>) -> Vec<Span> {
        let mut random = Random(self.seed);
        let mut day = Day {
            world: self,
            trouble,
            deployed: (random.below(4), random.between(0.3, 0.95) * END),
            pause: random.between(0.0, END),
            load: 1.0,
            queries: 1,
            trace: TraceId::default(),
            resources: HashMap::new(),
            spans: Vec::new(),
            random,
        };
        let (phase, mut huge) = (day.random.between(0.0, TAU), day.random.between(0.5, 1.0) * END);
        let mut at = 0.0;
        while at < END {
            day.load = 1.0 + 0.5 * (phase + TAU * at / (2.0 * END)).sin();
            day.queries = 1 + usize::from(day.random.is(0.1)) * day.random.below(4);
            if at > huge {
                (day.queries, huge) = (150, END);
            }
            day.request(at);
            at -= day.random.between(0.0, 1.0).ln() * MINUTE / (self.per_minute * day.load);
        }
        day.spans.retain(|span| span.end < moment(END));
        day.spans
    }
}

struct Day<'d> {
    world: &'d World,
    trouble: Trouble<'d>,
    random: Random,
    /// Which service gets a harmless version, and when
    deployed: (usize, f64),
    /// For some seconds everything stands still
    pause: f64,
    load: f64,
    /// How often the request that is made now repeats its queries
    queries: usize,
    trace: TraceId,
    resources: HashMap<[usize; 4], Arc<Resource>>,
    spans: Vec<Span>,
}

impl Day<'_> {
    fn request(&mut self, at: f64) {
        self.trace = TraceId((u128::from(self.random.bits()) << 64 | u128::from(self.random.bits())).to_be_bytes());
        let (world, mut left) = (self.world, self.random.between(0.0, 1.0));
        let route = world.routes.iter().find(|(part, _)| {
            left -= part;
            left < 0.0
        });
        let place = Place {
            at,
            region: self.random.below(world.regions.1.len()),
            customer: self.random.below(world.customers.1.len()),
            host: self.random.below(world.hosts.1.len()),
        };
        self.run(&route.unwrap_or(&world.routes[0]).1, None, place);
    }

    /// When it ends, and whether it has failed.
    fn run(&mut self, node: &Node, parent: Option<SpanId>, mut place: Place) -> (f64, bool) {
        if node.operation.is_request() {
            place.host = self.random.below(self.world.hosts.1.len());
        }
        let harm = (self.trouble)(node, place, &mut self.random);
        place.at += harm.waits;
        for _ in 0..harm.retries {
            let (id, end) = (
                SpanId(self.random.bits().to_be_bytes()),
                place.at + self.time(node, place.at),
            );
            self.record(node, (id, parent), place, end, Harm { fails: true, ..harm });
            place.at = end + 10.0;
        }
        let id = SpanId(self.random.bits().to_be_bytes());
        let mut at = place.at + self.time(node, place.at) * (1.0 + harm.times_longer) + harm.longer;
        let mut fails = harm.fails || self.random.is(node.fails);
        for child in &node.children {
            if child.role == Role::Consume {
                let at = at + 15.0 * (0.7 * self.random.normal()).exp();
                self.run(child, Some(id), Place { at, ..place });
                continue;
            }
            for _ in 0..if child.role == Role::Query { self.queries } else { 1 } {
                let (end, failed) = self.run(child, Some(id), Place { at, ..place });
                (at, fails) = (end, fails || failed);
            }
        }
        self.record(node, (id, parent), place, at, Harm { fails, ..harm });
        (at, fails)
    }

    fn time(&mut self, node: &Node, at: f64) -> f64 {
        let tail = match self.random.is(0.02) {
            true => 2.0 / self.random.between(0.0, 1.0).powf(0.8),
            false => 1.0,
        };
        let paused = if (self.pause..self.pause + 8_000.0).contains(&at) {
            500.0
        } else {
            0.0
        };
        node.time * (node.scatter * self.random.normal()).exp() * tail * (0.7 + 0.3 * self.load) + paused
    }

    fn record(&mut self, node: &Node, (id, parent): (SpanId, Option<SpanId>), place: Place, end: f64, harm: Harm) {
        let world = self.world;
        let text = |(key, values): &(Arc<str>, Vec<Arc<str>>), at: usize| Attribute::new(key.clone(), &*values[at]);
        let is_deployed = self.deployed.0 == node.service && place.at > self.deployed.1;
        let version = if harm.is_new { 2 } else { usize::from(is_deployed) };
        let resource = self.resources.entry([node.service, version, place.region, place.host]);
        let resource = resource.or_insert_with(|| {
            let attributes = vec![
                Attribute::new("service.name", &*node.operation.service),
                Attribute::new("service.version", &*world.versions[version]),
                text(&world.regions, place.region),
                text(&world.hosts, place.host),
            ];
            Arc::new(Resource {
                attributes,
                ..Resource::default()
            })
        });
        let peer = node.peer.as_ref().map(|peer| Attribute::new("server.address", &**peer));
        let customer = node
            .operation
            .is_request()
            .then(|| text(&world.customers, place.customer));
        let message = match harm.fails {
            true => format!("gave up after {} ms", (end - place.at).round()),
            false => String::new(),
        };
        self.spans.push(Span {
            trace_id: self.trace,
            span_id: id,
            parent_span_id: parent,
            name: node.operation.name.clone().unwrap(),
            kind: node.operation.kind,
            start: moment(place.at),
            end: moment(end),
            attributes: peer.into_iter().chain(customer).collect(),
            status_code: if harm.fails {
                StatusCode::ERROR
            } else {
                StatusCode::UNSET
            },
            status_message: message.into(),
            resource: resource.clone(),
            ..Span::default()
        });
    }
}
