package guards

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
)

// guideEntry matches a directory and a function or method, in a code block of the root's doc.go.
var guideEntry = regexp.MustCompile(`(?m)^//\t(\S+) +(?:(\w+)\.)?(\w+)$`)

// Most of the functions are unexported, so the compiler cannot check the list.
func TestGuideListsFunctionsThatAreInUse(t *testing.T) {
	entries := guideEntry.FindAllStringSubmatch(golden.Read(t, "doc.go"), -1)
	if len(entries) == 0 {
		t.Fatal("doc.go lists no function")
	}
	code := map[string]string{}
	for _, entry := range entries {
		if dir := entry[1]; code[dir] == "" {
			code[dir] = codeWithoutComments(t, dir)
		}
	}
	for _, entry := range entries {
		dir, receiver, name := entry[1], entry[2], entry[3]
		if receiver != "" {
			receiver = `\(\w+ \*?` + receiver + `\) `
		}
		if !regexp.MustCompile(`(?m)^func ` + receiver + name + `\(`).MatchString(code[dir]) {
			t.Errorf("doc.go lists %s, which %s does not declare", name, dir)
		}
		mention := regexp.MustCompile(`\b` + name + `\b`)
		mentions := 0
		for _, text := range code {
			mentions += len(mention.FindAllString(text, 2))
		}
		if mentions < 2 {
			t.Errorf("doc.go lists %s, which none of the listed packages calls", name)
		}
	}
}

func codeWithoutComments(t *testing.T, dir string) string {
	t.Helper()
	var text strings.Builder
	for _, file := range listPackages(t)[dir].GoFiles {
		text.WriteString(golden.Read(t, filepath.Join(dir, file)))
	}
	return regexp.MustCompile(`//.*`).ReplaceAllString(text.String(), "")
}
