//! HTML in which text cannot become markup: markup is always a literal of the source code, and every other text is
//! escaped. Pure.

use crate::report::timeline::{Timeline, escape};

#[derive(Debug, Default)]
pub(super) struct Html(String);

impl Html {
    /// Adds markup. The type refuses every text that is not part of the program.
    pub(super) fn tag(&mut self, markup: &'static str) -> &mut Html {
        self.0.push_str(markup);
        self
    }

    /// Adds text, between tags or in a quoted attribute.
    pub(super) fn text(&mut self, text: impl ToString) -> &mut Html {
        self.0.push_str(&escape(&text.to_string()));
        self
    }

    /// Adds a reason as `kafka-node can-reboot` prints it, its code first.
    pub(super) fn reason(&mut self, code: &str, text: impl ToString) -> &mut Html {
        self.tag("<li><code>").text(code).tag(":</code> ").text(text).tag("</li>")
    }

    /// Begins a table whose last `numbers` columns are aligned to the right. On a narrow screen each row is a card;
    /// without the roles, a screen reader would no longer take it for a table.
    pub(super) fn begin_table(&mut self, heads: &[&'static str], numbers: usize) {
        self.tag("<table role=\"table\"><thead role=\"rowgroup\"><tr role=\"row\">");
        for (at, head) in heads.iter().enumerate() {
            let is_number = at + numbers >= heads.len();
            self.tag("<th role=\"columnheader\" scope=\"col\"").tag(if is_number { " class=\"number\">" } else { ">" });
            self.tag(head).tag("</th>");
        }
        self.tag("</tr></thead><tbody role=\"rowgroup\">\n");
    }

    /// Begins a cell. On a narrow screen `head` is shown beside it.
    pub(super) fn cell(&mut self, head: &'static str, is_number: bool) -> &mut Html {
        self.tag("<td role=\"cell\" data-head=\"").tag(head).tag(if is_number { "\" class=\"number\">" } else { "\">" })
    }

    /// Adds a bar that is filled to `percent`. The text beside it must say the same.
    pub(super) fn meter(&mut self, class: &'static str, percent: usize) -> &mut Html {
        self.tag("<span class=\"meter ")
            .tag(class)
            .tag("\"><span style=\"width:")
            .text(percent.min(100))
            .tag("%\"></span></span>")
    }

    pub(super) fn chart(&mut self, timeline: &Timeline, title: &str) -> &mut Html {
        self.0.push_str(&timeline.svg_with_title(title));
        self
    }

    pub(super) fn finish(self) -> String {
        self.0
    }
}
