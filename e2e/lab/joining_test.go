package lab

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// m3 runs a module that m2 built, and uses a database on m2.
func TestJoinedNodesShareBuildsAndProviders(t *testing.T) {
	f := sharedFleet(t)
	word := f.commitNewBeatMessage()
	f.moveBuilderToM2()
	f.runMesh("build", "beat")
	if last := f.listBuilds("beat")[0]; last.Builder != "m2" || last.State != "built" {
		t.Fatalf("latest build = %+v, want built on m2", last)
	}
	f.deployModule(f.m3, "beat")
	f.waitFor("m3 runs the build from m2", func() bool {
		return f.runMesh("logs", "beat") == word
	})

	f.deployDatabaseAndClient()
	// The test module "asker" prints the database container's address. Containers on machine m2 are in
	// 10.78.2.0/24.
	f.waitFor("m3 reaches the database on m2", func() bool {
		return strings.Contains(f.runMesh("logs", "asker"), "times, says 10.78.2.")
	})
}

// After a machine is wiped, both its old join command and a plain new invitation must fail immediately and
// suggest --rejoin.
func TestWipedNodeRequiresRejoin(t *testing.T) {
	f := sharedFleet(t)
	line := f.runMesh("node", "invite", "again")
	t.Cleanup(func() {
		_, _ = f.tryRun(f.git, "sh", "-c", "mesh-host stop --services; rm -rf /var/lib/mesh")
		f.runMesh("node", "forget", "again", "-y")
	})
	f.mustRun(f.git, "sh", "-c", line)
	f.mustRun(f.git, "sh", "-c", "mesh-host stop --services; rm -rf /var/lib/mesh")

	wantRefused := func(description string, try func() (string, error)) {
		t.Helper()
		out, err := try()
		if err == nil || !strings.Contains(err.Error(), "mesh node invite again --rejoin") {
			t.Errorf("%s: err = %v, want a refusal that suggests --rejoin\n%s", description, err, out)
		}
	}
	wantRefused("reused join command", func() (string, error) { return f.tryRun(f.git, "sh", "-c", line) })
	wantRefused("another invitation", func() (string, error) { return f.tryRun(f.m1, "mesh", "node", "invite", "again") })
	f.mustRun(f.git, "sh", "-c", f.runMesh("node", "invite", "again", "--rejoin"))
	f.waitFor("the rejoined node reports", func() bool { return f.getNode("again").State != api.NodeNeverHeard })
}

// The test copies one machine's host state to another, so that both report as the same node. mesh doctor must
// name both machines.
func TestDoctorNamesBothClonedMachines(t *testing.T) {
	f := sharedFleet(t)
	const state = "/var/lib/mesh/host/"
	t.Cleanup(func() {
		f.mustRun(f.git, "sh", "-c", "mesh-host stop --services; rm -rf /var/lib/mesh") // the clone also starts m3's services
		f.mustRun(f.m3, "sh", "-c", f.runMesh("node", "invite", "m3", "--rejoin"))
		f.runMesh("push", "m3", "-y")
		f.waitAllApplied()
	})
	if out, err := exec.Command("cp", "-a", f.m3.Path("/var/lib/mesh"), f.git.Path("/var/lib/")).CombinedOutput(); err != nil {
		t.Fatalf("copy the disk: %v: %s", err, out)
	}
	// Detecting a cloned node needs several reports from each machine, so report every second instead of
	// waiting a minute.
	config := map[string]any{}
	text, err := os.ReadFile(f.git.Path(state + "config.json"))
	f.must(err)
	f.must(json.Unmarshal(text, &config))
	config["reportSeconds"] = 1
	text, err = json.Marshal(config)
	f.must(err)
	for _, m := range []string{f.git.Path(state), f.m3.Path(state)} {
		f.must(os.WriteFile(m+"/config.json", text, 0o600))
	}
	f.mustRun(f.git, "mesh-host", "run", "--detach")
	f.mustRun(f.m3, "sh", "-c", "mesh-host stop; mesh-host run --detach")

	f.waitFor("m3 is marked as cloned", func() bool { return f.getNode("m3").State == api.NodeCloned })
	output, _ := f.tryRun(f.m1, "mesh", "doctor") // exits non-zero when it finds a problem
	for _, m := range []string{"m3", f.m3.Address, "git", f.git.Address} {
		if !strings.Contains(output, m) {
			t.Errorf("mesh doctor does not name %s:\n%s", m, output)
		}
	}
}
