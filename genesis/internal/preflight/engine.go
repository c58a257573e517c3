package preflight

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"

	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/install/carried"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
)

func (t Target) checkEngine(ctx context.Context) Check {
	if t.Engine == "" {
		return t.checkWithoutEngine()
	}
	if t.isUnfinishedWithoutEngine() {
		return Check{Level: Fail, Message: "an installation without an engine is unfinished in " + t.Layout.Dir, Fix: "first finish it with --engine none"}
	}
	if t.Layout.HandedOver() && files.Exists(t.Layout.ServicesFile()) && os.Getuid() != 0 {
		return Check{Level: Fail, Message: "only a mesh that root has installed can add an engine", Fix: "install a new mesh as root"}
	}
	if err := engine.Answers(ctx, t.Engine); err != nil {
		start := "apt-get install docker.io apparmor"
		if _, err := exec.LookPath("dockerd"); err == nil {
			start = "systemctl enable --now docker, or without systemd: dockerd &"
		}
		return Check{
			Level: Fail, Message: "no container engine is responding at " + t.Engine,
			Fix: "start one (" + start + "), or pass its socket with --engine",
		}
	}
	if engine.RefusesLoopback(ctx, t.Engine) {
		return Check{Level: Fail, Message: "Docker would refuse to pull images from the host's proxy on 127.0.0.1", Fix: engine.AllowLoopbackRemedy}
	}
	return okCheck("responding at %s", t.Engine)
}

func (t Target) isUnfinishedWithoutEngine() bool {
	finished, _ := journal.Succeeded(t.Layout, "builder") // an unreadable journal fails the first phase
	return !finished && t.Layout.PortsAreFinal() && files.Exists(t.Layout.ServicesFile())
}

// checkWithoutEngine refuses the options that need containers.
func (t Target) checkWithoutEngine() Check {
	refuse := func(message string) Check { return Check{Level: Fail, Message: message, Fix: "omit --engine none"} }
	existing, _ := host.LoadConfig(t.Layout.Host().ConfigFile()) // a new installation has none
	shipped, _ := carried.ReadIndex(t.Carried)                   // checkImages reports a damaged index
	switch {
	case existing.Engine != "":
		return refuse("the mesh in " + t.Layout.Dir + " uses the container engine at " + existing.Engine)
	case t.Restoring:
		return refuse("a recovery needs a container engine")
	case t.Containers || len(shipped) > 0:
		return refuse("Mesh's packages, external servers and --foundation containers need a container engine")
	case len(t.Toolchains) > 0:
		return refuse("--toolchains needs a container engine")
	case !files.Exists(filepath.Join(t.Source, "go.mod")):
		return refuse("without a container engine, --source must be a checkout of Mesh")
	}
	return okCheck("none: the control plane will run as services")
}
