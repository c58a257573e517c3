//go:build compat

package compat

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/fstest"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/schema"
)

func TestReleasedJSONExamplesParse(t *testing.T) {
	var modules, meshes int
	for name, code := range releasedExamples(t, "json") {
		var fields map[string]any
		if !strings.HasPrefix(strings.TrimSpace(code), "{") { // some fields of a container
			code = `{"name": "web", "artifacts": {"app": {"kind": "image", "dockerfile": "Dockerfile"}},
				"resources": [{"id": "run", "type": "container", "artifact": "app", ` + code + `}]}`
		}
		err := json.Unmarshal([]byte(code), &fields)
		switch {
		case fields["name"] != nil:
			modules++
			_, err = schema.ParseModule("module.json", []byte(code))
		case fields["schema"] != nil && fields["provision"] == nil: // a grant has a schema too
			meshes++
			_, err = schema.ParseMesh("mesh.json", []byte(code))
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
	if modules == 0 || meshes == 0 {
		t.Errorf("found %d examples of module.json and %d of mesh.json, want some of each", modules, meshes)
	}
}

// The examples are the files of one plugin, and declarations that use its package placement.
func TestReleasedGoExamplesCompile(t *testing.T) {
	plugin := t.TempDir()
	must(t, os.CopyFS(plugin, fstest.MapFS{"migrations/0001.sql": {}}))
	for name, code := range releasedExamples(t, "go") {
		if !strings.Contains(code, "\npackage ") {
			code = "package racks\n\nimport \"github.com/mesh-control/mesh/reconcile/placement\"\n\n" + code
		}
		must(t, os.WriteFile(filepath.Join(plugin, strings.ReplaceAll(name, "/", "-")+".go"), []byte(code), 0o644))
	}
	mustRun(t, plugin, "go", "mod", "init", "example.org/racks")
	mustRun(t, plugin, "go", "work", "init", ".", repositoryRoot(t))
	mustRun(t, plugin, "go", "build", ".")
}

// releasedExamples returns the code blocks of a language in the manual of release 0.6, by page and line.
func releasedExamples(t *testing.T, language string) map[string]string {
	t.Helper()
	dir := testenv.ReleasedCheckout(t, testenv.Version6)
	block := regexp.MustCompile("(?ms)^ *```" + language + "\n(.*?)^ *```")
	examples := map[string]string{}
	for _, page := range append(listFiles(t, dir, "docs/*.md"), "README.md") {
		text := readFile(t, dir, page)
		for _, match := range block.FindAllStringSubmatchIndex(text, -1) {
			line := strings.Count(text[:match[0]], "\n") + 1
			examples[fmt.Sprintf("%s-%d", page, line)] = text[match[2]:match[3]]
		}
	}
	return examples
}
