package appdata

import (
	"crypto/rand"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

const uploadBytes = 2 * minReusableBytes

// newNodeWithUpload returns a node whose volume has a file that does not compress, and that file's content.
func newNodeWithUpload(t *testing.T) (*node, string) {
	testenv.RequireInstalled(t, "restic")
	t.Parallel()
	n := newNode(t, "", volumePart("data"))
	n.in.Module = "shop"
	n.in.Routine = true
	upload := make([]byte, uploadBytes)
	rand.Read(upload)
	n.write("/volumes/data/upload", string(upload))
	return n, string(upload)
}

// saveNote writes a point whose note has its ID, and returns the input that restores it.
func (n *node) saveNote(id string) command.BackupIn {
	n.Helper()
	n.write("/volumes/data/note", id)
	n.in.Point = id
	n.in.Parts = []command.BackupPart{volumePart("data")}
	n.do(command.BackupSave)
	return n.in
}

func (n *node) assertRestores(point command.BackupIn, upload string) {
	n.Helper()
	n.must(os.RemoveAll(n.Path("/volumes/data")))
	n.in = point
	n.do(command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
	n.wantContent("/volumes/data/note", point.Point)
	if got, _ := os.ReadFile(n.Path("/volumes/data/upload")); string(got) != upload {
		n.Errorf("the upload from point %s has %d bytes, and differs from the saved %d", point.Point, len(got), len(upload))
	}
}

func (n *node) assertPointsTakeAtMost(limit int64) {
	n.Helper()
	if got := newPointSet(n.runner.listEvictable()).exclusive; got > limit {
		n.Errorf("size of the points = %d, want at most %d", got, limit)
	}
}

func TestPointsShareFilesAndRestoreAlone(t *testing.T) {
	ids := []string{"first", "middle", "last"}
	for _, survivor := range ids {
		t.Run(survivor, func(t *testing.T) {
			n, upload := newNodeWithUpload(t)
			points := map[string]command.BackupIn{}
			for _, id := range ids {
				points[id] = n.saveNote(id)
			}
			n.assertPointsTakeAtMost(uploadBytes * 5 / 4)
			for _, id := range ids {
				if id != survivor {
					n.must(os.RemoveAll(n.runner.pointDirectory("shop", id)))
				}
			}
			n.assertRestores(points[survivor], upload)
		})
	}
}

func TestPointDoesNotRetainADeletedFile(t *testing.T) {
	n, upload := newNodeWithUpload(t)
	first := n.saveNote("first")
	n.must(os.Remove(n.Path("/volumes/data/upload")))
	second := n.saveNote("second")
	n.assertRestores(first, upload)
	n.must(os.RemoveAll(n.runner.pointDirectory("shop", "first")))
	n.assertPointsTakeAtMost(uploadBytes / 10)
	n.assertRestores(second, "")
}

func TestPointDoesNotBuildOnADamagedOne(t *testing.T) {
	for name, damage := range map[string]func(string) error{
		"missing data":   os.Remove,
		"truncated data": func(file string) error { return os.Truncate(file, minReusableBytes) },
	} {
		t.Run(name, func(t *testing.T) {
			n, upload := newNodeWithUpload(t)
			n.saveNote("first")
			n.must(filepath.Walk(n.runner.pointDirectory("shop", "first"), func(file string, info os.FileInfo, err error) error {
				if err != nil || info.Size() < uploadBytes {
					return err
				}
				return damage(file)
			}))
			n.assertPointsTakeAtMost(uploadBytes - 1)
			n.assertRestores(n.saveNote("second"), upload)
		})
	}
}

func TestRepeatedSaveLeavesTheFirstResultValid(t *testing.T) {
	n, upload := newNodeWithUpload(t)
	n.saveNote("first")
	result := n.saveNote("second")
	n.saveNote("second")
	n.assertRestores(result, upload)
}

func TestFindBasePoint(t *testing.T) {
	point := func(module, id string, volumes ...string) localPoint {
		p := localPoint{module: module, id: id}
		for _, name := range volumes {
			p.Reusable = append(p.Reusable, listReusable([]api.BackupPart{{Kind: api.PartVolume, Name: name, Bytes: minReusableBytes}})...)
		}
		return p
	}
	for _, c := range []struct {
		name   string
		points []localPoint // oldest first
		want   string
	}{
		{"the newest", []localPoint{point("shop", "old", "db"), point("shop", "new", "db")}, "new"},
		{"not a job's, which lacks the uploads", []localPoint{point("shop", "build", "db", "uploads"), point("shop", "job", "db")}, "build"},
		{"not another module's", []localPoint{point("wiki", "other", "db", "uploads")}, ""},
		{"not an earlier release's, which may have another key", []localPoint{point("shop", "unmarked")}, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			for i := range c.points {
				c.points[i].time = time.Unix(int64(i), 0)
			}
			got, found := findBasePoint(slices.Clone(c.points), "shop", []command.BackupPart{volumePart("db"), volumePart("uploads")})
			if got.id != c.want || found != (c.want != "") {
				t.Errorf("base = %q, %t, want %q", got.id, found, c.want)
			}
		})
	}
}
