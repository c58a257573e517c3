package systemd

import (
	"flag"
	"os"
	"os/exec"
	"strings"
	"testing"
)

var update = flag.Bool("update", false, "regenerate the packaged unit file")

const unitFile = "../../../packages/mesh-host.service"

func TestPackagedUnitIsUpToDate(t *testing.T) {
	if *update {
		if err := os.WriteFile(unitFile, []byte(Packaged()), 0o644); err != nil { //nolint:gosec // unit files are world-readable
			t.Fatal(err)
		}
	}
	text, err := os.ReadFile(unitFile)
	if err != nil {
		t.Fatal(err)
	}
	if string(text) != Packaged() {
		t.Errorf("%s is out of date; run make generate", unitFile)
	}
	// The unit must not start before the machine has joined a mesh.
	if !strings.Contains(Packaged(), "ConditionPathExists=/var/lib/mesh/host/config.json") {
		t.Error("the unit lacks ConditionPathExists for the host's configuration")
	}
}

func TestPackagedUnitPassesSystemdVerify(t *testing.T) {
	if _, err := exec.LookPath("systemd-analyze"); err != nil {
		t.Skip("systemd-analyze is not installed")
	}
	out, err := exec.Command("systemd-analyze", "verify", unitFile).CombinedOutput()
	for line := range strings.Lines(string(out)) {
		// mesh-host and Docker may not be installed on the test machine.
		if !strings.Contains(line, "is not executable") && !strings.Contains(line, "docker.service") {
			t.Errorf("systemd-analyze verify: %v: %s", err, line)
		}
	}
}
