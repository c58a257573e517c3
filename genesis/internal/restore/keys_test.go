package restore

import (
	"context"
	"errors"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/genesis/internal/installation"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestMain(m *testing.M) { testenv.Run(m) }

// writeTargetBackup writes a mesh's backup whose repository belongs to targetKey, and whose state is encrypted to fileKey.
func writeTargetBackup(ctx context.Context, dir string, targetKey, fileKey backupfile.Key) error {
	password := backupstore.Password(targetKey.TargetSecret(), api.MeshBackups)
	store := backupstore.Open(backupstore.Target{Location: dir}, api.MeshBackups, password, "")
	if err := store.Ensure(ctx); err != nil {
		return err
	}
	saved, err := store.BackUpStream(ctx, backupstore.PartLabels("n1", "mixed"), backupstore.StreamName(api.PartMesh), func(_ context.Context, w io.Writer) error {
		file, err := backupfile.Create(w, fileKey.Recipient(), time.Now())
		if err != nil {
			return err
		}
		if err := file.AddJSON(backupfile.SummaryName, backupfile.Summary{Format: backupfile.Format, Mesh: "lab"}); err != nil {
			return err
		}
		return file.Close()
	})
	if err != nil {
		return err
	}
	state := backupstore.Part{Kind: api.PartMesh, Name: recovery.PartState, Snapshot: saved.Snapshot}
	return store.Record(ctx, "n1", backupstore.Backup{ID: "mixed", Parts: []backupstore.Part{state}})
}

func TestLongRestoreOpensABackupThatNeedsBothKeys(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	oldKey, err := backupfile.NewKey()
	must(err)
	newKey, err := backupfile.NewKey()
	must(err)
	in := &installation.Installation{Dir: t.TempDir(), Out: io.Discard}
	r := &restorer{Installation: in, options: Options{From: t.TempDir(), Key: newKey, OtherKeys: []backupfile.Key{oldKey}}}
	must(writeTargetBackup(t.Context(), r.options.From, oldKey, newKey))
	must(r.openTarget())
	must(r.downloadState(t.Context()))
	defer r.target.state.Close()
	if got, want := r.target.key.Recipient(), oldKey.Recipient(); got != want {
		t.Errorf("key of the target = %s, want %s", got, want)
	}

	r.options.Key = oldKey
	r.options.OtherKeys = nil
	if err := r.verifyBackup(t.Context()); !errors.Is(err, backupfile.ErrKey) || !strings.Contains(err.Error(), "each of the two") {
		t.Errorf("error with one key = %v, want a request for both", err)
	}
	r.options.OtherKeys = []backupfile.Key{newKey}
	must(r.verifyBackup(t.Context()))
	must(r.withArchive(func(*backupfile.Reader) error { return nil }))
	if r.backup.Mesh != "lab" {
		t.Errorf("mesh = %q, want lab", r.backup.Mesh)
	}
}
