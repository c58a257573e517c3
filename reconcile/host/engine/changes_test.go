package engine

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/moby/moby/api/types/container"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestParseOverlayOptions(t *testing.T) {
	got := parseOverlayOptions([]string{"index=off", "workdir=/s/3/work", "upperdir=/s/3/fs", "lowerdir=/s/2/fs:/s/1/fs", "userxattr"})
	if got.upper != "/s/3/fs" || !slices.Equal(got.lower, []string{"/s/2/fs", "/s/1/fs"}) {
		t.Errorf("directories = %+v, want /s/3/fs above /s/2/fs and /s/1/fs", got)
	}
}

// The engine here has no overlayfs, like one on Btrfs or ZFS.
func TestReadLayerWithoutOverlayReportsEverySizeAndTime(t *testing.T) {
	want := []Change{{Path: "/static", Added: true, Mode: fs.ModeDir, Size: 4096, Modified: time.Unix(1, 0).UTC()}}
	for i := range int64(600) {
		want = append(want, Change{Path: fmt.Sprint("/static/", i), Added: true, Size: i, Modified: time.Unix(1000, i).UTC()})
	}
	var listed []container.FilesystemChange
	stats := map[string]container.PathStat{}
	for _, c := range want {
		listed = append(listed, container.FilesystemChange{Kind: container.ChangeAdd, Path: c.Path})
		stats[c.Path] = container.PathStat{Mode: c.Mode, Size: c.Size, Mtime: c.Modified}
	}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch path.Base(r.URL.Path) {
		case "json":
			json.NewEncoder(w).Encode(container.InspectResponse{Driver: "btrfs"})
		case "changes":
			json.NewEncoder(w).Encode(listed)
		case "archive":
			stat, _ := json.Marshal(stats[r.FormValue("path")])
			w.Header().Set("X-Docker-Container-Path-Stat", base64.StdEncoding.EncodeToString(stat))
		}
	}))
	defer server.Close()
	e, err := Open("tcp://" + server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer e.Close()

	layer, err := e.ReadLayer(t.Context(), "web", func(string, string) bool { return false })
	if err != nil {
		t.Fatal(err)
	}
	if len(layer.Changes) != len(want) {
		t.Fatalf("number of changes = %d, want %d", len(layer.Changes), len(want))
	}
	for i, got := range layer.Changes {
		if got != want[i] {
			t.Fatalf("change = %+v, want %+v", got, want[i])
		}
	}
}

func TestLongReadLayerAgreesWithTheDiffOnEachEngine(t *testing.T) {
	testenv.EachEngine(t, func(t *testing.T, address string) {
		e, err := Open(address)
		if err != nil {
			t.Fatal(err)
		}
		ctx, volume := context.Background(), "test-"+rand.Text()
		t.Cleanup(func() { _ = errors.Join(e.ReleaseVolume(ctx, volume), e.RemoveVolume(ctx, volume), e.Close()) })
		testenv.Eventually(t, testenv.Timeout, "an empty container exists", func() bool { return e.HoldVolume(ctx, volume) == nil })
		var content bytes.Buffer
		archive := tar.NewWriter(&content)
		archive.WriteHeader(&tar.Header{Name: "notes/a", Mode: 0o644, Size: 4, ModTime: time.Unix(1000, 0)})
		archive.Write([]byte("text"))
		archive.WriteHeader(&tar.Header{Name: "current", Typeflag: tar.TypeSymlink, Linkname: "notes"})
		id, skip := holderPrefix+volume, func(name string) bool { return !strings.HasPrefix(name, "/notes") }
		unpackErr := errors.Join(archive.Close(), e.Unpack(ctx, id, &content))
		layer, layerErr := e.ReadLayer(ctx, id, func(name, _ string) bool { return skip(name) })
		compared, diffErr := e.diff(ctx, id, func(name string, _ bool) bool { return skip(name) })
		if err := errors.Join(unpackErr, layerErr, diffErr); err != nil {
			t.Fatal(err)
		}
		if layer.Upper == "" {
			t.Error("the upper directory of a container that does not run is unknown")
		}
		for name, want := range map[string]string{"/current/new": "/current/notes", "/notes/a": ""} {
			if link, target := e.FindLink(ctx, id, name); link+target != want {
				t.Errorf("FindLink(%q) = %q, %q, want together %q", name, link, target, want)
			}
		}
		for name, changes := range map[string][]Change{"ReadLayer": layer.Changes, "diff": compared} {
			var got []string
			for _, c := range changes {
				if !c.Mode.IsDir() {
					got = append(got, fmt.Sprint(c.Path, " ", c.Added, c.Size, c.Modified.Unix()))
				}
			}
			if want := []string{"/notes/a true 4 1000"}; !slices.Equal(got, want) {
				t.Errorf("files from %s = %q, want %q", name, got, want)
			}
		}
	})
}
