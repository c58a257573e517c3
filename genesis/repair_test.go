package genesis

import (
	"errors"
	"io"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/genesis/internal/retry"
	"github.com/mesh-control/mesh/reconcile/api"
	"github.com/mesh-control/mesh/reconcile/host"
)

// stoppedInstallation returns the files of a complete installation, of which nothing runs.
func stoppedInstallation(t *testing.T) *Installer {
	t.Helper()
	in := &Installer{Dir: t.TempDir(), Out: io.Discard}
	l := in.layout()
	_, err := keys.LoadOrCreate(l, "gen")
	config := host.Config{Mesh: "gen", Node: "g1", Address: "127.0.0.2", DeclarationKey: make([]byte, 32)}
	err = errors.Join(err, host.SaveConfig(l.Host().ConfigFile(), config), fsutil.WriteJSON(l.PortsFile(), ports.Set{}),
		fsutil.WriteFile(l.HandOverFile(), nil, 0o600), in.run((*installSteps).Load))
	if err != nil {
		t.Fatal(err)
	}
	return in
}

func TestRefusedTokenIsNotRetried(t *testing.T) {
	t.Parallel()
	calls := 0
	_, err := retry.Do(t.Context(), func() (int, error) {
		if calls++; calls > 1 {
			return 0, nil
		}
		return 0, &api.Error{Code: api.CodeUnauthenticated}
	})
	if err == nil || !strings.Contains(err.Error(), "mesh-genesis repair") {
		t.Errorf("err = %v after %d calls, want the remedy after one", err, calls)
	}
}

func TestUnfinishedAddressChangeBlocksOtherCommands(t *testing.T) {
	t.Parallel()
	in := stoppedInstallation(t)
	if err := fsutil.WriteJSON(in.layout().AddressChangeFile(), struct{}{}); err != nil {
		t.Fatal(err)
	}
	for command, err := range map[string]error{"install": in.Install(t.Context()), "move": in.Move(t.Context())} {
		if err == nil || !strings.Contains(err.Error(), "run mesh-genesis repair") {
			t.Errorf("%s: err = %v, want advice to resume the repair", command, err)
		}
	}
}

func TestRepairRefusesAnUnusableAddress(t *testing.T) {
	t.Parallel()
	for _, address := range []string{"nowhere", "::1", "127.0.0.1", "0.0.0.0"} {
		in := &Installer{Dir: t.TempDir(), Address: address, Out: io.Discard}
		if err := in.Repair(t.Context(), RepairOptions{}); err == nil || !strings.Contains(err.Error(), "--address "+address) {
			t.Errorf("%s: err = %v, want it to name the flag", address, err)
		}
	}
}
