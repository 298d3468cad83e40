package repolint

import (
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"
)

var (
	// link matches a Markdown link within the repository: its path, which is empty for the same page, and its anchor.
	link       = regexp.MustCompile(`\]\(([^)#: ]*)(?:#([^)]*))?\)`)
	heading    = regexp.MustCompile(`(?m)^#+ (.*)$`)
	fencedCode = regexp.MustCompile("(?s)```.*?```")
	// notInAnchor matches the characters that GitHub drops when it turns a heading into an anchor.
	notInAnchor = regexp.MustCompile(`[^\pL\pN_ -]`)
)

func TestDocumentLinksResolve(t *testing.T) {
	report(t, linkProblems(repository(t)))
}

func linkProblems(t *tree) (problems []string) {
	for name, content := range t.files {
		if path.Ext(name) != ".md" {
			continue
		}
		for _, m := range link.FindAllStringSubmatch(string(content), -1) {
			target := name
			if m[1] != "" {
				target = path.Join(path.Dir(name), m[1])
			}
			switch {
			case !t.has(target):
				problems = append(problems, fmt.Sprintf("%s: links to %s, which does not exist", name, m[1]))
			case path.Ext(target) == ".md" && !t.hasAnchor(target, m[2]):
				problems = append(problems, fmt.Sprintf("%s: links to #%s, which is not a heading of %s", name, m[2], target))
			}
		}
	}
	return problems
}

// hasAnchor reports whether a page has a heading with the given anchor. The empty anchor is the top of the page.
func (t *tree) hasAnchor(page, anchor string) bool {
	if anchor == "" {
		return true
	}
	for _, m := range heading.FindAllSubmatch(fencedCode.ReplaceAll(t.files[page], nil), -1) {
		title := notInAnchor.ReplaceAllString(strings.ToLower(string(m[1])), "")
		if strings.ReplaceAll(title, " ", "-") == anchor {
			return true
		}
	}
	return false
}

// TestReleasedLinksResolve checks the links that installed alerts, binaries, charts and clients contain. Those
// cannot be updated, so a page that moves leaves a pointer at its old path, with the anchors that are in use.
func TestReleasedLinksResolve(t *testing.T) {
	const list = "internal/testing/repolint/testdata/released-links.txt"
	tree := repository(t)
	if len(tree.files[list]) == 0 {
		t.Fatalf("%s is missing or empty", list)
	}
	for line := range strings.Lines(string(tree.files[list])) {
		line = strings.TrimSpace(line)
		if line == "" || strings.HasPrefix(line, "#") {
			continue
		}
		if page, anchor, _ := strings.Cut(line, "#"); !tree.has(page) || !tree.hasAnchor(page, anchor) {
			t.Errorf("a released version links to %s, which does not exist; leave a pointer there", line)
		}
	}
}

// TestManualIndexListsEveryPage checks that the index links to each page in the manual's sections.
func TestManualIndexListsEveryPage(t *testing.T) {
	const index = "docs/README.md"
	tree := repository(t)
	for name := range tree.files {
		if inSection, _ := path.Match("docs/*/*.md", name); !inSection {
			continue
		}
		if !strings.Contains(string(tree.files[index]), "]("+strings.TrimPrefix(name, "docs/")+")") {
			t.Errorf("%s does not link to %s", index, name)
		}
	}
}
