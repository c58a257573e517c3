package host

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/protocol/netboot"
)

func TestReadFirstBoot(t *testing.T) {
	t.Parallel()
	layout := Layout{Root: t.TempDir()}
	if got := readFirstBoot(layout); got != nil {
		t.Errorf("state of an ordinary node = %+v, want nil", got)
	}
	for _, c := range []struct{ file, text, want string }{
		{netboot.ProfileOutputFile, "+----[SHA256]-----+\nno such\x00 disk\n", "&{false [] }"},
		{netboot.ProfileResultFile, `{"v1": {"errors": []}}`, "&{true [] }"},
		{netboot.ProfileResultFile, `{"v1": {"errors": ["runcmd\u0000"]}}`, "&{true [runcmd] no such disk}"},
		{netboot.ProfileResultFile, `{`, "&{true [read /var/lib/cloud/"},
	} {
		file := layout.Path(c.file)
		if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700), os.WriteFile(file, []byte(c.text), 0o600)); err != nil {
			t.Fatal(err)
		}
		if got := fmt.Sprint(readFirstBoot(layout)); !strings.HasPrefix(got, c.want) {
			t.Errorf("state with %q = %q, want %q", c.text, got, c.want)
		}
	}
}
