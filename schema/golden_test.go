package schema

import (
	"bytes"
	"errors"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"

	"github.com/mesh-control/mesh/internal/test/golden"
)

var errorLine = regexp.MustCompile(`^[a-z0-9-]+\.json:[1-9][0-9]*:[1-9][0-9]*: \S`)

// Each testdata/refused/<document>.txtar holds pairs of an invalid document and its expected errors.
func TestParseErrorsMatchGoldenFiles(t *testing.T) {
	t.Parallel()
	files, err := filepath.Glob("testdata/refused/*.txtar")
	if err != nil || len(files) == 0 {
		t.Fatalf("no refused documents: %v", err)
	}
	for _, file := range files {
		archive, err := txtar.ParseFile(file)
		if err != nil {
			t.Fatal(err)
		}
		doc := strings.TrimSuffix(filepath.Base(file), ".txtar")
		if doc == "text" {
			doc = "module"
		}
		for i := 0; i+1 < len(archive.Files); i += 2 {
			input, want := archive.Files[i], &archive.Files[i+1]
			want.Data = []byte(parseInvalid(t, doc, input.Name, bytes.TrimSuffix(input.Data, []byte("\n"))))
		}
		golden.Check(t, file, string(txtar.Format(archive)))
	}
}

// parseInvalid parses an invalid document, checks the invariants of [Errors] and returns the error text.
func parseInvalid(t *testing.T, doc, name string, data []byte) string {
	t.Helper()
	_, err := parseAs(doc, name, data)
	if err == nil {
		t.Errorf("%s %s: parse succeeded, want an error", doc, name)
		return ""
	}
	list, ok := errors.AsType[Errors](err)
	if !ok || len(list) == 0 || len(list) > MaxErrors {
		t.Errorf("%s %s: want Errors with 1 to %d entries, got %v", doc, name, MaxErrors, err)
	}
	paths := make(map[string]bool)
	for i, e := range list {
		if paths[e.Path] {
			t.Errorf("%s %s: two errors for %q", doc, name, e.Path)
		}
		paths[e.Path] = true
		if i > 0 && (e.Line < list[i-1].Line || (e.Line == list[i-1].Line && e.Column < list[i-1].Column)) {
			t.Errorf("%s %s: error is not in source order: %v", doc, name, e)
		}
	}
	for line := range strings.Lines(err.Error()) {
		if !errorLine.MatchString(line) {
			t.Errorf("%s %s: %q does not start with file:line:column", doc, name, line)
		}
	}
	return err.Error() + "\n"
}
