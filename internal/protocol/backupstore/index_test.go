package backupstore

import (
	"encoding/base64"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/data/restic"
)

// releasedIndex is releasedBackup as release 3d9fd597 writes it. Targets hold such indexes, so do not edit it.
const releasedIndex = `{"id":"run-1","time":"2030-01-01T03:00:00.000000005Z","parts":[` +
	`{"kind":"database","name":"shop","node":"n1","provider":"postgres","snapshot":"aa11","bytes":42,"extensions":["postgis"]},` +
	`{"kind":"volume","name":"data","node":"n2","snapshot":"bb22"}]}`

var (
	releasedTag    = "index=" + base64.RawURLEncoding.EncodeToString([]byte(releasedIndex))
	releasedBackup = Backup{ID: "run-1", Time: time.Date(2030, time.January, 1, 3, 0, 0, 5, time.UTC), Parts: []Part{
		{Kind: "database", Name: "shop", Node: "n1", Provider: "postgres", Snapshot: "aa11", Bytes: 42, Extensions: []string{"postgis"}},
		{Kind: "volume", Name: "data", Node: "n2", Snapshot: "bb22"},
	}}
)

func TestReleasedIndexIsRead(t *testing.T) {
	got, err := readIndexes([]restic.Snapshot{{ID: "aa11"}, {ID: "bb22"}, {ID: "cc33", Tags: []string{releasedTag}}})
	if want := []Backup{releasedBackup}; err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("backups = %+v, %v, want %+v", got, err, want)
	}
}

func testIndexIsWrittenInTheReleasedFormat(t *testing.T, s Store) {
	must(t, s.Record(t.Context(), "n1", releasedBackup))
	snapshots, err := s.Snapshots(t.Context(), "backup=run-1")
	if want := []string{"mesh", "backup=run-1", releasedTag}; err != nil || len(snapshots) != 1 || !slices.Equal(snapshots[0].Tags, want) {
		t.Fatalf("snapshots = %+v, %v, want one with the tags %q", snapshots, err, want)
	}
	var index strings.Builder
	if err := s.Dump(t.Context(), snapshots[0].ID, "index.json", &index); err != nil || index.String() != releasedIndex {
		t.Errorf("index.json = %s, %v, want %s", &index, err, releasedIndex)
	}
}
