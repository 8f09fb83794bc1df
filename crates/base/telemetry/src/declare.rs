//! Declares a crate's metrics.

use metrics::Gauge;

/// Declares the kind, labels, name and help text of each metric of a crate.
///
/// Each row becomes a function that takes the label values and returns the series. `(..labels)` takes a slice of
/// `Label`s instead. A series is exported from the first call on. The macro also defines `describe`.
#[macro_export]
macro_rules! declare_metrics {
    ($($kind:ident $series:ident $(($($label:ident),* $(..$labels:ident)?))? = $name:literal, $help:literal;)*) => {
        /// Registers the help texts of this crate's metrics. Call it after telemetry has started.
        pub fn describe() {
            $($crate::declare_metrics!(@describe $kind $name, $help);)*
        }

        $(pub(crate) fn $series(
            $($($label: impl Into<::metrics::SharedString>),* $($labels: &[::metrics::Label])?)?
        ) -> $crate::declare_metrics!(@handle $kind) {
            ::metrics::$kind!($name $($(, stringify!($label) => $label)* $(, $labels.to_vec())?)?)
        })*
    };
    (@handle counter) => { ::metrics::Counter };
    (@handle gauge) => { ::metrics::Gauge };
    (@handle histogram) => { ::metrics::Histogram };
    (@describe counter $($row:tt)*) => { ::metrics::describe_counter!($($row)*) };
    (@describe gauge $($row:tt)*) => { ::metrics::describe_gauge!($($row)*) };
    (@describe histogram $($row:tt)*) => { ::metrics::describe_histogram!($($row)*) };
}

/// Adds one to a gauge until it is dropped.
#[derive(Debug)]
pub struct GaugeGuard(Gauge);

impl GaugeGuard {
    pub fn enter(gauge: Gauge) -> Self {
        gauge.increment(1);
        GaugeGuard(gauge)
    }
}

impl Drop for GaugeGuard {
    fn drop(&mut self) {
        self.0.decrement(1);
    }
}
