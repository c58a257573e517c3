package plugins

import (
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
)

const racks = "package racks\nconst ID = `racks`\nfunc Plugin() extension.Extension { return extension.Plugin(ID, e) }\n"

func writeDirectory(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		if err := fsutil.WriteFile(filepath.Join(dir, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

func TestAddStoresOnlyWhatABuildNeeds(t *testing.T) {
	t.Parallel()
	set := Set{}
	dir := writeDirectory(t, map[string]string{"a.go": racks, "a_test.go": racks, "sql/a.sql": "", ".env": "", ".git/HEAD": "", "vendor/a": "", "sql/testdata/a": ""})
	id, err := set.Add(dir, t.Output())
	if got := slices.Sorted(maps.Keys(set["racks"].Files)); err != nil || id != "racks" || !slices.Equal(got, []string{"a.go", "sql/a.sql"}) {
		t.Errorf("Add = %q, %v, with the files %q; want racks with a.go and sql/a.sql", id, err, got)
	}
	if err := os.Symlink(".env", filepath.Join(dir, "link")); err != nil {
		t.Fatal(err)
	}
	if _, err := set.Add(dir, t.Output()); err == nil || !strings.Contains(err.Error(), "link is not a regular file") {
		t.Errorf("error = %v, want a refusal of the link", err)
	}
}

func TestUnusablePluginIsRefused(t *testing.T) {
	t.Parallel()
	for want, files := range map[string]map[string]string{
		"0 calls":             {"sub/a.go": racks},
		"a.go:4":              {"a.go": racks + "}"},
		"must match":          {"a.go": strings.Replace(racks, "`racks`", "`../a`", 1)},
		"string literal":      {"a.go": strings.Replace(racks, "`racks`", "name()", 1)},
		"exceed 16 MiB":       {"a.go": racks, "large": strings.Repeat("x", maxBytes)},
		"go mod init":         {"a.go": racks, "go.mod": ""},
		"go.mod:3: only":      {"a.go": racks, "go.mod": "module racks\ngo 1.26\nreplace a.org/lib => ../lib\n"},
		"has the module path": {"a.go": racks, "go.mod": "module a.org/mesh\ngo 1.26\n"},
	} {
		set := Set{}
		_, err := set.Add(writeDirectory(t, files), t.Output())
		if err == nil {
			err = set.generate(map[string][]byte{"go.mod": []byte("module a.org/mesh\ngo 1.26\n")})
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
	}
}

func TestControllerRequiresTheHigherVersionOfEachDependency(t *testing.T) {
	t.Parallel()
	files := map[string][]byte{"go.mod": []byte("module a.org/mesh\ngo 1.26\nrequire (\na.org/a v1.9.0\na.org/b v1.9.0\n)\n"), "go.sum": []byte("a\nb\n")}
	err := Set{"racks": {Files: map[string][]byte{
		"go.mod": []byte("module racks\ngo 1.26\nrequire (\na.org/a v1.10.0\na.org/b v1.2.0\na.org/c v1.0.0\na.org/mesh v0.0.0\n)\n"), "go.sum": []byte("b\nc\n"),
	}}}.generate(files)
	if want := "a.org/a v1.10.0\n\ta.org/b v1.9.0\n\ta.org/c v1.0.0\n\tracks "; err != nil || !strings.Contains(string(files["go.mod"]), want) {
		t.Errorf("go.mod = %s, %v; want %s", files["go.mod"], err, want)
	}
	if got := string(files["go.sum"]); got != "a\nb\nc\n" {
		t.Errorf("go.sum = %q, want a, b and c", got)
	}
}
