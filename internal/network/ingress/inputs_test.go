package ingress

import (
	"log/slog"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/mesh-control/mesh/internal/network/ingress/control"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

func TestFailedLoadIsRetriedAndLoggedOnce(t *testing.T) {
	var log testenv.Buffer
	dir, modified := t.TempDir(), time.Now()
	in := newInputs(Config{Dir: dir, Log: slog.New(slog.NewTextHandler(&log, nil))})
	for _, content := range []string{"[", "[", `[{"id": "web"}]`} {
		file := filepath.Join(dir, control.BackendsFile)
		check(t, os.WriteFile(file, []byte(content), 0o600))
		check(t, os.Chtimes(file, modified, modified)) // as if only the read had failed
		in.reloadChanged()
	}
	expect(t, "backends", len(in.backends), 1)
	expect(t, "log lines", len(log.Lines()), 1)
}
