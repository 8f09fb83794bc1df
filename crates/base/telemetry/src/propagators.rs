//! The headers that carry a trace: `traceparent` and `tracestate` of the W3C, and `X-Amzn-Trace-Id`.
//!
//! OpenTelemetry's instrumentation of the AWS SDKs sends only the last. Source: AWS X-Ray Developer Guide, "Tracing
//! header".

use http::{HeaderMap, HeaderName, HeaderValue};
use opentelemetry::Context;
use opentelemetry::propagation::{Extractor, Injector, TextMapPropagator};
use opentelemetry::trace::{SpanContext, SpanId, TraceContextExt, TraceFlags, TraceId, TraceState};
use opentelemetry_sdk::propagation::TraceContextPropagator;

/// A longer header is ignored, so that a client cannot push a forwarded call over its header limit. Source: W3C Trace
/// Context, "tracestate Limits".
const HEADER_BYTES_MAX: usize = 512;

/// The headers of clients that count. `traceparent` takes precedence.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) enum Propagators {
    None,
    /// Lambda's runtimes pass `Sampled=0` on even if the function is not instrumented, and so do the handlers of
    /// `anabranch trigger`. That is no decision of the caller, so only `Sampled=1` counts.
    #[default]
    W3cAndSampledXray,
    W3cAndXray,
}

impl Propagators {
    /// The caller's span, or an empty context.
    pub fn extract(self, headers: &HeaderMap) -> Context {
        if self == Propagators::None {
            return Context::new();
        }
        let w3c = extract_w3c(headers);
        if w3c.has_active_span() {
            return w3c;
        }

        match Incoming(headers).get("x-amzn-trace-id").and_then(parse_xray) {
            Some(caller) if caller.is_sampled() || self == Propagators::W3cAndXray => {
                w3c.with_remote_span_context(caller)
            }
            Some(_) | None => w3c,
        }
    }
}

pub(crate) fn extract_w3c(headers: &HeaderMap) -> Context {
    TraceContextPropagator::new().extract_with_context(&Context::new(), &Incoming(headers))
}

pub(crate) fn inject_w3c(context: &Context, headers: &mut HeaderMap) {
    TraceContextPropagator::new().inject_context(context, &mut Outgoing(headers));
}

/// Parses `Root=1-TIME-RANDOM;Parent=SPAN;Sampled=1`, in any order and among other fields.
///
/// A load balancer adds a `Root` without a `Parent` to every request. That names no span, and yields `None`.
fn parse_xray(header: &str) -> Option<SpanContext> {
    let field = |name: &str| header.split(';').find_map(|field| field.trim().strip_prefix(name)?.strip_prefix('='));
    let hex = |text: &str, digits: usize| {
        let is_hex = text.len() == digits && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        u128::from_str_radix(text, 16).ok().filter(|_| is_hex)
    };

    let (time, random) = field("Root")?.strip_prefix("1-")?.split_once('-')?;
    let trace = TraceId::from((hex(time, 8)? << 96) | hex(random, 24)?);
    let parent = SpanId::from(u64::try_from(hex(field("Parent")?, 16)?).ok()?);
    let flags = match field("Sampled")? {
        "1" => TraceFlags::SAMPLED,
        "0" => TraceFlags::default(),
        _ => return None,
    };
    Some(SpanContext::new(trace, parent, flags, true, TraceState::default())).filter(SpanContext::is_valid)
}

struct Incoming<'a>(&'a HeaderMap);

impl Extractor for Incoming<'_> {
    fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).filter(|value| value.len() <= HEADER_BYTES_MAX)?.to_str().ok()
    }

    fn keys(&self) -> Vec<&str> {
        self.0.keys().map(HeaderName::as_str).collect()
    }
}

struct Outgoing<'a>(&'a mut HeaderMap);

impl Injector for Outgoing<'_> {
    fn set(&mut self, name: &str, value: String) {
        if let (Ok(name), Ok(value)) = (HeaderName::try_from(name), HeaderValue::try_from(value))
            && !value.is_empty()
        {
            self.0.insert(name, value);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: &str = "Root=1-0759e988-bd862e3fe1be46a994272793;Parent=03995c3f42cd8ad8;Sampled=1";

    #[test]
    fn the_fields_of_an_xray_header_may_have_any_order_and_neighbours() {
        let reordered = "Self=1-67891234-12456789abcdef012345678; Sampled=1; Parent=03995c3f42cd8ad8; \
                         Lineage=a87bd80c:1|68fd508a:5; Root=1-0759E988-bd862e3fe1be46a994272793";
        for header in [HEADER, reordered] {
            let caller = parse_xray(header).expect(header);
            assert_eq!(caller.trace_id().to_string(), "0759e988bd862e3fe1be46a994272793");
            assert_eq!(caller.span_id().to_string(), "03995c3f42cd8ad8");
            assert!(caller.is_sampled() && caller.is_remote());
        }
    }

    #[test]
    fn an_xray_header_that_lost_or_changed_any_byte_names_no_span() {
        for at in 0..HEADER.len() {
            for replacement in ["", "+", "?", "é"] {
                let header = format!("{}{replacement}{}", &HEADER[..at], &HEADER[at + 1..]);
                assert_eq!(parse_xray(&header), None, "{header}");
            }
        }
        assert_eq!(parse_xray(&HEADER.replace("03995c3f42cd8ad8", "0000000000000000")), None);
    }
}
