package composefile

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/registry/registrytest"
	"github.com/mesh-control/mesh/schema"
)

func TestMain(m *testing.M) { testenv.Run(m, registrytest.Leaks()) }

func must(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func mustMarshalJSON(t testing.TB, value any) []byte {
	t.Helper()
	text, err := json.Marshal(value)
	must(t, err)
	return text
}

// tree maps file names to contents.
type tree map[string]string

// write creates the files in dir. If one of them is .gitignore, it also makes dir a git repository.
func (files tree) write(t testing.TB, dir string) string {
	t.Helper()
	for name, content := range files {
		name = filepath.Join(dir, name)
		mode := os.FileMode(0o644)
		if strings.HasPrefix(content, "#!") {
			mode = 0o755
		}
		must(t, os.MkdirAll(filepath.Dir(name), 0o755))
		must(t, os.WriteFile(name, []byte(content), mode))
	}
	if _, ok := files[".gitignore"]; ok {
		_, err := runGit(t.Context(), dir, "init")
		must(t, err)
	}
	return dir
}

// importFile imports a Compose file, and checks that a resulting module is valid.
func importFile(t testing.TB, file string) (*Result, error) {
	t.Helper()
	result, err := Import(t.Context(), Options{Name: "shop", Files: []string{file}})
	if err == nil {
		_, invalid := schema.ParseModule("module.json", mustMarshalJSON(t, result.Module))
		must(t, invalid)
	}
	return result, err
}

func importComposeText(t testing.TB, text string, otherFiles tree) (*Result, error) {
	t.Helper()
	return importFile(t, Find(tree{"compose.yaml": text}.write(t, otherFiles.write(t, t.TempDir()))))
}

func notesText(notes []Note) string {
	var text strings.Builder
	for _, note := range notes {
		fmt.Fprintf(&text, "%s: %s\n", note.Where, note.Message)
	}
	return text.String()
}
