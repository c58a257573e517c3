package systemd

import (
	"os/exec"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/internal/test/testenv"
)

const unitFile = "../../../packages/mesh-host.service"

func TestPackagedUnitIsUpToDate(t *testing.T) {
	golden.Check(t, unitFile, Packaged())
	// The unit must not start before the machine has joined a mesh.
	if !strings.Contains(Packaged(), "ConditionPathExists=/var/lib/mesh/host/config.json") {
		t.Error("the unit lacks ConditionPathExists for the host's configuration")
	}
}

func TestPackagedUnitPassesSystemdVerify(t *testing.T) {
	testenv.RequireInstalled(t, "systemd-analyze")
	out, err := exec.Command("systemd-analyze", "verify", unitFile).CombinedOutput()
	for line := range strings.Lines(string(out)) {
		// mesh-host and Docker may not be installed on the test machine.
		if !strings.Contains(line, "is not executable") && !strings.Contains(line, "docker.service") {
			t.Errorf("systemd-analyze verify: %v: %s", err, line)
		}
	}
}
