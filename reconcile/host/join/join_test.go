package join

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
)

func TestJoinRejectsUnreachableEngine(t *testing.T) {
	t.Parallel()
	dir := filepath.Join(t.TempDir(), "node")
	_, err := Join(t.Context(), api.JoinToken{}, Machine{Layout: host.NewLayout(dir), Engine: "unix:///nonexistent.sock"})
	refused := (*api.Error)(nil)
	if !errors.As(err, &refused) || !strings.Contains(refused.Message, "unix:///nonexistent.sock") || !strings.Contains(refused.Remedy, "--engine none") {
		t.Errorf("Join = %v, want an error that names the socket and suggests --engine none", err)
	}
	if _, err := os.Stat(dir); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("Stat of the node's directory = %v, want it not to exist", err)
	}
}
