package installation

import (
	"crypto/ed25519"
	"testing"

	"github.com/mesh-control/mesh/internal/test/released"
	"github.com/mesh-control/mesh/reconcile/host"
)

func TestLoadReadsTheDirectoryOfEachRelease(t *testing.T) {
	released.Each(t, 1, func(t *testing.T, data released.Data) {
		in := &Installation{Options: Options{Dir: data.Dir}}
		if err := in.Load(); err != nil {
			t.Fatal(err)
		}
		if in.Node != released.Node || in.Foundation != FoundationProcesses || !in.Layout().HandedOver() {
			t.Errorf("node, foundation, handed over = %s, %s, %t; want %s, %s, true",
				in.Node, in.Foundation, in.Layout().HandedOver(), released.Node, FoundationProcesses)
		}
		config, err := host.LoadConfig(in.Layout().Host().ConfigFile())
		if err != nil {
			t.Fatal(err)
		}
		if got := in.Keys.Declaration.Public().(ed25519.PublicKey); !got.Equal(ed25519.PublicKey(config.DeclarationKey)) {
			t.Errorf("declaration key = %x, want the host's %x", got, config.DeclarationKey)
		}
	})
}
