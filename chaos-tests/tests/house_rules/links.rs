//! Links between pages lead to headings that exist.

use crate::assert_none;
use crate::docs::pages;
use crate::workspace::read;

/// The anchors that GitHub derives from a page's headings.
fn anchors(page: &str) -> impl Iterator<Item = String> {
    let prose = page.split("```").step_by(2).flat_map(str::lines);
    prose.filter(|line| line.starts_with('#')).map(|line| {
        let title = line.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        title.replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
    })
}

#[test]
fn links_name_headings_that_exist() {
    let mut broken = Vec::new();
    for (path, text) in pages() {
        let links =
            text.split("](").skip(1).filter_map(|rest| rest.split(')').next()?.split_once('#'));
        for (file, anchor) in links.filter(|(file, _)| !file.contains("://")) {
            let target = if file.is_empty() { path.clone() } else { path.with_file_name(file) };
            let page = std::fs::read_to_string(target).unwrap_or_default();
            if !anchors(&page).any(|it| it == anchor) {
                broken.push(format!("{} links to {file}#{anchor}", path.display()));
            }
        }
    }
    assert_none(broken);
}

#[test]
fn links_in_released_messages_still_work() {
    for link in read(".ci/compat/links.txt").lines().filter(|line| !line.starts_with('#')) {
        let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
        let page = read(file);
        assert!(anchor.is_empty() || anchors(&page).any(|it| it == anchor), "{link} is broken");
    }
}
