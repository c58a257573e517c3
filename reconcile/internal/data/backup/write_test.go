package backup

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/protocol/backupfile"
	"github.com/mesh-control/mesh/registry"
)

// An upload can fail with io.EOF when its connection closes. That must not be mistaken for the end of the
// backup.
func TestArtifactsReturnsEOFFromUpload(t *testing.T) {
	t.Parallel()
	key, err := backupfile.NewKey()
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	w, err := backupfile.Create(&file, key.Recipient(), time.Now())
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(
		w.AddJSON(backupfile.PieceName+"1", registry.Piece{Repository: "modules/web", Size: 4}), w.Add(backupfile.ContentName+"1", 4, strings.NewReader("blob")), w.Close(),
	); err != nil {
		t.Fatal(err)
	}
	r, err := backupfile.Open(&file, key)
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	err = Artifacts(t.Context(), r, nil, func(io.Reader) (func() (io.ReadCloser, error), error) {
		return nil, fmt.Errorf("spool blob: %w", io.EOF)
	})
	if err == nil || !strings.Contains(err.Error(), "spool blob") {
		t.Errorf("err = %v, want the spool error", err)
	}
}
