//! Invariants of all translators to OTLP that must hold for arbitrary input. Shared by the fuzz targets and by the test
//! that runs their corpora. Each check returns whether the input yields any OTLP.

use super::readers;
use common_model::time::TimeRange;
use vtinsert::otlp::validate::RequestValidator;
use vtinsert::{JAEGER_PROTOBUF, OtlpTranslator, TranslatedRequest, ZIPKIN_PROTOBUF, ZIPKIN_V1_JSON, ZIPKIN_V2_JSON};

pub(crate) fn jaeger_protobuf(data: &[u8]) -> bool {
    yields_otlp(&JAEGER_PROTOBUF, data)
}

pub(crate) fn zipkin_json(data: &[u8]) -> bool {
    let is_v1 = yields_otlp(&ZIPKIN_V1_JSON, data);
    let is_v2 = yields_otlp(&ZIPKIN_V2_JSON, data);
    is_v1 || is_v2
}

pub(crate) fn zipkin_protobuf(data: &[u8]) -> bool {
    yields_otlp(&ZIPKIN_PROTOBUF, data)
}

fn yields_otlp(translator: &OtlpTranslator, data: &[u8]) -> bool {
    translate_and_check(translator, data).is_some_and(|translated| !translated.otlp.is_empty())
}

/// Returns `None` if `data` is rejected. Otherwise, its translation must be well-formed OTLP.
pub(crate) fn translate_and_check(translator: &OtlpTranslator, data: &[u8]) -> Option<TranslatedRequest> {
    let translated = (translator.translate)(data, readers::LIMITS.max_attributes).ok()?;
    RequestValidator::new(readers::LIMITS, TimeRange::ALL)
        .validate(translated.otlp.clone().into())
        .expect("a translated request is well-formed");
    readers::protobuf(&translated.otlp);
    Some(translated)
}
