//! Draws the plot of the row `ladder`: latency against the offered rate.

use std::error::Error;
use std::ops::Range;

use plotters::coord::Shift;
use plotters::coord::types::RangedCoordf64;
use plotters::prelude::{
    Cartesian2d, ChartBuilder, ChartContext, Circle, Color, DashedLineSeries, DrawingArea, EmptyElement,
    IntoDrawingArea, IntoFont, IntoLogRange, LineSeries, LogCoord, PathElement, RGBColor, SVGBackend, Text,
    WHITE,
};
use plotters::style::text_anchor::{HPos, Pos, VPos};

use super::figures::MOST_MB_PER_S;
use super::ladder::{STEPS, Step};
use super::results::RowResults;
use super::system::System;

const SIZE: (u32, u32) = (800, 440);
/// The title and the legend are above the chart, so that they cover no line.
const HEAD_HEIGHT: u32 = 64;
const LEFT: i32 = 80;
const MARGIN: i32 = 14;
const LEGEND_ENTRY_WIDTH: i32 = 176;
const TITLE: &str = "Latency from producer to consumer, with three brokers on one core";
const FONT: &str = "sans-serif";
const GRID: RGBColor = RGBColor(225, 225, 225);
/// A logarithmic axis has no zero.
const LEAST_MS: f64 = 0.1;

type Area<'a> = DrawingArea<SVGBackend<'a>, Shift>;
type Chart<'a, 'b> = ChartContext<'a, SVGBackend<'b>, Cartesian2d<RangedCoordf64, LogCoord<f64>>>;
type Drawn = Result<(), Box<dyn Error>>;

/// The medians of one system. Points are MB/s and ms.
struct Curves {
    system: System,
    p50: Vec<(f64, f64)>,
    p99: Vec<(f64, f64)>,
    most_mb_per_s: f64,
}

impl Curves {
    /// They end with the last step at which the system kept up in most rounds.
    fn of(results: &RowResults, system: System) -> Option<Self> {
        let kept_up = |step: &Step| 2 * step.rounds_kept_up(results, system) > results.rounds.len();
        let steps = &STEPS[..STEPS.iter().rposition(kept_up).map_or(0, |last| last + 1)];
        let median = |name| results.figure(system, name).map(|spread| spread.median);
        let point = |step: &Step, name| Some((step.offered_mb_per_s, median(name)?.max(LEAST_MS)));
        Some(Self {
            system,
            p50: steps.iter().filter_map(|step| point(step, step.p50_ms)).collect(),
            p99: steps.iter().filter_map(|step| point(step, step.p99_ms)).collect(),
            most_mb_per_s: median(MOST_MB_PER_S)?,
        })
    }

    fn colour(&self) -> RGBColor {
        match self.system {
            System::Helix => RGBColor(0, 100, 180),
            System::Kafka => RGBColor(200, 90, 0),
        }
    }
}

pub(super) fn draw_into(svg: &mut String, results: &RowResults) -> Drawn {
    let all: Vec<Curves> = System::ALL.into_iter().filter_map(|system| Curves::of(results, system)).collect();
    let area = SVGBackend::with_string(svg, SIZE).into_drawing_area();
    area.fill(&WHITE)?;
    let (head, body) = area.split_vertically(HEAD_HEIGHT);
    draw_head(&head, &all)?;
    let most_mb_per_s = all.iter().map(|curves| curves.most_mb_per_s).fold(1.0, f64::max);
    let mut chart = ChartBuilder::on(&body)
        .margin_top(8)
        .margin_left(MARGIN)
        .margin_right(24)
        .x_label_area_size(52)
        .y_label_area_size(LEFT - MARGIN)
        .build_cartesian_2d(0.0..most_mb_per_s * 1.08, latency_range_ms(&all).log_scale())?;
    draw_axes(&mut chart)?;
    for (index, curves) in (0..).zip(&all) {
        draw_limit(&mut chart, curves, index)?;
        draw_curves(&mut chart, curves)?;
    }
    Ok(area.present()?)
}

/// Whole powers of ten, with room below the lines for the labels of the limits.
fn latency_range_ms(all: &[Curves]) -> Range<f64> {
    let latencies = || all.iter().flat_map(|curves| curves.p50.iter().chain(&curves.p99)).map(|(_, ms)| *ms);
    let (least, most) = (latencies().fold(10.0, f64::min), latencies().fold(10.0, f64::max));
    10_f64.powf((least / 2.0).log10().floor())..10_f64.powf(most.log10().ceil())
}

fn draw_head(head: &Area<'_>, all: &[Curves]) -> Drawn {
    head.draw(&Text::new(TITLE, (LEFT, 12), (FONT, 21)))?;
    let (mut x, y) = (LEFT, 50);
    for curves in all {
        let style = curves.colour().stroke_width(2);
        for (name, dashes) in [("p50", &[(0, 30)][..]), ("p99", &[(0, 7), (12, 19), (24, 30)])] {
            for (from, to) in dashes {
                head.draw(&PathElement::new([(x + from, y), (x + to, y)], style))?;
            }
            head.draw(&Text::new(format!("{} {name}", curves.system), (x + 36, y - 6), (FONT, 17)))?;
            x += LEGEND_ENTRY_WIDTH;
        }
    }
    Ok(())
}

fn draw_axes(chart: &mut Chart<'_, '_>) -> Drawn {
    Ok(chart
        .configure_mesh()
        .bold_line_style(GRID)
        .light_line_style(WHITE.mix(0.0))
        .label_style((FONT, 16))
        .axis_desc_style((FONT, 17))
        .x_desc("offered rate (MB/s)")
        .y_desc("latency (ms, log scale)")
        .x_label_formatter(&|mb_per_s| format!("{mb_per_s:.0}"))
        .y_label_formatter(&|ms| format!("{}", (ms * 100.0).round() / 100.0))
        .draw()?)
}

fn draw_curves(chart: &mut Chart<'_, '_>, curves: &Curves) -> Drawn {
    let (line, dot) = (curves.colour().stroke_width(2), curves.colour().filled());
    chart.draw_series(LineSeries::new(curves.p50.clone(), line))?;
    chart.draw_series(DashedLineSeries::new(curves.p99.clone(), 7, 5, line))?;
    chart.draw_series(curves.p50.iter().chain(&curves.p99).map(|point| Circle::new(*point, 3, dot)))?;
    Ok(())
}

/// Marks the most MB/s. Each system's label has a height of its own, in case the limits are close.
fn draw_limit(chart: &mut Chart<'_, '_>, curves: &Curves, index: i32) -> Drawn {
    let (mb_per_s, ms, colour) = (curves.most_mb_per_s, chart.y_range(), curves.colour());
    chart.draw_series(LineSeries::new([(mb_per_s, ms.start), (mb_per_s, ms.end)], colour.mix(0.6)))?;
    let (side, x) = if mb_per_s < chart.x_range().end / 3.0 { (HPos::Left, 6) } else { (HPos::Right, -6) };
    let style = (FONT, 16).into_font().color(&colour).pos(Pos::new(side, VPos::Bottom));
    let text = format!("{}: at most {mb_per_s:.0} MB/s", curves.system);
    chart.draw_series([
        EmptyElement::at((mb_per_s, ms.start)) + Text::new(text, (x, -4 - 16 * index), style)
    ])?;
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::ladder::examples;
    use super::super::plot;
    use super::*;

    #[test]
    fn curves_end_with_the_last_step_at_which_most_rounds_kept_up() {
        let results = examples::results(&[[170.0, 50.0], [110.0, 50.0], [70.0, 1.0]]);
        let [helix, kafka] = System::ALL.map(|system| Curves::of(&results, system).unwrap());
        assert_eq!((helix.p50.last(), helix.most_mb_per_s), (Some(&(100.0, 100.0)), 110.0));
        assert_eq!(kafka.p99.last(), Some(&(40.0, 120.0)));
        assert_eq!(latency_range_ms(&[helix, kafka]), 1.0..1000.0);
    }

    #[test]
    fn a_stall_in_the_middle_is_not_hidden() {
        let mut results = examples::results(&[[1.0, 1.0]]);
        let stalled = examples::figures(|offered| if offered == 60.0 { 1.0 } else { offered.min(80.0) });
        results.rounds[0].insert(System::Helix, stalled);
        assert!(Curves::of(&results, System::Helix).unwrap().p50.ends_with(&[(60.0, 60.0), (80.0, 80.0)]));
    }

    #[test]
    fn the_plot_names_its_lines_units_and_limits() {
        let svg = plot::draw(&examples::results(&[[110.0, 50.0]])).unwrap();
        for text in ["Helix p50", "Apache Kafka p99", "(MB/s)", "(ms, log scale)", "Helix: at most 110 MB/s"]
        {
            assert!(svg.contains(text), "{text} is not in {svg}");
        }
    }

    #[test]
    fn a_row_without_curves_still_has_a_plot() {
        for limits in [&[][..], &[[0.0, 0.0]]] {
            assert!(plot::draw(&examples::results(limits)).unwrap().contains("</svg>"));
        }
    }
}
