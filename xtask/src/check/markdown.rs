//! As much of Markdown as the checks need.

/// The parts of a page.
#[derive(Default)]
pub struct Page {
    /// The targets of links and images.
    pub links: Vec<String>,
    /// The code spans, each on one line.
    pub spans: Vec<String>,
    /// The lines of fenced blocks.
    pub code: Vec<String>,
    /// The anchors of the headings, as GitHub forms them.
    pub anchors: Vec<String>,
}

impl Page {
    pub fn parse(text: &str) -> Page {
        let (mut page, mut prose, mut is_fenced) = (Page::default(), String::new(), false);
        for line in text.lines().map(str::trim) {
            if line.starts_with("```") {
                is_fenced = !is_fenced;
            } else if is_fenced {
                page.code.push(line.to_owned());
            } else {
                if let Some(heading) = line.trim_start_matches('#').strip_prefix(' ') {
                    page.add_anchor(heading);
                } else if let Some((label, target)) = line.split_once("]: ")
                    && label.starts_with('[')
                    && !label.contains([']', '^'])
                {
                    page.add_link(target);
                }
                prose.extend([line, "\n"]);
            }
        }
        for paragraph in prose.split("\n\n") {
            for (index, piece) in paragraph.split('`').enumerate() {
                match index % 2 {
                    0 => piece.split("](").skip(1).for_each(|it| page.add_link(it)),
                    _ => page.spans.push(piece.replace('\n', " ")),
                }
            }
        }
        page
    }

    fn add_link(&mut self, rest: &str) {
        self.links
            .extend(rest.split([')', ' ']).next().map(str::to_owned));
    }

    fn add_anchor(&mut self, heading: &str) {
        let mut name = heading.to_lowercase().replace(' ', "-");
        name.retain(|c| c.is_alphanumeric() || "-_".contains(c));
        let numbered = (1..).map(|number| format!("{name}-{number}"));
        let unused = [name.clone()]
            .into_iter()
            .chain(numbered)
            .find(|it| !self.anchors.contains(it));
        self.anchors.extend(unused);
    }
}
