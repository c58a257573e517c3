package appdata

import (
	"context"
	"os"
	"path/filepath"
	"sync"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func volumePart(name string) command.BackupPart {
	return command.BackupPart{Kind: api.PartVolume, Name: name}
}

func (n *node) wantContent(name, want string) {
	n.Helper()
	got, err := os.ReadFile(n.Path(name))
	if n.must(err); string(got) != want {
		n.Errorf("%s = %q, want %q", name, got, want)
	}
}

func testInstant(t *testing.T, target string) {
	n := newNode(t, target, volumePart("data"), volumePart("log"))
	write := func(content string) {
		n.write("/volumes/data/file", content)
		n.write("/volumes/log/file", content)
	}
	write("before")
	n.in.PauseSeconds, n.pause = 1, func(do func() error) error {
		write("paused")
		defer write("after")
		return do()
	}
	n.do(command.BackupSave, command.RestoreStage, command.RestoreSwap, command.RestoreCommit)
	n.wantContent("/volumes/data/file", "paused")
	n.wantContent("/volumes/log/file", "paused")
	if left, _ := filepath.Glob(n.Path("/volumes/.mesh*")); len(left) > 0 || n.in.Parts[0].Live != "" {
		t.Errorf("leftovers = %q and live = %q, want neither", left, n.in.Parts[0].Live)
	}
}

func testLiveFiles(t *testing.T, target string) {
	for want, prepare := range map[api.LiveCause]func(*node){
		api.LivePauseOff:     func(n *node) { n.in.PauseSeconds = 0 },
		api.LivePauseExpired: func(n *node) { n.pause = func(func() error) error { return context.DeadlineExceeded } },
		api.LiveNoSpace:      func(n *node) { testenv.Disk(n.T, n.root, "size=2m") },
	} {
		t.Run(string(want), func(t *testing.T) {
			n := newNode(t, target, volumePart("data"))
			n.in.PauseSeconds = 1
			prepare(n)
			n.write("/volumes/data/file", "")
			var writer sync.WaitGroup
			t.Cleanup(writer.Wait)
			writer.Go(func() {
				for backoff.Sleep(t.Context(), 10*time.Millisecond) {
					os.WriteFile(n.Path("/volumes/data/file"), []byte("busy"), 0o600)
				}
			})
			if n.do(command.BackupSave); n.in.Parts[0].Live != want {
				t.Errorf("live = %q, want %q", n.in.Parts[0].Live, want)
			}
		})
	}
}
