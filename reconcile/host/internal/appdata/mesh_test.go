package appdata

import (
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/command"
)

func TestLongTrialReadsEachPartOfTheMeshBack(t *testing.T) {
	target := t.TempDir()
	n := newNode(t, target)
	trial := &task{Runner: n.runner, BackupIn: n.in, store: backupstore.Open(backupstore.Target{Location: target}, api.MeshBackups, "password", "")}
	n.must(trial.store.Ensure(t.Context()))
	n.write(recovery.Repositories+"/shop.git/HEAD", "ref")
	repositories, err := meshCopier{trial, api.BackupPart{Kind: api.PartMesh, Name: recovery.PartRepositories}}.save(t.Context())
	n.must(err)
	state, err := trial.saveStream(t.Context(), api.BackupPart{Kind: api.PartMesh, Name: recovery.PartState}, func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, "encrypted")
		return err
	})
	n.must(err)
	trial.Parts = []command.BackupPart{{BackupPart: state}, {BackupPart: repositories}}
	wantFailed := func(want ...string) {
		t.Helper()
		out, err := trial.tryParts(t.Context())
		n.must(err)
		var got []string
		for _, problem := range out.Failed {
			subject, _, _ := strings.Cut(problem, " on n1: ")
			got = append(got, subject)
		}
		if strings.Join(got, ", ") != strings.Join(want, ", ") || len(out.Skipped) > 0 {
			t.Errorf("trial = %+v, want only %q to fail", out, want)
		}
	}
	wantFailed()

	snapshots, err := filepath.Glob(filepath.Join(target, "mesh", "snapshots", state.Snapshot+"*"))
	n.must(err)
	n.must(os.Remove(snapshots[0]))
	wantFailed("mesh state")

	n.must(exec.Command("find", filepath.Join(target, "mesh", "data"), "-type", "f", "-delete").Run())
	n.must(exec.Command("find", filepath.Join(target, "mesh", "index"), "-type", "f", "-delete").Run()) // restic would retry each missing pack
	wantFailed("mesh state", "mesh repositories", "the repository")
}
