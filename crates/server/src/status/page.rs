//! The status page. The server renders all of it; the script only fetches it again.
//!
//! The admin port has no login, so the page shows no names of keys or users, and no values. Every text that
//! comes from a node passes through [`escape`].

use super::load::{SAMPLE_SECONDS, Series};
use super::problems::TROUBLESHOOTING_URL;
use super::text::{COLUMNS, clock_text, duration_text};
use super::{Absence, Row, Status};

pub(crate) const STYLE: &str = include_str!("page.css");
pub(crate) const SCRIPT: &str = include_str!("page.js");

/// The columns of the terminal's table that the page shows, in the page's order.
const SHOWN: [&str; 9] = [
    "Node",
    "Address",
    "Role",
    "State",
    "Lag",
    "Disk free",
    "Memory",
    "Uptime",
    "Version",
];

/// The height of a small chart in its own coordinates.
const CHART_HEIGHT: f64 = 20.0;

/// Renders the page of node `own`.
pub(crate) fn render(status: &Status, own: Option<u64>) -> String {
    let tone = match status.problems().first() {
        _ if !status.takes_writes() || !status.serves_all_slots() => "alarm",
        Some(_) => "warning",
        None => "good",
    };
    let notes = status.notes().into_iter();
    let notes: String = notes
        .map(|note| format!("<p>{}</p>", escape(&note)))
        .collect();
    let span = duration_text(status.load().commands.len() as u64 * SAMPLE_SECONDS);
    let help = match status.problems().is_empty() {
        true => String::new(),
        false => format!("<p>See <a href=\"{TROUBLESHOOTING_URL}\">Troubleshooting</a>.</p>"),
    };
    let of_shard = status.of_shard();
    let sections = [
        section("Problems", "ul", &problems(status)) + &help,
        status.shards_html(),
        section(&format!("Nodes{of_shard}"), "table", &nodes(status)) + &notes,
        section(
            &format!("Data and clients{of_shard}"),
            "dl",
            &totals(status),
        ),
        section(
            &format!("Load{of_shard} in the last {span}"),
            "div",
            &charts(status),
        ),
        section("Recent events", "ol", &events(status)),
    ];
    format!(
        include_str!("page.html"),
        cluster = escape(
            status
                .authority()
                .map_or("", |node| &node.status.cluster_name)
        ),
        observer = own.map_or("this node".to_owned(), |id| format!("node {id}")),
        time = clock_text(status.now_ms),
        tone = tone,
        sentence = escape(&status.sentence()),
        sections = sections.concat(),
        repository = env!("CARGO_PKG_REPOSITORY"),
    )
}

fn section(heading: &str, tag: &str, content: &str) -> String {
    if content.is_empty() {
        return String::new();
    }
    format!("<section><h2>{heading}</h2><{tag}>{content}</{tag}></section>\n")
}

fn problems(status: &Status) -> String {
    let items = status.problems().into_iter().map(|problem| {
        format!(
            "<li class=\"{}\"><strong>{}</strong><br>{}: <code>{}</code></li>",
            problem.severity.name(),
            escape(&problem.headline()),
            escape(problem.advice),
            escape(&problem.command)
        )
    });
    items.collect()
}

fn nodes(status: &Status) -> String {
    if status.rows.is_empty() {
        return String::new();
    }
    let head = SHOWN
        .map(|name| format!("<th scope=\"col\">{name}</th>"))
        .concat();
    let body: String = status.rows.iter().map(|row| node(status, row)).collect();
    format!("<thead><tr>{head}</tr></thead><tbody>{body}</tbody>")
}

fn node(status: &Status, row: &Row) -> String {
    let mut cells: Vec<String> = status.cells(row).iter().map(|cell| escape(cell)).collect();
    let admin = row
        .node
        .as_ref()
        .ok()
        .and_then(|node| node.shell.admin_address.as_ref());
    if let Some(admin) = admin {
        cells[1] = format!(
            "<a href=\"http://{}/\">{}</a>",
            escape(&admin.to_string()),
            cells[1]
        );
    }
    let cell = |name: &&str| {
        let (_, cell) = COLUMNS
            .iter()
            .zip(&cells)
            .find(|(column, _)| *column == name)?;
        Some(format!("<td data-label=\"{name}\">{cell}</td>"))
    };
    let (names, details) = SHOWN.split_at(2);
    let names: String = names.iter().filter_map(cell).collect();
    let details: String = match &row.node {
        Ok(_) => details.iter().filter_map(cell).collect(),
        Err(_) => format!("<td colspan=\"{}\">{}</td>", details.len(), cells[2]),
    };
    let tone = match &row.node {
        Ok(node) if node.state() != Some("ready") => "warning",
        Err(Absence::Unreachable(_)) => "alarm",
        _ => "",
    };
    format!("<tr class=\"{tone}\">{names}{details}</tr>")
}

fn totals(status: &Status) -> String {
    let totals = status.totals().into_iter();
    totals
        .map(|(name, value)| format!("<div><dt>{name}</dt><dd>{value}</dd></div>"))
        .collect()
}

fn charts(status: &Status) -> String {
    status.load().series().map(chart).collect()
}

/// Draws a series from its oldest sample to its newest, on a scale from 0 to its peak.
fn chart(series: Series<'_>) -> String {
    let peak = series.samples.iter().copied().fold(1, u64::max);
    let width = series.samples.len();
    // Each sample is a step, so that a single one is visible too.
    let steps = series.samples.iter().zip((0..width).rev());
    let steps = steps.map(|(sample, x)| {
        let y = CHART_HEIGHT * (1.0 - *sample as f64 / peak as f64);
        format!("{},{y:.1} {x},{y:.1} ", x + 1)
    });
    format!(
        "<figure><figcaption>{name} <strong>{newest}</strong></figcaption>\
         <p class=\"scale\"><span>{peak}</span> <span>0</span></p>\
         <svg aria-hidden=\"true\" viewBox=\"0 0 {width} {CHART_HEIGHT}\" \
         preserveAspectRatio=\"none\"><polyline points=\"{points}\"/></svg>\
         <p class=\"time\"><span>{span} ago</span> <span>now</span></p></figure>",
        name = series.name,
        newest = series.newest(),
        peak = (series.text)(peak),
        points = steps.collect::<String>(),
        span = duration_text(width as u64 * SAMPLE_SECONDS),
    )
}

fn events(status: &Status) -> String {
    let items = status.events().into_iter().map(|event| {
        format!(
            "<li><span>{}</span> {}</li>",
            status.time_of(event),
            escape(&event.text)
        )
    });
    items.collect()
}

/// Makes text safe within an element, or within an attribute in double quotes.
pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
        .replace('"', "&quot;")
}
