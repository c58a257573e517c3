package e2e

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/mesh-control/mesh/schema"
)

// registryAddress returns the active registry's host:port from the builder's credential.
func (l testMesh) registryAddress() string {
	l.t.Helper()
	for path, text := range l.mountedSecrets(l.builderContainer()) {
		var credential schema.Credential
		if filepath.Base(path) == "artifact-store.json" && json.Unmarshal([]byte(text), &credential) == nil {
			return strings.TrimPrefix(credential.URL, "https://")
		}
	}
	l.t.Fatal("the builder has no artifact-store credential")
	return ""
}

// The registry's address appears only in the builder's credential and the host's declaration, so moving the
// registry requires no other change.
func TestRegistryAddressIsNotHardCoded(t *testing.T) {
	l := sharedMesh(t)
	address := l.registryAddress()
	assigned := l.listAssignments()
	if len(assigned) == 0 {
		t.Fatal("nothing is assigned")
	}
	for _, a := range assigned {
		for name, value := range a.Settings {
			if strings.Contains(value, address) {
				t.Errorf("setting %s of %s contains the registry address: %s", name, a.Module, value)
			}
		}
	}
	for _, module := range []string{"controller", "catalogue", "builder"} {
		c := l.onlyContainer(module)
		if slices.ContainsFunc(slices.Concat(c.Args, c.Config.Cmd, c.Config.Env), func(text string) bool { return strings.Contains(text, address) }) {
			t.Errorf("arguments or environment of %s contain the registry address", module)
		}
	}
	root := filepath.Join(shared.dir, "node")
	provided := filepath.Join(root, "etc/mesh/builder/secrets/artifact-store.json")
	if found := filesContaining(t, filepath.Join(root, "etc"), address, provided); len(found) > 0 {
		t.Errorf("files on the node contain the registry address: %v", found)
	}
	if found := filesContaining(t, filepath.Join("..", "modules"), address); len(found) > 0 {
		t.Errorf("module sources contain the registry address: %v", found)
	}
	if text, err := os.ReadFile(provided); err != nil || !strings.Contains(string(text), address) {
		t.Errorf("the builder's credential lacks the registry address: %v", err)
	}
}

// The test switches the mesh from the installer's registry to the registry module, suspends the installer's
// registry, and restarts the control plane. On a machine without internet access, this also shows that the
// mesh needs no public registry.
func TestLongMeshNeedsOnlyItsRegistryModule(t *testing.T) {
	l := sharedMesh(t)
	script := func(name string) {
		if !t.Run(name, func(t *testing.T) { testMesh{t}.runScript(name) }) { // the script runs as a parallel subtest, so wrap it in t.Run to wait for it
			t.FailNow()
		}
	}
	script("registry")
	originalRegistry := l.findPID(filepath.Join(shared.dir, "programs", "mesh-registry"))
	signal := func(s syscall.Signal) {
		if err := syscall.Kill(originalRegistry, s); err != nil {
			t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP)
	defer signal(syscall.SIGCONT)
	for _, module := range []string{"registry", "controller", "catalogue", "builder"} {
		l.mustRun("docker", "restart", l.onlyContainer(module).ID)
	}
	l.waitFor("the builder reconnects", func() bool {
		out, err := l.tryRun("mesh", "builder", "ls")
		return err == nil && strings.Contains(out, "  connected  ")
	})
	script("registry_only")
	signal(syscall.SIGCONT)
	script("registry_move_back")
}

// findPID returns the PID of the process that runs program.
func (l testMesh) findPID(program string) int {
	l.t.Helper()
	links, err := filepath.Glob("/proc/[0-9]*/exe")
	if err != nil {
		l.t.Fatal(err)
	}
	for _, link := range links {
		if at, err := os.Readlink(link); err == nil && at == program {
			pid, err := strconv.Atoi(filepath.Base(filepath.Dir(link)))
			if err != nil {
				l.t.Fatal(err)
			}
			return pid
		}
	}
	l.t.Fatalf("no process is running %s", program)
	return 0
}
