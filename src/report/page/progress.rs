//! Long work on the page: a bar, its steps, and the nodes of the current step. `overview` calls it. Pure.

use crate::report::progress::{State, Step, WorkProgress, done, span};

use super::capital;
use super::html::Html;

pub(super) fn render(html: &mut Html, work: &WorkProgress) {
    // The parts of work with only one step are its nodes.
    let (parts, unit) = match work.steps.as_slice() {
        [only] if !only.nodes.is_empty() => (only.nodes.as_slice(), "node"),
        steps => (steps, "step"),
    };
    html.tag("<section class=\"card work\"><div class=\"title\"><h2>").text(capital(&work.title)).tag("</h2>\n<p>");
    html.text(format!("{} of {} {unit}{} done", done(parts), parts.len(), if parts.len() == 1 { "" } else { "s" }));
    html.tag("</p></div>\n<p class=\"soft\">Started by ").text(&work.by);
    if work.seconds.is_some() {
        html.tag(" ").text(span(work.seconds)).tag(" ago");
    }
    if !work.because.is_empty() {
        html.tag(": ").text(&work.because);
    }
    html.tag("</p>\n");
    if work.state != State::Running {
        html.tag("<p class=\"state ").tag(look(work.state).0).tag("\">").text(capital(&work.status)).tag("</p>\n");
    }
    html.tag("<div class=\"bar\" aria-hidden=\"true\">");
    for part in parts {
        html.meter(look(part.state).0, part.percent());
    }
    html.tag("</div>\n<ol class=\"steps\">");
    for (index, step) in work.steps.iter().enumerate() {
        let (class, sign) = look(step.state);
        html.tag("<li class=\"").tag(class).tag(if step.state.is_current() {
            "\" aria-current=\"step\">"
        } else {
            "\">"
        });
        html.tag("<span class=\"sign\" aria-hidden=\"true\">");
        match step.state {
            State::Done | State::Failed => html.tag(sign),
            _ => html.text(index + 1),
        };
        html.tag("</span> <span class=\"name\">").text(capital(&step.name)).tag("</span> ");
        status(html, step);
        if !step.nodes.is_empty() {
            html.tag("<ol class=\"nodes\">");
            step.nodes.iter().for_each(|step| node(html, step));
            html.tag("</ol>");
        }
        html.tag("</li>\n");
    }
    html.tag("</ol>\n");
    if !work.way_back.is_empty() {
        html.tag("<p class=\"back\"><strong>Way back:</strong> ").text(&work.way_back).tag("</p>\n");
    }
    html.tag("</section>\n");
}

fn node(html: &mut Html, node: &Step) {
    let (class, sign) = look(node.state);
    html.tag("<li class=\"").tag(class).tag("\"><strong><span aria-hidden=\"true\">").tag(sign).tag("</span> ");
    html.text(&node.name).tag("</strong> ");
    status(html, node);
    html.tag("</li>");
}

/// The state, the time, and what the step waits for.
fn status(html: &mut Html, step: &Step) {
    // The time is that of the whole step, which is not how long it has been paused or has waited.
    let time = match step.state {
        State::Waiting | State::Paused | State::Failed if step.seconds.is_some() => {
            format!("(begun {} ago)", span(step.seconds))
        }
        _ => span(step.seconds),
    };
    html.tag("<span class=\"status\">").text(step.status()).tag(" <small>").text(time).tag("</small></span>");
    if !step.detail.is_empty() {
        html.tag("<p>").text(&step.detail).tag("</p>");
    }
}

/// The class and the sign of a state.
fn look(state: State) -> (&'static str, &'static str) {
    match state {
        State::NotStarted => ("soft", "\u{25cb}"),
        State::Running => ("active", "\u{25cf}"),
        State::Waiting | State::Paused | State::Aborted => ("busy", "\u{25b2}"),
        State::Failed => ("bad", "\u{2715}"),
        State::Done => ("good", "\u{2713}"),
    }
}
