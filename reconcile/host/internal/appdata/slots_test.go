package appdata

import (
	"context"
	"encoding/json"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestUploadsDelayNoPointRestoreOrCancellation(t *testing.T) {
	testenv.RequireInstalled(t, "restic")
	n := newNode(t, t.TempDir())
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Timeout)
	defer cancel()
	handle := func(kind command.Kind, point string) error {
		in := n.in
		in.Point = point
		in.Routine = point != ""
		payload, err := json.Marshal(in)
		if err != nil {
			return err
		}
		_, err = n.runner.Handle(ctx, command.Order{Kind: kind.Name, Payload: payload})
		return err
	}
	for range slotsPerClass { // the uploads of other modules
		_, err := n.runner.slots.take(ctx, classify(command.BackupSave.Name, n.in))
		n.must(err)
	}
	var upload sync.WaitGroup
	defer upload.Wait()
	upload.Go(func() {
		if handle(command.BackupSave, "") == nil {
			t.Error("a further upload succeeded, want it to wait until it is superseded")
		}
	})
	testenv.Eventually(t, testenv.Timeout, "the upload waits", func() bool { return n.runner.commandOnPoint("") != nil })

	n.must(handle(command.BackupSave, "point"))
	n.must(handle(command.RestoreStage, "point"))
	n.must(handle(command.BackupPrepare, ""))
	n.must(handle(command.RestoreSwap, ""))
}
