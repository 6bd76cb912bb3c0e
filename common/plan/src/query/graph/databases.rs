//! The names of databases. Clients such as Grafana know a node only by its name, so a name must tell a database from
//! other databases and from services. It is extended only where it would not: most graphs keep the names that
//! other backends give them.

use super::ConnectionType;
use crate::query::derived::{is_loopback, with_loopback_port};
use crate::query::{AggregateGroups, GroupKeyValue};
use hashbrown::HashSet;
use std::collections::BTreeMap;

/// In the results of stores, separates a name from the qualifier that it gets only if another database has that name:
/// the default port after a host, or the system after a host without a port or after a database's own name.
const QUALIFIER_SEPARATOR: &str = " · ";

/// The default ports of common databases and of HTTP, each with the systems that use it. Clients may omit them, so a name
/// includes them only if its host has several databases.
const DEFAULT_PORTS: [(&str, &[&str]); 15] = [
    ("80", &["elasticsearch", "opensearch"]),
    (
        "443",
        &["aws.dynamodb", "azure.cosmosdb", "elasticsearch", "opensearch"],
    ),
    ("1433", &["microsoft.sql_server"]),
    ("1521", &["oracle.db"]),
    ("3306", &["mariadb", "mysql"]),
    ("5432", &["postgresql"]),
    ("6379", &["redis", "valkey"]),
    ("7687", &["neo4j"]),
    ("8123", &["clickhouse"]),
    ("9000", &["clickhouse"]),
    ("9042", &["cassandra"]),
    ("9200", &["elasticsearch", "opensearch"]),
    ("11211", &["memcached"]),
    ("26257", &["cockroachdb"]),
    ("27017", &["mongodb"]),
];

/// The systems that OpenTelemetry has renamed: each value of `db.system`, and that of `db.system.name`.
const RENAMED_SYSTEMS: [(&str, &str); 16] = [
    ("adabas", "softwareag.adabas"),
    ("cosmosdb", "azure.cosmosdb"),
    ("db2", "ibm.db2"),
    ("dynamodb", "aws.dynamodb"),
    ("firebird", "firebirdsql"),
    ("h2", "h2database"),
    ("hanadb", "sap.hana"),
    ("informix", "ibm.informix"),
    ("ingres", "actian.ingres"),
    ("intersystems_cache", "intersystems.cache"),
    ("maxdb", "sap.maxdb"),
    ("mssql", "microsoft.sql_server"),
    ("netezza", "ibm.netezza"),
    ("oracle", "oracle.db"),
    ("redshift", "aws.redshift"),
    ("spanner", "gcp.spanner"),
];

/// Returns the new name of a renamed system, and any other text as it is.
pub(super) fn current_system_name(system: &str) -> &str {
    let renamed = RENAMED_SYSTEMS.iter().find(|(old, _)| *old == system);
    renamed.map_or(system, |(_, current)| *current)
}

/// Returns the name that a store gives to a database without a peer service. Only `name` must not be empty.
pub fn stored_database_name(name: &str, system: &str, host: &str, port: &str) -> String {
    if host.is_empty() {
        return with_system(name, if system == name { "" } else { system });
    }
    if port.is_empty() {
        return with_system(host, system);
    }
    let ends_with_port = host.rsplit_once(':').is_some_and(|(_, end)| end == port);
    let is_valid_port = port.parse::<u16>().is_ok_and(|number| number != 0);
    if ends_with_port || is_loopback(host) {
        with_loopback_port(host.to_owned(), || Some(port.to_owned()))
    } else if !is_valid_port {
        with_system(host, system)
    } else if DEFAULT_PORTS.iter().any(|(default, _)| *default == port) {
        format!("{host}{QUALIFIER_SEPARATOR}{port}")
    } else {
        qualified_name(host, port)
    }
}

fn with_system(name: &str, system: &str) -> String {
    if system.is_empty() {
        name.to_owned()
    } else {
        format!("{name}{QUALIFIER_SEPARATOR}{system}")
    }
}

/// True if the qualifiers of one name stand for different databases. A system and its default port do not, because only
/// some clients of a database may report its port.
fn are_several_databases(qualifiers: &HashSet<&str>) -> bool {
    let has_system_and_its_port = DEFAULT_PORTS
        .iter()
        .any(|(port, systems)| qualifiers.contains(port) && systems.iter().any(|system| qualifiers.contains(system)));
    qualifiers.len() > 1 + usize::from(has_system_and_its_port)
}

/// Returns the name of a database that shares `name` with another node.
pub(super) fn qualified_name(name: &str, qualifier: &str) -> String {
    format!("{name} ({qualifier})")
}

/// The qualifier of a database that has the name of a service.
pub(super) const DATABASE_QUALIFIER: &str = "database";

/// Gives the databases in the merged result of all stores the names of their nodes.
pub fn name_databases(groups: AggregateGroups) -> AggregateGroups {
    let names = changed_names(&groups);
    rename_databases(groups, &names)
}

/// Removes the qualifiers from the result of a store, for a reader that would take them for a part of the names.
pub fn without_database_qualifiers(groups: AggregateGroups) -> AggregateGroups {
    let servers = (0..groups.len()).filter_map(|group| groups.key(group).nth(1));
    let names = servers.filter_map(|server| {
        let stored = server.text();
        let (name, _) = stored.split_once(QUALIFIER_SEPARATOR)?;
        Some((stored.to_string(), name.to_owned()))
    });
    let names: BTreeMap<String, String> = names.collect();
    rename_databases(groups, &names)
}

fn rename_databases(groups: AggregateGroups, names: &BTreeMap<String, String>) -> AggregateGroups {
    if names.is_empty() {
        return groups;
    }
    let width = groups.key(0).count();
    groups.regroup(width, |key| {
        let mut key: Vec<GroupKeyValue<'_>> = key.to_vec();
        if let [_, server, connection, ..] = key.as_mut_slice()
            && *connection == ConnectionType::Database.key()
            && let Some(name) = names.get(&*server.text())
        {
            *server = GroupKeyValue::Text(name);
        }
        Some(key.into_iter().flat_map(GroupKeyValue::to_bytes).collect())
    })
}

/// Maps the stored names of databases to those of their nodes, where they differ.
fn changed_names(groups: &AggregateGroups) -> BTreeMap<String, String> {
    let (mut databases, mut services) = (HashSet::new(), HashSet::new());
    for group in 0..groups.len() {
        let mut key = groups.key(group);
        let (Some(client), Some(server), Some(connection)) =
            (key.next(), key.next(), key.next().and_then(ConnectionType::from_key))
        else {
            continue;
        };
        if connection.has_client_span() {
            services.insert(client.text());
        }
        if connection == ConnectionType::Database {
            databases.insert(server.text());
        } else if connection.has_server_span() {
            services.insert(server.text());
        }
    }
    let mut qualifiers: BTreeMap<&str, HashSet<&str>> = BTreeMap::new();
    for (name, qualifier) in databases
        .iter()
        .filter_map(|stored| stored.split_once(QUALIFIER_SEPARATOR))
    {
        qualifiers
            .entry(name)
            .or_default()
            .insert(current_system_name(qualifier));
    }
    let node_name = |stored: &str| {
        // A database without a name of its own has that of its system.
        let current = current_system_name(stored);
        let stored = if databases.contains(current) { current } else { stored };
        let (name, qualifier) = stored.split_once(QUALIFIER_SEPARATOR).unwrap_or((stored, ""));
        if !qualifier.is_empty() && qualifiers.get(name).is_some_and(are_several_databases) {
            qualified_name(name, current_system_name(qualifier))
        } else if services.contains(name) {
            qualified_name(name, DATABASE_QUALIFIER)
        } else {
            name.to_owned()
        }
    };
    let names = databases.iter().map(|stored| (stored.to_string(), node_name(stored)));
    names.filter(|(stored, name)| stored != name).collect()
}
