package lab

import (
	"encoding/json"
	"os"
	"os/exec"
	"strings"
	"testing"

	"github.com/mesh-control/mesh/reconcile/api"
)

// Both were made nodes by one pasted line each. The second builds for all, and the third uses a
// database that runs on the second.
func TestMachinesThatJoinedBuildForEachOtherAndUseWhatTheOthersProvide(t *testing.T) {
	f := theFleet(t)
	word := f.newWord()
	f.builds()
	f.mesh("build", "beat")
	if last := f.buildsOf("beat")[0]; last.Builder != "m2" || last.State != "built" {
		t.Fatalf("the last build of beat: %+v", last)
	}
	f.runs(f.m3, "beat")
	f.until("the third machine runs what the second built", func() bool {
		return f.mesh("logs", "beat") == word
	})

	f.counts()
	// The server says its own address, which is its container's: 10.78.2.0/24 are those of m2.
	f.until("the database on the second machine answers the third", func() bool {
		return strings.Contains(f.mesh("logs", "asker"), "times, says 10.78.2.")
	})
}

// What is pasted again on another machine, or on the same after it was set up anew, is refused at
// once, with what to do.
func TestRejoiningWithoutForgettingIsRefusedWithTheRemedy(t *testing.T) {
	f := theFleet(t)
	line := f.mesh("node", "invite", "again")
	t.Cleanup(func() {
		_, _ = f.try(f.git, "sh", "-c", "mesh-host stop --services; rm -rf /var/lib/mesh")
		f.mesh("node", "forget", "again", "-y")
	})
	f.on(f.git, "sh", "-c", line)
	f.on(f.git, "sh", "-c", "mesh-host stop --services; rm -rf /var/lib/mesh")

	refused := func(what string, try func() (string, error)) {
		t.Helper()
		out, err := try()
		if err == nil || !strings.Contains(err.Error(), "mesh node invite again --rejoin") {
			t.Errorf("%s: err = %v, want a refusal that suggests --rejoin\n%s", what, err, out)
		}
	}
	refused("the line, pasted again", func() (string, error) { return f.try(f.git, "sh", "-c", line) })
	refused("another invitation", func() (string, error) { return f.try(f.m1, "mesh", "node", "invite", "again") })
	f.on(f.git, "sh", "-c", f.mesh("node", "invite", "again", "--rejoin"))
	f.until("the machine is the node again", func() bool { return f.node("again").State != api.NodeNeverHeard })
}

// A machine is made from a copy of another's disk.
func TestTwoMachinesWithOneIdentityAreBothNamed(t *testing.T) {
	f := theFleet(t)
	const state = "/var/lib/mesh/host/"
	t.Cleanup(func() {
		f.on(f.git, "sh", "-c", "mesh-host stop; rm -rf /var/lib/mesh")
		f.on(f.m3, "sh", "-c", f.mesh("node", "invite", "m3", "--rejoin"))
		f.mesh("push", "m3", "-y")
		f.whole()
	})
	if out, err := exec.Command("cp", "-a", f.m3.Path("/var/lib/mesh"), f.git.Path("/var/lib/")).CombinedOutput(); err != nil {
		t.Fatalf("copy the disk: %v: %s", err, out)
	}
	// A minute goes by until each has spoken often enough; here they speak more often.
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
	f.on(f.git, "mesh-host", "run", "--detach")
	f.on(f.m3, "sh", "-c", "mesh-host stop; mesh-host run --detach")

	f.until("the node is called cloned", func() bool { return f.node("m3").State == api.NodeCloned })
	said, _ := f.try(f.m1, "mesh", "doctor") // its exit code says that something is wrong
	for _, m := range []string{"m3", f.m3.Address, "git", f.git.Address} {
		if !strings.Contains(said, m) {
			t.Errorf("mesh doctor does not name %s:\n%s", m, said)
		}
	}
}
