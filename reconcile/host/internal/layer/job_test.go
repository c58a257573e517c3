package layer

import (
	"archive/tar"
	"bytes"
	"io"
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/reconcile/host/engine"
)

func TestFindUnstoredReportsAChangeThatTheEngineDoesNotReturn(t *testing.T) {
	for name, job := range map[string]Opener{
		"not found":     tree{}.open,
		"empty archive": openEmptyArchive,
	} {
		t.Run(name, func(t *testing.T) {
			v := Volume{Path: "/db.json", Dir: t.TempDir()}
			changes := engine.Layer{Changes: []engine.Change{{Path: v.Path, Modified: time.Now()}}}
			got, err := v.FindUnstored(changes, job, Startup{})
			if err != nil {
				t.Fatal(err)
			}
			if want := []string{v.Path}; !slices.Equal(got, want) {
				t.Errorf("unstored files = %q, want %q", got, want)
			}
		})
	}
}

func TestFindUnstoredComparesAHardLinkByItsTarget(t *testing.T) {
	job := func(string) (io.ReadCloser, error) {
		var out bytes.Buffer
		archive := tar.NewWriter(&out)
		archive.WriteHeader(&tar.Header{Name: "app/a", Size: 1})
		io.WriteString(archive, "1")
		archive.WriteHeader(&tar.Header{Name: "app/b", Typeflag: tar.TypeLink, Linkname: "app/a"})
		archive.WriteHeader(&tar.Header{Name: "app/c", Typeflag: tar.TypeLink, Linkname: "app/a"})
		return io.NopCloser(&out), archive.Close()
	}
	v := Volume{Path: "/app", Dir: t.TempDir()}
	stored := tree{"/app": "/", "/app/a": "1", "/app/b": "1", "/app/c": "2"}
	carry(t, v, stored, "/app/a /app/b /app/c", stored)
	got, err := v.FindUnstored(added("/app/a /app/b /app/c", created.Add(time.Hour)), job, Startup{})
	if err != nil {
		t.Fatal(err)
	}
	if want := []string{"/app/c"}; !slices.Equal(got, want) {
		t.Errorf("unstored files = %q, want %q", got, want)
	}
}
