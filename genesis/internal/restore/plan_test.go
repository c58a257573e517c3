package restore

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/protocol/backupstore"
	"github.com/mesh-control/mesh/internal/protocol/recovery"
	"github.com/mesh-control/mesh/reconcile/api"
)

func TestLongSurveyListsEachModuleAndRefusesAnUnreadableListing(t *testing.T) {
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	key, err := backupfile.NewKey()
	must(err)
	target := &backupTarget{Location: t.TempDir(), key: key}
	store := backupstore.Open(target.Target, "shop", backupstore.Password(key.TargetSecret(), "shop"), "")
	must(store.Ensure(t.Context()))
	saved, err := store.BackUpStream(t.Context(), backupstore.PartLabels("n1", "first"), "data", func(_ context.Context, w io.Writer) error {
		_, err := io.WriteString(w, "rows")
		return err
	})
	must(err)
	written := time.Date(2026, 12, 30, 2, 17, 0, 0, time.UTC)
	must(store.Record(t.Context(), "n1", backupstore.Backup{ID: "first", Time: written, Parts: []backupstore.Part{
		{Kind: api.PartDatabase, Node: "n1", Snapshot: saved.Snapshot}, {Kind: api.PartVolume, Node: "n2", Snapshot: saved.Snapshot},
		{Kind: api.PartDatabase, Node: allMembers, Snapshot: saved.Snapshot},
	}}))
	mesh := backupfile.Summary{
		Node: "n1", Held: []backupfile.Module{{Module: "controller", Repository: "mesh.git"}},
		Rebuilt: []backupfile.Module{{Module: "site"}, {Module: "shop"}, {Module: "ingress", Repository: "mesh.git"}},
	}

	survey, err := surveyModules(t.Context(), target, mesh, nil, io.Discard)
	must(err)
	want := []recovery.PlannedModule{
		{Name: "shop", Backup: "first", Time: written, Lost: []string{"n1"}, Surviving: []string{"n2"}, Clustered: true}, {Name: "site"},
	}
	if got := survey.plannedModules(); !reflect.DeepEqual(got, want) {
		t.Errorf("modules = %+v, want %+v", got, want)
	}

	snapshots, err := filepath.Glob(filepath.Join(target.Location, "modules/shop/snapshots/*"))
	must(err)
	for _, name := range snapshots {
		must(os.Remove(name))
		must(os.WriteFile(name, []byte(strings.Repeat("damaged", 20)), 0o600))
	}
	if _, err := surveyModules(t.Context(), target, mesh, nil, io.Discard); !strings.Contains(fmt.Sprint(err), "list the backups of shop") {
		t.Errorf("error with damaged snapshots = %v, want one that names shop", err)
	}
}

func TestCheckSpaceRefusesDataThatExceedsTheDisk(t *testing.T) {
	dir := t.TempDir()
	part := backupstore.Part{Kind: api.PartVolume, Bytes: files.TotalSpace(dir) / 2}
	err := checkSpace(filepath.Join(dir, "mesh"), dir, []backupstore.Part{part, part})
	if !strings.Contains(fmt.Sprint(err), "the disk is too small") {
		t.Errorf("error = %v, want a disk that is too small", err)
	}
}
