package scaffold_test

import (
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"

	"github.com/mesh-control/mesh/internal/project/scaffold"
)

func TestUnversionedName(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	err := os.CopyFS(dir, fstest.MapFS{
		"v2/go.mod":  {Data: []byte("module shop.example/v2\n")},
		"v3/go.mod":  {Data: []byte("module example.org/Web_Shop/v3\n")},
		"v4/a.py":    {},
		"api/go.mod": {Data: []byte("module a/v2\n")},
	})
	if err != nil {
		t.Fatal(err)
	}
	for sub, want := range map[string]string{"v2": "shop", "v3": "web-shop", "v4": "", "api": ""} {
		if got := scaffold.UnversionedName(filepath.Join(dir, sub)); got != want {
			t.Errorf("name of %s = %q, want %q", sub, got, want)
		}
	}
}
