//! Draws a comparison as an SVG bar chart, with one panel for each rate or latency that a rival also has.

use super::loads::{Load, Stage, System};
use super::rows::Row;
use super::samples::{Figure, Metric, Samples};
use super::tables::number;

const WIDTH: u32 = 720;
const MARGIN: u32 = 16;
const LINE: u32 = 20;
const BAR_X: u32 = 200;
/// The length of a panel's longest bar, which leaves space for its number.
const BAR_MAX: f64 = 430.0;
/// The chart has its own background, because a page's theme may differ from the browser's.
const STYLE: &str = "text{font:13px sans-serif;fill:#1f2328}.title{font-weight:bold}.page{fill:#fff}\
    .ours{fill:#0969da}.rival{fill:#8c959f}\
    @media(prefers-color-scheme:dark){text{fill:#e6edf3}.page{fill:#0d1117}.ours{fill:#4493f8}.rival{fill:#6e7681}}";

/// The SVG document. Each panel has its own scale, which starts at zero.
pub fn svg(rows: &[Row], samples: &Samples) -> String {
    let rows: Vec<&Row> = rows.iter().filter(|row| row.has_rival() && row.figure.metric != Metric::DiskRate).collect();
    let mut body = String::new();
    let mut y = 0;
    for panel in rows.chunk_by(|a, b| a.figure == b.figure) {
        let figure = panel[0].figure;
        let title = figure.load.1.title();
        let figures = [figure].into_iter().chain(panel.iter().filter_map(|row| row.reference));
        let bars: Vec<(Figure, f64)> =
            figures.filter_map(|figure| Some((figure, samples.spread(figure)?.median))).collect();
        let longest = bars.iter().map(|(_, value)| *value).fold(f64::MIN_POSITIVE, f64::max);
        let unit = figure.metric.field_and_unit().1;
        let better = if figure.metric == Metric::Rate { "higher" } else { "lower" };
        y += LINE + LINE / 2;
        body += &format!(
            "<text x='{MARGIN}' y='{y}'><tspan class='title'>{title}</tspan> ({unit}, {better} is better)</text>\n"
        );
        for (figure, value) in bars {
            y += LINE;
            let class = if figure.load.0.is_ours() { "ours" } else { "rival" };
            let length = value / longest * BAR_MAX;
            let label = label(figure.load);
            let top = y - 12;
            let end = f64::from(BAR_X + 6) + length;
            body += &format!(
                "<text x='{MARGIN}' y='{y}'>{label}</text>\
                 <rect class='{class}' x='{BAR_X}' y='{top}' width='{length:.1}' height='14'/>\
                 <text x='{end:.1}' y='{y}'>{}</text>\n",
                number(value)
            );
        }
    }
    let height = y + MARGIN;
    format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{WIDTH}' height='{height}' viewBox='0 0 {WIDTH} {height}'>\n\
         <style>{STYLE}</style>\n<rect class='page' width='{WIDTH}' height='{height}' rx='6'/>\n{body}</svg>\n"
    )
}

/// The system, and its durability if the load writes.
fn label(Load(system, work): Load) -> String {
    let name = if system.is_ours() { "Anabranch" } else { system.name() };
    let durability = match system {
        _ if matches!(work.stage(), Stage::Reads(_)) => "",
        System::Ferrokinesis => ", in memory",
        System::Kafka(_) => ", no fsync",
        _ if system.is_ours() => ", fsync",
        _ => "",
    };
    format!("{name}{durability}")
}

#[cfg(test)]
mod tests {
    use super::super::{Options, Suite, plan, rows};
    use super::*;

    #[test]
    fn each_load_has_one_panel_with_bars_in_proportion() {
        let options = Options::default();
        let rows = rows::select(Suite::Compare, &options).expect("all rows");
        let steps = plan::steps(&rows::loads(&rows, Suite::Compare), Suite::Compare, &options);
        let svg = svg(&rows, &Samples::filled(&steps, |step| if step.load.0.is_ours() { 5.0 } else { 10.0 }));
        assert_eq!((svg.matches("class='title'").count(), svg.matches("class='ours'").count()), (27, 27), "{svg}");
        for line in svg.lines().filter(|line| line.contains("height='14'")) {
            let width = if line.contains("Anabranch") { "width='215.0'" } else { "width='430.0'" };
            assert!(line.contains(width), "{line}");
        }
        assert!(svg.contains("Kafka, no fsync") && svg.contains("(p50 ms, lower is better)"), "{svg}");
    }
}
