package appdata

import (
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/written"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/layer"
)

func TestLargePointOfIgnoredFilesOmitsCaches(t *testing.T) {
	all := []string{"/tmp/draft", "/app/cache/a.db", "/app/cache/page", "/app/out.log", "/app/node_modules/a.js"}
	for name, c := range map[string]struct {
		large string
		want  []string
	}{
		"all are small":      {"", all},
		"packages are large": {"/app/node_modules/a.js", all[:4]},
		"a log is large":     {"/app/out.log", all[:2]},
		"the rest is large":  {"/tmp/draft", all[:2]},
	} {
		t.Run(name, func(t *testing.T) {
			changes := engine.Layer{Upper: t.TempDir()}
			for _, file := range all {
				if err := os.MkdirAll(filepath.Dir(changes.Upper+file), 0o700); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(changes.Upper+file, []byte("1"), 0o600); err != nil {
					t.Fatal(err)
				}
				change := engine.Change{Path: file, Added: true, Size: 1}
				if file == c.large {
					change.Size = maxBytesWithCaches
				}
				changes.Changes = append(changes.Changes, change)
			}
			points := WrittenPoints{StateDir: t.TempDir()}
			selection := layer.Select(changes, func(engine.Change) bool { return false })
			if err := points.SaveIgnored(written.Point{Module: "m"}, IgnoredFiles{Selection: selection}); err != nil {
				t.Fatal(err)
			}
			dir := writtenPart(filepath.Join(PointsPath(points.StateDir), "m."+points.List()[0].ID), 0)
			if got := slices.DeleteFunc(slices.Clone(all), func(file string) bool { return !exists(dir + file) }); !slices.Equal(got, c.want) {
				t.Errorf("saved files = %q, want %q", got, c.want)
			}
		})
	}
}
