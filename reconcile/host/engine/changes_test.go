package engine

import (
	"archive/tar"
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestRootOverlayOptionIgnoresOtherMounts(t *testing.T) {
	const mounts = "overlay /mnt overlay rw,upperdir=/other 0 0\noverlay / overlay rw,lowerdir=/s/2/fs:/s/1/fs,upperdir=/s/3/fs,workdir=/s/3/work 0 0\n"
	for name, want := range map[string]string{"upperdir": "/s/3/fs", "lowerdir": "/s/2/fs:/s/1/fs", "dir": ""} {
		if got := rootOverlayOption(mounts, name); got != want {
			t.Errorf("%s = %q, want %q", name, got, want)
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
