package genesis

import (
	"os"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/services"
)

func TestRerunKeepsExistingOptions(t *testing.T) {
	t.Parallel()
	in := &Installer{Dir: t.TempDir()}
	if err := in.run((*installSteps).applyDefaults); err != nil || in.Mesh != defaultMesh || in.Node != defaultNode || in.Engine != findEngine() || in.Address != "" {
		t.Errorf("new installation = %+v, %v; want the defaults", in, err)
	}
	config := host.Config{Mesh: "lab", Node: "m1", Address: "127.0.0.2", Engine: "unix:///nonexistent.sock", DeclarationKey: make([]byte, 32)}
	if err := host.SaveConfig(in.layout().Host().ConfigFile(), config); err != nil {
		t.Fatal(err)
	}
	rerun := &Installer{Dir: in.Dir}
	if err := rerun.run((*installSteps).applyDefaults); err != nil || rerun.Mesh != "lab" || rerun.Node != "m1" || rerun.Engine != config.Engine || rerun.Address != config.Address {
		t.Errorf("rerun = %+v, %v; want the saved options", rerun, err)
	}

	moved := &Installer{Dir: in.Dir, Address: "127.0.0.1"}
	if check := preflightChecksNamed(t, moved, "address")[0]; check.Level != OK {
		t.Errorf("new address, host stopped: check = %+v, want ok", check)
	}
	self, err := services.Identify(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if err := files.WriteJSON(in.layout().Path("node", "state", "host.pid"), self); err != nil {
		t.Fatal(err)
	}
	if check := preflightChecksNamed(t, moved, "address")[0]; check.Level != Fail ||
		!strings.Contains(check.Message, "is running at 127.0.0.2, not at 127.0.0.1") {
		t.Errorf("new address, host running: check = %+v, want a failure that names both addresses", check)
	}
	if check := preflightChecksNamed(t, rerun, "address")[0]; check.Level != OK {
		t.Errorf("same address: check = %+v, want ok", check)
	}
}
