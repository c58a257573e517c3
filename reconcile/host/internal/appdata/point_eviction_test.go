package appdata

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestEvictionTakesOnlyRoutinePoints(t *testing.T) {
	n := newNode(t, "")
	for i, name := range []string{"shop.removal", "wiki.only", "shop.read", "shop.first", "shop.second", "shop.new"} {
		dir := filepath.Join(n.runner.StateDir, pointsDirectory, name)
		n.must(os.MkdirAll(dir, 0o700))
		n.must(os.WriteFile(filepath.Join(dir, "dump-1"), make([]byte, 10), 0o600))
		if name != "shop.removal" {
			n.must(os.WriteFile(filepath.Join(dir, routineMarker), nil, 0o600))
		}
		n.must(os.Chtimes(dir, time.Time{}, time.Unix(int64(i+1), 0)))
	}
	_, done := n.runner.supersede(t.Context(), "shop-staging", "read")
	defer done()
	for _, step := range []struct {
		limit int64
		want  []string
	}{{35, nil}, {15, []string{"first"}}, {0, []string{"second"}}, {0, nil}} {
		n.runner.evictPoints(routinePoint, step.limit)
		if got := n.runner.takeEvicted(); !slices.Equal(got, step.want) {
			t.Errorf("evicted for %d bytes = %q, want %q", step.limit, got, step.want)
		}
	}
}

func TestFullDiskEvictsOnlyOlderPoints(t *testing.T) {
	n := newNode(t, "", volumePart("data"))
	n.in.Point, n.runner.StateDir = "point", testenv.SmallDisk(t)
	for i, id := range []string{"older", "newest"} {
		dir := n.runner.pointDirectory("shop", id)
		n.must(os.MkdirAll(dir, 0o700))
		n.must(os.WriteFile(filepath.Join(dir, routineMarker), nil, 0o600))
		n.must(os.Chtimes(dir, time.Time{}, time.Unix(int64(i+1), 0)))
	}
	if err := n.try(command.BackupSave); command.ReasonOf(err) != command.Refused {
		t.Errorf("error = %v, want a refusal", err)
	}
	if got := n.runner.takeEvicted(); !slices.Equal(got, []string{"older"}) {
		t.Errorf("evicted = %q, want only the older point", got)
	}
}

func TestDeleteSparePoints(t *testing.T) {
	const size = 1000
	// Each kind starts with its oldest point. The shop's "restore" is one that only expires.
	points := []struct{ id, file, content string }{
		{"restore", "", ""},
		{"files-old", writtenIndex, `{}`}, {"files-new", writtenIndex, `{}`},
		{"job", routineMarker, `{"beforeJob": true}`}, {"read", routineMarker, `{}`},
		{"deploy-1", routineMarker, `{}`}, {"deploy-2", routineMarker, `{}`}, {"deploy-3", routineMarker, `{}`},
	}
	for _, c := range []struct {
		name   string
		bytes  int64
		isFull bool
		want   []string
	}{
		{"no more than needed", size, true, []string{"deploy-1"}},
		{"written files stay on a disk that is only short", 3 * size, false, []string{"deploy-1", "deploy-2"}},
		{"written files go last", 3 * size, true, []string{"deploy-1", "deploy-2", "files-old"}},
		{"written files do not go in vain, and protected points never", 4 * size, true, []string{"deploy-1", "deploy-2"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			n := newNode(t, "")
			for i, p := range points {
				dir := n.runner.pointDirectory("shop", p.id)
				n.must(os.MkdirAll(dir, 0o700))
				n.must(os.WriteFile(filepath.Join(dir, "data"), make([]byte, size-len(p.content)), 0o600))
				if p.file != "" {
					n.must(os.WriteFile(filepath.Join(dir, p.file), []byte(p.content), 0o600))
				}
				n.must(os.Chtimes(dir, time.Time{}, time.Unix(int64(i+1), 0)))
			}
			_, done := n.runner.supersede(t.Context(), "shop", "read")
			defer done()

			freed := n.runner.DeleteSparePoints(t.Context(), c.bytes, c.isFull)
			if got := n.runner.EvictedPoints(); !slices.Equal(got, c.want) || freed != int64(size*len(c.want)) {
				t.Errorf("deleted %q with %d bytes, want %q", got, freed, c.want)
			}
			for _, p := range points {
				if got, want := exists(n.runner.pointDirectory("shop", p.id)), !slices.Contains(c.want, p.id); got != want {
					t.Errorf("point %s exists = %t, want %t", p.id, got, want)
				}
			}
		})
	}
}

func TestEraseInterruptsOnlyTheCommandOnItsPoint(t *testing.T) {
	n := newNode(t, "")
	erase := func(point string) error {
		payload, err := json.Marshal(command.ErasePointIn{Module: "shop", Point: point})
		n.must(err)
		_, err = n.runner.HandleErase(t.Context(), command.Order{Payload: payload})
		return err
	}
	dir := n.runner.pointDirectory("shop", "late")
	n.must(os.MkdirAll(dir, 0o700))
	backup, endBackup := n.runner.supersede(t.Context(), commandSlot("shop", false), "")
	defer endBackup()
	context.AfterFunc(n.runner.supersede(t.Context(), commandSlot("shop", true), "late"))
	if n.must(erase("late")); exists(dir) || backup.Err() != nil {
		t.Errorf("point exists = %t and backup = %v, want only the point to end", exists(dir), backup.Err())
	}
	if err := erase("a/../b"); command.ReasonOf(err) != command.Malformed {
		t.Errorf("error = %v, want a malformed command", err)
	}
}

func TestDamagedDumpOfARestorePointIsRefused(t *testing.T) {
	n := newNode(t, "")
	point, dir := task{Runner: n.runner, Module: "shop", Point: "p"}, n.runner.pointDirectory("shop", "p")
	n.must(os.MkdirAll(dir, 0o700))
	part, err := point.saveStream(t.Context(), api.BackupPart{Kind: api.PartDatabase}, func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, "rows")
		return err
	})
	n.must(err)
	var read strings.Builder
	if n.must(point.copyDump(t.Context(), part, &read)); read.String() != "rows" || part.Bytes != 4 {
		t.Errorf("dump = %q of %d bytes, want rows", &read, part.Bytes)
	}
	n.must(os.Truncate(filepath.Join(dir, dumpSnapshot.FindStringSubmatch(part.Snapshot)[1]), 3))
	if err := point.copyDump(t.Context(), part, io.Discard); !strings.Contains(fmt.Sprint(err), "is damaged") {
		t.Errorf("error = %v, want the damage", err)
	}
}
