package genesis

import (
	"context"
	"errors"
	"io"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host"
)

func TestComponentsIncludesRegistryModule(t *testing.T) {
	t.Parallel()
	in := (&Installer{Node: "n1"}).configureSteps()
	containers, processes := in.controlPlaneComponents("")
	if len(containers) != 3 || !slices.Equal(processes, []string{"registry", "postgres", "broker"}) {
		t.Errorf("containers = %v, processes = %v; want three of each, with the registry as a process", containers, processes)
	}
	containers, processes = in.controlPlaneComponents("n2")
	if !slices.Contains(containers, component{"registry", "server", "n2"}) || !slices.Equal(processes, []string{"postgres", "broker"}) {
		t.Errorf("containers = %v, processes = %v; want the registry as a container on n2", containers, processes)
	}
}

// Verify must not write, not even to recreate a missing key: it does not lock the installation, and a new key
// would not match the running mesh.
func TestVerifyWritesNothing(t *testing.T) {
	t.Parallel()
	l := layout.Layout{Dir: t.TempDir()}
	config := host.Config{Mesh: "gen", Node: "g1", Address: "127.0.0.1", DeclarationKey: make([]byte, 32)}
	token := l.KeyFile("operator-token")
	_, err := keys.LoadOrCreate(l, config.Mesh)
	err = errors.Join(err, os.Remove(token), host.SaveConfig(l.Host().ConfigFile(), config),
		fsutil.WriteJSON(l.PortsFile(), ports.Set{}), fsutil.WriteFile(l.HandOverFile(), nil, 0o600))
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // there is no controller to wait for
	if err := Verify(ctx, l.Dir, io.Discard); err == nil || !strings.Contains(err.Error(), token) {
		t.Errorf("err = %v, want it to name %s", err, token)
	}
	for _, file := range []string{token, l.FoundationFile()} {
		if files.Exists(file) {
			t.Errorf("Verify created %s", file)
		}
	}
	if recorded, err := ports.Read(l); err != nil || recorded != (ports.Set{}) {
		t.Errorf("ports = %+v, %v; want them unchanged", recorded, err)
	}
}
