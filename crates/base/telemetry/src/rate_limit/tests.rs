use super::*;
use tracing_subscriber::Layer;
use tracing_subscriber::layer::SubscriberExt;

/// The level and the fields of each line that passed.
#[derive(Clone, Default)]
struct Log(Arc<Mutex<Vec<String>>>);

impl<S: tracing::Subscriber> Layer<S> for Log {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        self.0.lock().push(format!("{} {}", event.metadata().level(), describe(event).1.trim_end()));
    }
}

impl Log {
    fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock())
    }
}

fn with_limit(test: impl FnOnce(&RateLimit, &Log)) {
    let (limit, log) = (RateLimit::default(), Log::default());
    let subscriber = tracing_subscriber::registry().with(log.clone().with_filter(limit.clone()));
    tracing::subscriber::with_default(subscriber, || test(&limit, &log));
}

fn skip(file: &str, lines: usize) {
    (0..lines).for_each(|line| tracing::warn!(file, line, "skipped"));
}

#[test]
fn a_flood_is_summarised_each_interval_and_hides_no_other_subject() {
    with_limit(|limit, log| {
        skip("a", 500);
        assert_eq!(log.take().len(), SUBJECT_LINES_MAX);
        limit.end_interval();
        let summary = format!("WARN suppressed similar log lines lines=480 source={:?}", module_path!());
        assert_eq!(log.take(), [format!(r#"{summary} example="skipped file=\"a\" line=20""#)]);

        skip("a", 300);
        skip("b", 1);
        assert_eq!(log.take(), [r#"WARN skipped file="b" line=0"#]);
        limit.end_interval();
        assert!(matches!(&log.take()[..], [summary] if summary.contains("lines=300")));

        limit.end_interval();
        skip("a", 1);
        assert_eq!((log.take().len(), limit.suppressed_total()), (1, 780));
    });
}

#[test]
fn one_line_per_group_or_per_configuration_key_is_never_suppressed() {
    with_limit(|_, log| {
        for number in 0..STATEMENT_LINES_MAX {
            tracing::error!(group = number, "no leader");
            tracing::warn!("key{number} is unknown");
            tracing::info!(number, "started");
        }
        assert_eq!(log.take().len(), 3 * STATEMENT_LINES_MAX);
    });
}

#[test]
fn changing_text_cannot_evade_the_limit_or_grow_its_memory() {
    with_limit(|limit, log| {
        for number in 0..5_000 {
            tracing::error!(stream = number, "no stream {number}");
            tracing::info!(number, "created");
        }
        assert_eq!(log.take().len(), 2 * STATEMENT_LINES_MAX);
        assert!(limit.0.lock().statements.values().all(|statement| statement.subjects.len() <= STATEMENT_LINES_MAX));
        limit.flush();
        let mut levels: Vec<_> =
            log.take().iter().map(|line| line.replace("suppressed similar log lines ", "")).collect();
        levels.sort();
        assert!(levels[0].starts_with("ERROR lines=3000") && levels[1].starts_with("INFO lines=3000"), "{levels:?}");
    });
}

#[test]
fn debug_lines_and_the_lines_of_a_processor_are_not_limited() {
    with_limit(|_, log| {
        for _ in 0..2_000 {
            tracing::debug!("a detail");
            tracing::info!(target: "processor", "a line");
        }
        assert_eq!(log.take().len(), 4_000);
    });
}

#[test]
fn a_log_whose_every_line_causes_warnings_comes_to_rest() {
    with_limit(|limit, log| {
        skip("own", 1);
        let mut lines_by_interval = Vec::new();
        for _ in 0..4 {
            let mut lines = 0;
            for _poll in 0..600 {
                let read = log.take().len();
                // Two flows follow the log.
                skip("own", 2 * read);
                lines += read;
            }
            lines_by_interval.push(lines);
            limit.end_interval();
        }
        assert_eq!(lines_by_interval, [SUBJECT_LINES_MAX, 1, 0, 0]);
        limit.flush();
        assert!(matches!(&log.take()[..], [summary] if summary.contains("lines=2 ")), "the rest is reported on exit");
    });
}

#[test]
fn audited_changes_are_never_suppressed_and_denials_are_counted_per_caller() {
    with_limit(|limit, log| {
        for _ in 0..=STATEMENT_LINES_MAX {
            tracing::info!(name: fields::AUDIT_CHANGE, target: fields::AUDIT_TARGET, caller = "a", "audit");
        }
        assert_eq!(log.take().len(), STATEMENT_LINES_MAX + 1);
        for caller in ["a"; 100].into_iter().chain(["b"]) {
            tracing::info!(target: fields::AUDIT_TARGET, caller, "audit");
        }
        assert_eq!(log.take()[SUBJECT_LINES_MAX..], [r#"INFO audit caller="b""#]);
        limit.end_interval();
        assert!(matches!(&log.take()[..], [summary] if summary.contains("lines=80")));
    });
}
