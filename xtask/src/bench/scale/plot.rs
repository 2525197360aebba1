//! Draws the cost of one supervisor against the partitions and against the nodes, with a line for each build and quorum.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::CAN_REBOOT;
use super::rest::{CONNECTIONS, CPU, MEMORY, TRAFFIC};

/// The part, the size and the figure of each panel, three in a row.
const PANELS: [(&str, &str, &str); 6] = [
    ("rest", "partitions", CPU),
    ("rest", "partitions", MEMORY),
    ("commands", "partitions", CAN_REBOOT),
    ("nodes", "nodes", CPU),
    ("nodes", "nodes", CONNECTIONS),
    ("nodes", "nodes", TRAFFIC),
];
/// The room of a panel, and the size of its axes.
const PANEL: (usize, usize) = (260, 200);
const AXES: (f64, f64) = (180.0, 120.0);
const COLOURS: [&str; 6] = ["#3c9a5f", "#3b7dd8", "#d9822b", "#a05cc0", "#d04a4a", "#888"];

/// The figure at each size, by the name of the line.
type Lines = BTreeMap<String, BTreeMap<u64, f64>>;

pub fn draw(rows: &[Value]) -> String {
    let panels = PANELS.iter().map(|(part, size, what)| (size, what, lines(rows, part, size, what)));
    let panels: Vec<_> = panels.filter(|(_, _, lines)| !lines.is_empty()).collect();
    let names: BTreeSet<&String> = panels.iter().flat_map(|(_, _, lines)| lines.keys()).collect();
    let colours: BTreeMap<&String, &str> = names.into_iter().zip(COLOURS.into_iter().cycle()).collect();
    let mut body = String::new();
    for (n, (size, what, lines)) in panels.iter().enumerate() {
        let (x, y) = (n % 3 * PANEL.0 + 45, n / 3 * PANEL.1 + 35);
        body += &format!("<g transform=\"translate({x} {y})\">\n{}</g>\n", panel(size, what, lines, &colours));
    }
    let mut y = panels.len().div_ceil(3) * PANEL.1;
    for (name, colour) in &colours {
        y += 18;
        let name = name.replace('&', "&amp;").replace('<', "&lt;");
        body += &format!("<path d=\"M45 {}h20\" stroke=\"{colour}\" stroke-width=\"3\"/>", y - 4);
        body += &format!("<text x=\"72\" y=\"{y}\">{name}</text>\n");
    }
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 {} {}\" font-family=\"system-ui, sans-serif\" font-size=\"13\" role=\"img\">\n\
         <style>text {{ fill: #222 }} @media (prefers-color-scheme: dark) {{ text {{ fill: #ddd }} }}</style>\n{body}</svg>\n",
        3 * PANEL.0,
        y + 10
    )
}

fn lines(rows: &[Value], part: &str, size: &str, what: &str) -> Lines {
    let point = |row: &Value| {
        let of = &row["of"];
        let name = format!("{}: {}", of["build"].as_str()?, of["quorum"].as_str()?);
        (of["part"] == part).then_some((name, of[size].as_u64()?, row["figures"][what].as_f64()?))
    };
    let mut lines = Lines::new();
    for (name, size, figure) in rows.iter().filter_map(point) {
        lines.entry(name).or_default().insert(size, figure);
    }
    lines
}

/// The sizes are on a logarithmic axis, and the figures on a linear one from 0.
fn panel(size: &str, what: &str, lines: &Lines, colours: &BTreeMap<&String, &str>) -> String {
    let (width, height) = AXES;
    let sizes: BTreeSet<u64> = lines.values().flat_map(|line| line.keys().copied()).collect();
    let log = |size: Option<&u64>| size.map_or(0.0, |size| (*size.max(&1) as f64).ln());
    let (first, last) = (log(sizes.first()), log(sizes.last()));
    let x = |size: &u64| width * (log(Some(size)) - first) / (last - first).max(f64::EPSILON);
    let top = round_up(lines.values().flat_map(|line| line.values().copied()).fold(0.01, f64::max));
    let y = |figure: f64| height * (1.0 - figure.max(0.0) / top);
    let text = |x: f64, y: f64, anchor: &str, words: &str| {
        format!("<text x=\"{x:.1}\" y=\"{y:.1}\" text-anchor=\"{anchor}\">{words}</text>\n")
    };
    let mut out = format!("<text y=\"-16\" font-weight=\"bold\">{what}</text>\n");
    for figure in [0.0, top / 2.0, top] {
        out += &format!("<path d=\"M0 {:.1}h{width}\" stroke=\"#888\" stroke-opacity=\"0.4\"/>", y(figure));
        out += &text(-8.0, y(figure) + 4.0, "end", &figure.to_string());
    }
    out.extend(sizes.iter().map(|size| text(x(size), height + 18.0, "middle", &size.to_string())));
    out += &text(width / 2.0, height + 34.0, "middle", size);
    for (name, line) in lines {
        let (colour, points) = (colours[name], line.iter().map(|(size, figure)| (x(size), y(*figure))));
        let path: Vec<String> = points.clone().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
        out += &format!(
            "<polyline points=\"{}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\"/>\n",
            path.join(" ")
        );
        out.extend(points.map(|(x, y)| format!("<circle cx=\"{x:.1}\" cy=\"{y:.1}\" r=\"3\" fill=\"{colour}\"/>\n")));
    }
    out
}

/// The next number of 0.01, 0.02, 0.05, 0.1 and so on.
fn round_up(figure: f64) -> f64 {
    let steps = (0..12).flat_map(|power| [1, 2, 5].map(|step| (step * 10_u64.pow(power)) as f64 / 100.0));
    steps.into_iter().find(|step| *step >= figure).unwrap_or(figure)
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_line_has_the_figures_of_its_part() {
        let row = |part, partitions, cpu| {
            let of = json!({ "part": part, "build": "a", "quorum": "KRaft", "partitions": partitions });
            json!({ "of": of, "figures": { CPU: cpu } })
        };
        let plot =
            draw(&[row("rest", 10_000, 1.5), row("rest", 100, 0.5), row("rest", 1000, 1.0), row("roll", 10, 9.0)]);
        assert!(plot.contains("points=\"0.0,90.0 90.0,60.0 180.0,30.0\"") && plot.contains(">a: KRaft<"), "{plot}");
    }
}
