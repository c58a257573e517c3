package genesis

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestRestoreRefusesAnUnusableSourceWithoutWriting(t *testing.T) {
	testenv.RequireInstalled(t, "restic")
	key, err := backupfile.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	for want, r := range map[string]*Restorer{
		"either --from":         {From: "/mnt/backups", File: "mesh.backup"},
		"require --from":        {File: "mesh.backup", Lost: []string{"n2"}},
		"absolute directory":    {From: "backups"},
		"--s3-credentials-file": {From: "http://127.0.0.1/bucket"},
		"mount the target":      {From: t.TempDir()},
	} {
		parent := t.TempDir()
		r.Dir, r.Key, r.Out = filepath.Join(parent, "mesh"), key, io.Discard
		if err := r.Restore(t.Context()); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("error = %v, want %q", err, want)
		}
		if entries, _ := os.ReadDir(parent); len(entries) > 0 {
			t.Errorf("the refusal %q has left %v", want, entries)
		}
	}
}
