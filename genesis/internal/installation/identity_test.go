package installation

import (
	"errors"
	"io"
	"os"
	"testing"

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/keys"
	"github.com/mesh-control/mesh/genesis/internal/ports"
	"github.com/mesh-control/mesh/reconcile/apiclient"
	"github.com/mesh-control/mesh/reconcile/host"
)

// stoppedInstallation returns the files of a complete installation, of which nothing runs.
func stoppedInstallation(t *testing.T) *Installation {
	t.Helper()
	in := &Installation{Dir: t.TempDir(), Out: io.Discard}
	l := in.Layout()
	_, err := keys.LoadOrCreate(l, "gen")
	config := host.Config{Mesh: "gen", Node: "g1", Address: "127.0.0.2", DeclarationKey: make([]byte, 32)}
	err = errors.Join(err, host.SaveConfig(l.Host().ConfigFile(), config), fsutil.WriteJSON(l.PortsFile(), ports.Set{}),
		fsutil.WriteFile(l.HandOverFile(), nil, 0o600), in.Load())
	if err != nil {
		t.Fatal(err)
	}
	return in
}

func TestOperatorContextKeepsAReplacedToken(t *testing.T) {
	t.Parallel()
	in := stoppedInstallation(t)
	file, replaced := in.Layout().OperatorFile(), in.OperatorContext()
	replaced.Token = "replaced"
	expect := func(change error, want string) {
		t.Helper()
		if err := errors.Join(change, in.WriteOperatorContext()); err != nil {
			t.Fatal(err)
		}
		if got, err := apiclient.ReadContext(file); got.Token != want {
			t.Errorf("token = %q, %v; want %q", got.Token, err, want)
		}
	}
	expect(fsutil.WriteJSON(file, replaced), replaced.Token)
	expect(os.WriteFile(file, []byte("{"), 0o600), in.Keys.Token)
	expect(os.Remove(file), in.Keys.Token)
}
