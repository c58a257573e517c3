package data

import (
	"bytes"
	"context"
	"errors"
	"io"
	"reflect"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/test/testenv"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestListedBackupsLoseNoField(t *testing.T) {
	part := api.BackupPart{Kind: api.PartMesh, Name: "lab", Node: "n1", Snapshot: "aa11", Bytes: 42}
	want := api.DataBackup{ID: "run", Time: time.Unix(1, 2), Parts: []api.BackupPart{part}, Location: "/mnt/backups", Stale: true}
	for field, value := range reflect.ValueOf(want).Fields() {
		if value.IsZero() {
			t.Errorf("the example does not set %s", field.Name)
		}
	}
	stored := backupstore.Backup{ID: want.ID, Time: want.Time, Stale: true, Parts: []backupstore.Part{{
		Kind: part.Kind, Name: part.Name, Node: part.Node, Provider: part.Provider,
		Snapshot: part.Snapshot, Bytes: part.Bytes, Extensions: part.Extensions, Live: string(part.Live),
	}}}
	if got := listedBackups(want.Location, []backupstore.Backup{stored, stored}).Backups; !reflect.DeepEqual(got, []api.DataBackup{want, want}) {
		t.Errorf("backups = %+v, want twice %+v", got, want)
	}
}

func writeSplitState(w io.Writer, key backupfile.Key) error {
	file, err := backupfile.CreateSplit(w, key.Recipient(), time.Now())
	if err != nil {
		return err
	}
	if err := file.AddJSON(backupfile.SummaryName, backupfile.Summary{Format: backupfile.Format, Mesh: "lab"}); err != nil {
		return err
	}
	if err := file.EndSecrets(); err != nil {
		return err
	}
	const imageSize = 1 << 20 // more than a pipe holds
	if err := file.Add("image", imageSize, bytes.NewReader(make([]byte, imageSize))); err != nil {
		return err
	}
	return file.Close()
}

func TestFetchWritesTheStateAtATargetAsABackupFile(t *testing.T) {
	testenv.RequireInstalled(t, "restic")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	key, err := backupfile.NewKey()
	must(err)
	store := backupstore.Open(backupstore.Target{Location: t.TempDir()}, api.MeshBackups, "password", "")
	must(store.Ensure(t.Context()))
	write := func(_ context.Context, w io.Writer) error { return writeSplitState(w, key) }
	saved, err := store.BackUpStream(t.Context(), backupstore.PartLabels("n1", "a"), backupstore.StreamName(api.PartMesh), write)
	must(err)
	part := backupstore.Part{Kind: api.PartMesh, Snapshot: saved.Snapshot}

	var file bytes.Buffer
	must(downloadState(t.Context(), store, part, key, &file))
	entries, err := backupfile.Open(&file, key)
	must(err)
	defer entries.Close()
	if summary, err := entries.ReadSummary(); err != nil || summary.Mesh != "lab" {
		t.Errorf("summary = %+v with the error %v, want that of lab", summary, err)
	}

	otherKey, err := backupfile.NewKey()
	must(err)
	if err := downloadState(t.Context(), store, part, otherKey, io.Discard); !errors.Is(err, backupfile.ErrKey) {
		t.Errorf("error with another key = %v, want %v", err, backupfile.ErrKey)
	}
}
