package host

import (
	"errors"
	"os"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

func TestDescribeFileReadsOnlyRegularFiles(t *testing.T) {
	t.Parallel()
	dir := t.TempDir() + "/"
	if err := errors.Join(os.WriteFile(dir+"file", []byte("a"), 0o600), os.Symlink("file", dir+"link"), syscall.Mkfifo(dir+"pipe", 0o600)); err != nil {
		t.Fatal(err)
	}
	for name, want := range map[string]bool{"file": true, "link": false, "pipe": false} {
		if got := fillResourceFromFile(&schema.Resource{}, dir+name); got != want {
			t.Errorf("fillResourceFromFile(%s) = %t, want %t", name, got, want)
		}
	}
}
