package guards

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

var (
	fencedCode   = regexp.MustCompile("(?ms)^```\\w*\n(.*?)^```$")
	indentedCode = regexp.MustCompile(`\n(\n {4}.*)+`)
	inlineCode   = regexp.MustCompile("`[^`\n]*`")
	linkTarget   = regexp.MustCompile(`\]\(([^)\s]+)\)`)
	heading      = regexp.MustCompile(`(?m)^#+ (.+)$`)
	notInAnchor  = regexp.MustCompile(`[^\pL\pN _-]`)
	pageMention  = regexp.MustCompile(`\bdocs/[\w/-]+\.md(#[\w-]+)?`)
	moduleObject = regexp.MustCompile(`(?s)^\s*\{\s*"(name|\$schema)":.*"(artifacts|resources|requires|provides)":`)
)

func TestDocsLinksResolve(t *testing.T) {
	t.Parallel()
	pages := readSourceFiles(t, ".md")
	anchors := anchorsByPage(pages)
	for name, text := range pages {
		for _, target := range relativeLinks(name, text) {
			if err := checkLink(anchors, target); err != nil {
				t.Errorf("%s links to %s: %v", name, target, err)
			}
		}
	}
}

func TestUserDocsDoNotLinkToGoFiles(t *testing.T) {
	t.Parallel()
	for name, text := range readSourceFiles(t, ".md") {
		inManual := name == "README.md" || name == "CHANGELOG.md" || strings.HasPrefix(name, "docs/")
		if !inManual || strings.HasPrefix(name, "docs/development/") {
			continue
		}
		for _, target := range relativeLinks(name, text) {
			if file, _, _ := strings.Cut(target, "#"); path.Ext(file) == ".go" {
				t.Errorf("%s links to %s; state the fact on the page instead", name, target)
			}
		}
	}
}

func TestDocsNamedInGoCodeExist(t *testing.T) {
	t.Parallel()
	anchors := anchorsByPage(readSourceFiles(t, ".md"))
	for name, text := range readSourceFiles(t, ".go") {
		for _, target := range pageMention.FindAllString(text, -1) {
			if err := checkLink(anchors, target); err != nil {
				t.Errorf("%s mentions %s: %v", name, target, err)
			}
		}
	}
}

func TestDocsAreReachableFromREADME(t *testing.T) {
	t.Parallel()
	unvisited := readSourceFiles(t, ".md")
	for queue := []string{"README.md"}; len(queue) > 0; queue = queue[1:] {
		name, _, _ := strings.Cut(queue[0], "#")
		queue = append(queue, relativeLinks(name, unvisited[name])...)
		delete(unvisited, name)
	}
	for name := range unvisited {
		if strings.HasPrefix(name, "docs/") {
			t.Errorf("no links lead from README.md to %s; add it to the index", name)
		}
	}
}

func TestDocsModuleExamplesAreValid(t *testing.T) {
	t.Parallel()
	checked := 0
	for name, text := range readSourceFiles(t, ".md") {
		for _, block := range codeBlocks(text) {
			if !moduleObject.MatchString(block) {
				continue
			}
			checked++
			if _, err := schema.ParseModule("module.json", []byte(block)); err != nil {
				t.Errorf("%s: %v\n%s", name, err, block)
			}
		}
	}
	if checked < 5 {
		t.Errorf("checked %d examples, want at least 5", checked)
	}
}

// readSourceFiles reads every file in the repository that has the given extension, and returns the contents
// by path.
func readSourceFiles(t *testing.T, extension string) map[string]string {
	t.Helper()
	contents := map[string]string{}
	err := fs.WalkDir(os.DirFS("."), ".", func(name string, entry fs.DirEntry, err error) error {
		switch {
		case err != nil || name == ".":
			return err
		case entry.IsDir() && (entry.Name()[0] == '.' || slices.Contains([]string{"dist", "node_modules", "testdata"}, entry.Name())):
			return fs.SkipDir
		case path.Ext(name) != extension:
			return nil
		}
		text, err := os.ReadFile(name)
		contents[name] = string(text)
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	return contents
}

// codeBlocks returns the content of a page's indented and fenced code blocks.
func codeBlocks(text string) []string {
	blocks := indentedCode.FindAllString(fencedCode.ReplaceAllString(text, ""), -1)
	for _, match := range fencedCode.FindAllStringSubmatch(text, -1) {
		blocks = append(blocks, match[1])
	}
	return blocks
}

func withoutCodeBlocks(text string) string {
	return indentedCode.ReplaceAllString(fencedCode.ReplaceAllString(text, ""), "")
}

// relativeLinks returns the targets of a page's relative links, as paths from the repository's root.
func relativeLinks(page, text string) (targets []string) {
	prose := inlineCode.ReplaceAllString(withoutCodeBlocks(text), "")
	for _, match := range linkTarget.FindAllStringSubmatch(prose, -1) {
		switch target := match[1]; {
		case strings.HasPrefix(target, "#"):
			targets = append(targets, page+target)
		case !strings.Contains(target, ":"):
			targets = append(targets, path.Join(path.Dir(page), target))
		}
	}
	return targets
}

func anchorsByPage(pages map[string]string) map[string][]string {
	anchors := map[string][]string{}
	for name, text := range pages {
		anchors[name] = headingAnchors(text)
	}
	return anchors
}

func checkLink(anchors map[string][]string, target string) error {
	name, anchor, _ := strings.Cut(target, "#")
	if _, err := os.Stat(name); err != nil {
		return err
	}
	if anchor != "" && !slices.Contains(anchors[name], anchor) {
		return errors.New("no such heading")
	}
	return nil
}

// headingAnchors returns the anchors that GitHub generates for a page's headings.
func headingAnchors(text string) (anchors []string) {
	for _, match := range heading.FindAllStringSubmatch(withoutCodeBlocks(text), -1) {
		base := strings.ReplaceAll(notInAnchor.ReplaceAllString(strings.ToLower(match[1]), ""), " ", "-")
		anchor := base
		for n := 1; slices.Contains(anchors, anchor); n++ {
			anchor = fmt.Sprintf("%s-%d", base, n)
		}
		anchors = append(anchors, anchor)
	}
	return anchors
}
