//! Runs the fuzz targets on their corpora, and those for OTLP also on simple truncations and mutations of them.

#[path = "../../fuzz/readers.rs"]
mod readers;
#[path = "../../fuzz/thrift.rs"]
mod thrift;
#[path = "../../fuzz/translators.rs"]
mod translators;

use common_testing::fuzz_corpus::replay;
use std::path::Path;

const CORPORA: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/fuzz/corpus");

/// Returns the inputs of a fuzz target, sorted by file name.
fn corpus(target: &str) -> Vec<Vec<u8>> {
    let folder = Path::new(CORPORA).join(target);
    let mut paths: Vec<_> = std::fs::read_dir(&folder)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    assert!(paths.len() >= 10, "the corpus in {} is missing", folder.display());
    paths.iter().map(|path| std::fs::read(path).unwrap()).collect()
}

/// Returns every prefix of `input`, and `input` with each byte changed in turn.
fn mutations(input: &[u8]) -> impl Iterator<Item = Vec<u8>> {
    let prefixes = (0..input.len()).map(|end| input[..end].to_vec());
    let changes = (0..input.len()).flat_map(|index| {
        [0x00, 0x01, 0x7f, 0x80, 0xff].map(|byte| {
            let mut changed = input.to_vec();
            changed[index] ^= byte;
            changed
        })
    });
    prefixes.chain(changes)
}

#[test]
fn protobuf() {
    for input in corpus("otlp_protobuf") {
        readers::protobuf(&input);
        mutations(&input).for_each(|input| readers::protobuf(&input));
    }
}

#[test]
fn json() {
    for input in corpus("otlp_json") {
        readers::json(&input);
        mutations(&input).for_each(|input| readers::json(&input));
    }
}

#[test]
fn jaeger_thrift() {
    for input in corpus("jaeger_thrift") {
        thrift::jaeger(&input);
    }
}

#[test]
fn zipkin_thrift() {
    for input in corpus("zipkin_thrift") {
        thrift::zipkin(&input);
    }
}

#[test]
fn jaeger_protobuf() {
    replay(CORPORA, "jaeger_protobuf", translators::jaeger_protobuf);
}

#[test]
fn zipkin_json() {
    replay(CORPORA, "zipkin_json", translators::zipkin_json);
}

#[test]
fn zipkin_protobuf() {
    replay(CORPORA, "zipkin_protobuf", translators::zipkin_protobuf);
}
