//! Charts as SVG.

use crate::show::html::escape;
use crate::sim::plot::curves::Curve;

pub(super) const WIDTH: f64 = 760.0;
pub(super) const LEFT: f64 = 88.0;
pub(super) const RIGHT: f64 = 20.0;
const HEIGHT: f64 = 300.0;
const TOP: f64 = 14.0;
const BOTTOM: f64 = 48.0;

/// Curves over one pair of axes. The x axis starts at 0.
pub struct Chart<'a> {
    pub title: &'a str,
    pub x: &'a str,
    pub y: &'a str,
    pub shape: Shape,
    /// Minimum end of the x axis. `None`: the last point of any curve.
    pub until: Option<f64>,
    pub curves: &'a [Curve],
}

/// The kind of y values, and how they are drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// Shares in percent, as steps.
    Share,
    /// Amounts from 0, as steps.
    Amount,
    /// Values on a logarithmic axis, as straight lines. 0 is at the bottom.
    Decades,
}

impl Chart<'_> {
    /// Draws the chart, with a title and a description for screen readers.
    pub fn svg(&self) -> String {
        let points = || self.curves.iter().flat_map(|curve| &curve.points);
        let last = points().map(|(x, _)| *x).fold(self.until.unwrap_or(0.0), f64::max);
        let values = || points().map(|(_, y)| *y);
        let highest = values().fold(0.0, f64::max);
        let bottom = HEIGHT - BOTTOM;
        let factor = if self.shape == Shape::Share { 100.0 } else { 1.0 };
        let x = Axis::new(last, LEFT, WIDTH - RIGHT);
        let y = match self.shape {
            Shape::Share => Axis::new(1.0, bottom, TOP),
            Shape::Amount => Axis::new(highest, bottom, TOP),
            Shape::Decades => Axis::decades(values(), bottom, TOP),
        };

        let mut svg = open(HEIGHT, self.title, &self.described());
        for (shown, at) in y.ticks(factor) {
            let right = WIDTH - RIGHT;
            svg.push_str(&format!(
                "<line class=\"grid\" x1=\"{LEFT}\" y1=\"{at:.1}\" x2=\"{right}\" y2=\"{at:.1}\"/>\
                 <text class=\"tick\" x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"end\">{shown}</text>\n",
                LEFT - 8.0,
                at + 4.0,
            ));
        }

        svg.push_str(&x_axis(&x, HEIGHT - BOTTOM, TOP, self.x));
        let middle = (TOP + HEIGHT - BOTTOM) / 2.0;
        svg.push_str(&format!(
            "<text class=\"label\" transform=\"translate(16 {middle:.1}) rotate(-90)\" \
             text-anchor=\"middle\">{}</text>\n",
            escape(self.y)
        ));

        for (i, curve) in self.curves.iter().enumerate() {
            let path = match self.shape {
                Shape::Decades => lines(&curve.points, &x, &y),
                Shape::Share | Shape::Amount => steps(&curve.points, &x, &y),
            };
            svg.push_str(&format!("<path class=\"curve c{i}\" d=\"{path}\"/>\n"));
        }
        svg.push_str("</svg>\n");
        svg
    }

    /// The names of the curves, each with a sample of its line.
    pub fn legend(&self) -> String {
        let entry = |(i, curve): (usize, &Curve)| {
            let name = escape(&curve.name);
            format!(
                "<li><svg class=\"key\" viewBox=\"0 0 32 10\" aria-hidden=\"true\">\
                 <path class=\"curve c{i}\" d=\"M0 5H32\"/></svg>{name}</li>\n"
            )
        };
        let entries: String = self.curves.iter().enumerate().map(entry).collect();
        format!("<ul class=\"legend\">\n{entries}</ul>\n")
    }

    fn described(&self) -> String {
        let names: Vec<&str> = self.curves.iter().map(|curve| curve.name.as_str()).collect();
        format!(
            "{} against {}; curves: {}. The table below has the numbers.",
            self.y,
            self.x,
            names.join(", ")
        )
    }
}

/// The opening tag of an SVG with its title and description.
pub(super) fn open(height: f64, title: &str, described: &str) -> String {
    let (title, described) = (escape(title), escape(described));
    format!(
        "<svg class=\"picture\" viewBox=\"0 0 {WIDTH} {height:.0}\" role=\"img\" aria-label=\"{title}. {described}\">\n\
         <title>{title}</title>\n<desc>{described}</desc>\n"
    )
}

/// Draws the x axis at height `bottom`, with grid lines up to `top`.
pub(super) fn x_axis(x: &Axis, bottom: f64, top: f64, label: &str) -> String {
    let mut svg = String::new();
    for (shown, at) in x.ticks(1.0) {
        svg.push_str(&format!(
            "<line class=\"grid\" x1=\"{at:.1}\" y1=\"{top:.1}\" x2=\"{at:.1}\" y2=\"{bottom:.1}\"/>\
             <text class=\"tick\" x=\"{at:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{shown}</text>\n",
            bottom + 18.0,
        ));
    }
    svg.push_str(&format!(
        "<text class=\"label\" x=\"{:.1}\" y=\"{:.1}\" text-anchor=\"middle\">{}</text>\n",
        (LEFT + WIDTH - RIGHT) / 2.0,
        bottom + 40.0,
        escape(label)
    ));
    svg
}

/// A linear axis from 0, or a logarithmic one: maps values to positions on the page.
pub(super) struct Axis {
    /// Exponent of the lowest decade on a logarithmic axis, otherwise 0.
    begin: f64,
    end: f64,
    step: f64,
    from: f64,
    to: f64,
    decades: bool,
}

impl Axis {
    /// A linear axis that includes `last`, drawn between the positions `from` and `to`.
    pub(super) fn new(last: f64, from: f64, to: f64) -> Axis {
        let last = if last > 0.0 { last } else { 1.0 };
        let step = round_step(last / 6.0);
        Axis { begin: 0.0, end: (last / step).ceil() * step, step, from, to, decades: false }
    }

    /// A logarithmic axis over all decades of the values.
    fn decades(values: impl Iterator<Item = f64>, from: f64, to: f64) -> Axis {
        let exponents = values.filter(|value| *value > 0.0).map(f64::log10);
        let (low, high) = exponents.fold((f64::MAX, f64::MIN), |(low, high), exponent| {
            (low.min(exponent.floor()), high.max(exponent.ceil()))
        });
        let begin = if low < high { low } else { -1.0 };
        Axis { begin, end: high.max(begin + 1.0), step: 1.0, from, to, decades: true }
    }

    pub(super) fn at(&self, value: f64) -> f64 {
        let value = if self.decades { value.max(f64::MIN_POSITIVE).log10() } else { value };
        let share = (value - self.begin) / (self.end - self.begin);
        self.from + (self.to - self.from) * share.clamp(0.0, 1.0)
    }

    /// The tick labels, with values multiplied by `factor`, and their positions.
    fn ticks(&self, factor: f64) -> impl Iterator<Item = (String, f64)> {
        let count = ((self.end - self.begin) / self.step).round() as usize;
        let digits = (self.step * factor).log10().floor().min(0.0).abs() as usize;
        (0..=count).map(move |i| {
            let value = self.begin + i as f64 * self.step;
            if self.decades {
                let digits = (-value).max(0.0) as usize;
                let value = 10f64.powf(value);
                (format!("{value:.digits$}"), self.at(value))
            } else {
                (format!("{:.digits$}", value * factor), self.at(value))
            }
        })
    }
}

/// The next larger round step: 1, 2 or 5 times a power of ten.
fn round_step(least: f64) -> f64 {
    let magnitude = 10f64.powf(least.log10().floor());
    let nice = [1.0, 2.0, 5.0, 10.0].into_iter().map(|factor| factor * magnitude);
    nice.into_iter().find(|step| *step >= least * 0.999_999).unwrap_or(magnitude * 10.0)
}

/// An SVG path of straight lines through the points.
fn lines(points: &[(f64, f64)], x: &Axis, y: &Axis) -> String {
    let place = |(value, height): &(f64, f64)| format!("{:.1} {:.1}", x.at(*value), y.at(*height));
    let mut places: Vec<String> = points.iter().map(place).collect();
    places.dedup();
    if places.is_empty() { String::new() } else { format!("M{}", places.join("L")) }
}

/// An SVG path of steps through the points. Skips points at the same position.
fn steps(points: &[(f64, f64)], x: &Axis, y: &Axis) -> String {
    let mut path = String::new();
    let mut before = None;
    for (value, height) in points {
        let place = (format!("{:.1}", x.at(*value)), format!("{:.1}", y.at(*height)));
        if before.as_ref() == Some(&place) {
            continue;
        }
        match before {
            None => path.push_str(&format!("M{} {}", place.0, place.1)),
            Some(_) => path.push_str(&format!("H{}V{}", place.0, place.1)),
        }
        before = Some(place);
    }
    if before.is_some() {
        path.push_str(&format!("H{:.1}", x.to));
    }
    path
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticks_are_round_and_reach_the_last_value() {
        for (last, expected) in [
            (1.0, vec!["0.0", "0.2", "0.4", "0.6", "0.8", "1.0"]),
            (17.3, vec!["0", "5", "10", "15", "20"]),
            (0.03, vec!["0.000", "0.005", "0.010", "0.015", "0.020", "0.025", "0.030"]),
            (45_000.0, vec!["0", "10000", "20000", "30000", "40000", "50000"]),
        ] {
            let axis = Axis::new(last, 0.0, 100.0);
            let ticks: Vec<String> = axis.ticks(1.0).map(|(shown, _)| shown).collect();
            assert_eq!(ticks, expected, "{last}");
            assert!(axis.at(last) <= 100.0);
        }
        let percent: Vec<String> = Axis::new(1.0, 0.0, 1.0).ticks(100.0).map(|(t, _)| t).collect();
        assert_eq!(percent, ["0", "20", "40", "60", "80", "100"]);
        assert_eq!(Axis::new(0.0, 0.0, 1.0).ticks(1.0).count(), 6);
    }

    #[test]
    fn decades_contain_all_values_and_zero_is_at_the_bottom() {
        let axis = Axis::decades([0.0, 0.03, 4.0].into_iter(), 100.0, 0.0);
        let ticks: Vec<(String, f64)> = axis.ticks(1.0).collect();
        let expected = [("0.01", 100.0), ("0.1", 66.7), ("1", 33.3), ("10", 0.0)];
        assert_eq!(ticks.len(), expected.len(), "{ticks:?}");
        for ((shown, at), (expected, place)) in ticks.iter().zip(expected) {
            assert!(shown == expected && (at - place).abs() < 0.1, "{ticks:?}");
        }
        assert_eq!((axis.at(0.0), axis.at(1e9)), (100.0, 0.0));
        assert_eq!(Axis::decades([0.0].into_iter(), 0.0, 1.0).ticks(1.0).count(), 2);
        let flat = Axis::new(10.0, 0.0, 100.0);
        let path = lines(&[(0.0, 0.0), (5.0, 0.1), (5.0, 0.1), (10.0, 10.0)], &flat, &axis);
        assert_eq!(path, "M0.0 100.0L50.0 66.7L100.0 0.0");
    }

    #[test]
    fn a_step_curve_keeps_each_value_until_the_next_point() {
        let axis = || Axis::new(10.0, 0.0, 100.0);
        let path = steps(&[(0.0, 0.0), (5.0, 2.0), (5.0, 2.0)], &axis(), &axis());
        assert_eq!(path, "M0.0 0.0H50.0V20.0H100.0");
    }
}
