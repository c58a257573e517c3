package schema

import (
	"errors"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/tools/txtar"
)

// fuzzParser checks that the parser never panics, that errors point inside the input, and that accepted input
// round-trips through its canonical form.
func fuzzParser(f *testing.F, doc string) {
	for _, data := range loadValidDocuments(f)[doc] {
		f.Add(data)
	}
	for _, name := range []string{doc, "text"} {
		if archive, err := txtar.ParseFile(filepath.Join("testdata", "refused", name+".txtar")); err == nil {
			for i := 0; i < len(archive.Files); i += 2 {
				f.Add(archive.Files[i].Data)
			}
		}
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		_, err := parseAs(doc, "fuzz", data)
		if err == nil {
			checkRoundTrip(t, doc, "fuzz", data)
			return
		}
		list, ok := errors.AsType[Errors](err)
		if !ok || len(list) == 0 || len(list) > MaxErrors {
			t.Fatalf("error = %T %v, want Errors with 1 to MaxErrors entries", err, err)
		}
		for _, e := range list {
			if e.Line < 1 || e.Column < 1 || e.Line > strings.Count(string(data), "\n")+1 || e.Message == "" {
				t.Fatalf("error has no message or an invalid position: %v", e)
			}
		}
	})
}

func FuzzParseModule(f *testing.F)      { fuzzParser(f, "module") }
func FuzzParseManifest(f *testing.F)    { fuzzParser(f, "manifest") }
func FuzzParseDeclaration(f *testing.F) { fuzzParser(f, "declaration") }
func FuzzParseJob(f *testing.F)         { fuzzParser(f, "job") }
func FuzzParseResult(f *testing.F)      { fuzzParser(f, "result") }
func FuzzParseReport(f *testing.F)      { fuzzParser(f, "report") }
func FuzzParseMesh(f *testing.F)        { fuzzParser(f, "mesh") }

func FuzzExpandUndoesEscape(f *testing.F) {
	for _, seed := range []string{"", "$", "${", "$${a}", "$$${a}${b}$", "${secret.key}"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, err := Expand(Escape(text), func(Reference) (string, error) { return "expanded", nil })
		if err != nil || got != text {
			t.Errorf("Expand(Escape(%q)) = %q, %v", text, got, err)
		}
	})
}
