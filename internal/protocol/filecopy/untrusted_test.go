package filecopy

import (
	"bytes"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
)

func TestSenderCannotChooseWhereARequestedFileGoes(t *testing.T) {
	sent, root := tree{"Makefile": "text"}, tree{"mine": "kept"}.create(t)
	to := Destination{Root: root, Path: ".", Name: "report.txt", NoMerge: true, Owner: files.KeepOwner}
	if _, err := Receive(bytes.NewReader(sent.stream(t, ".")), to); err == nil {
		t.Error("a directory was accepted in place of a file")
	}
	_, err := Receive(bytes.NewReader(sent.stream(t, "Makefile")), to)
	must(t, err)
	wantTree(t, root, tree{"mine": "kept", "report.txt": "text"})
}
