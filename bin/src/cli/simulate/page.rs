//! A report as one HTML page that needs nothing else, and has no script.

use super::{
    batch::{self, BATCH},
    report::{DEAD_ENTRIES, FEWEST, NOTES, PREEMPTED, Report, SERVICES, VERDICTS, WAITING, counted},
};
use quorate_scenario::{Gauge, Outcome, Point, seconds};
use std::time::Duration;

const STYLE: &str = include_str!("page.css");
/// So many services are plotted, the worst first.
const PLOTS: usize = 100;

/// The edges of a plot's area, in a drawing of 480 by 150.
const LEFT: f64 = 46.0;
const RIGHT: f64 = 462.0;
const TOP: f64 = 12.0;
const BOTTOM: f64 = 126.0;
/// The steps between the marks of the time axis, in seconds.
const STEPS: [u64; 13] = [1, 2, 5, 10, 15, 30, 60, 120, 300, 600, 1_800, 3_600, 21_600];

pub(super) fn of(report: &Report<'_>) -> String {
    let (class, headline) = match report.verdicts.iter().filter(|verdict| verdict.miss.is_some()).count() {
        0 if report.verdicts.is_empty() => ("", "A simulated story".to_owned()),
        0 => ("met", "All expectations are met".to_owned()),
        missed => {
            ("missed", format!("Missed: {missed} of {}", counted(report.verdicts.len(), "expectation")))
        }
    };

    let summary = escaped(&report.summary());
    let body = [
        table(VERDICTS, report.verdict_rows()),
        plots(&report.outcome),
        table(NOTES, report.notes()),
        table(SERVICES, report.services()),
        table(DEAD_ENTRIES, report.dead_entries()),
        table(BATCH, batch::rows(&report.outcome.batch_jobs)),
        table(PREEMPTED, report.preempted()),
        table(WAITING, report.waiting()),
        table(FEWEST, report.fewest_in_search()),
        table(["ASSUMED"], report.assumptions().into_iter().map(|sentence| [sentence]).collect()),
    ]
    .concat();

    format!(
        r#"<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<meta http-equiv="Content-Security-Policy" content="default-src 'none'; style-src 'unsafe-inline'">
<title>{headline} - quorate simulate</title>
<style>{STYLE}</style>
<main>
<h1 class="{class}">{headline}</h1>
<p>{summary}</p>
{body}</main>
</html>
"#
    )
}

fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn table<const N: usize>(header: [&str; N], rows: Vec<[String; N]>) -> String {
    if rows.is_empty() {
        return String::new();
    }

    let mut html =
        format!("<section><table>\n<tr>{}</tr>\n", header.map(|name| format!("<th>{name}</th>")).concat());
    for row in rows {
        html += &format!("<tr>{}</tr>\n", row.map(|cell| format!("<td>{}</td>", escaped(&cell))).concat());
    }
    html + "</table></section>\n"
}

fn plots(outcome: &Outcome) -> String {
    if outcome.gauges.is_empty() {
        return String::new();
    }

    let mut gauges = Vec::from_iter(&outcome.gauges);
    gauges.sort_by_key(|gauge| {
        (u64::from(gauge.fewest()) * 1_000).checked_div(gauge.last().wanted.into()).unwrap_or(u64::MAX)
    });
    let figures =
        String::from_iter(gauges.iter().take(PLOTS).map(|gauge| Plot::new(gauge, outcome).figure()));
    let cut = if gauges.len() > PLOTS { format!(" The worst {PLOTS} are plotted.") } else { String::new() };

    format!(
        "<h2>Serving tasks over time</h2>\n\
         <p>The solid line is what serves clients, and the dashed one what is wanted. Dotted lines mark the story's events.{cut}</p>\n\
         <div class=\"plots\">\n{figures}</div>\n"
    )
}

struct Plot<'a> {
    gauge: &'a Gauge,
    outcome: &'a Outcome,
    /// The value at the top.
    most: u32,
}

impl<'a> Plot<'a> {
    fn new(gauge: &'a Gauge, outcome: &'a Outcome) -> Self {
        let most = gauge.points.iter().map(|point| point.healthy.max(point.wanted)).fold(1, u32::max);
        Self { gauge, outcome, most }
    }

    fn x(&self, at: Duration) -> f64 {
        // The story begins a little to the right, so that the value before it shows.
        let begin = LEFT + 20.0;
        begin + (RIGHT - begin) * at.div_duration_f64(self.outcome.length.max(Duration::from_secs(1)))
    }

    fn y(&self, value: u32) -> f64 {
        BOTTOM - (BOTTOM - TOP) * f64::from(value) / f64::from(self.most)
    }

    fn figure(&self) -> String {
        let name = escaped(&self.gauge.name);
        let fewest = format!("{} of {} at the fewest", self.gauge.fewest(), self.gauge.last().wanted);
        let wanted = self.stairs(|point| point.wanted);
        let healthy = self.stairs(|point| point.healthy);
        let marks = [self.values(), self.times(), self.events()].concat();

        format!(
            r#"<figure><figcaption><b>{name}</b> {fewest}</figcaption>
<svg viewBox="0 0 480 150" role="img" aria-label="{name}: {fewest}">
<path class="lacking" d="{wanted}V{BOTTOM}H{LEFT}z"/><path class="serving" d="{healthy}V{BOTTOM}H{LEFT}z"/>
<path class="wanted" d="{wanted}"/><path class="healthy" d="{healthy}"/>
{marks}</svg></figure>
"#
        )
    }

    fn stairs(&self, value: impl Fn(&Point) -> u32) -> String {
        let steps = self
            .gauge
            .points
            .iter()
            .map(|point| format!("H{:.1}V{:.1}", self.x(point.at), self.y(value(point))));
        format!("M{LEFT} {:.1}{}H{RIGHT}", self.y(value(&self.gauge.points[0])), String::from_iter(steps))
    }

    /// The labels of the vertical axis. That of the fewest is left out where it would touch another.
    fn values(&self) -> String {
        let fewest =
            Some(self.gauge.fewest()).filter(|value| (TOP + 12.0..BOTTOM - 12.0).contains(&self.y(*value)));
        let label = |value| {
            format!(
                r#"<text x="{}" y="{:.1}" text-anchor="end">{value}</text>"#,
                LEFT - 6.0,
                self.y(value) + 4.0
            )
        };
        [0, self.most].into_iter().chain(fewest).map(label).collect()
    }

    fn times(&self) -> String {
        let length = self.outcome.length.as_secs();
        let step = STEPS.into_iter().find(|step| length / step <= 6).unwrap_or(length / 4);

        let label = |at| {
            let x = self.x(Duration::from_secs(at));
            format!(
                r#"<path class="tick" d="M{x:.1} {BOTTOM}v4"/><text x="{x:.1}" y="143" text-anchor="middle">{at}s</text>"#
            )
        };
        (0..=length).step_by(step as usize).map(label).collect()
    }

    fn events(&self) -> String {
        let mut lines = String::new();

        for note in self.outcome.notes.iter().filter(|note| note.job.is_none()) {
            let title = format!("{}: {}", seconds(note.at), escaped(&note.text));
            lines += &format!(
                r#"<path class="event" d="M{:.1} 2V{BOTTOM}"><title>{title}</title></path>"#,
                self.x(note.at)
            );
        }
        lines
    }
}
