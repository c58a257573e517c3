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

// registryAddress is host:port of the registry in use, as the node's host was told.
func (l lab) registryAddress() string {
	l.t.Helper()
	for path, text := range l.credentials(l.builder()) {
		var credential schema.Credential
		if filepath.Base(path) == "artifact-store.json" && json.Unmarshal([]byte(text), &credential) == nil {
			return strings.TrimPrefix(credential.URL, "https://")
		}
	}
	l.t.Fatal("the builder was not told of an artifact-store")
	return ""
}

// Where the registry is comes with the provision alone: the builder's credential, and what the
// declaration tells the host. A registry that is moved has no other place to be corrected in.
func TestS1_141_NoAddressOfTheRegistryIsConfiguredAnywhere(t *testing.T) {
	l := theMesh(t)
	address := l.registryAddress()
	assigned := l.assignments()
	if len(assigned) == 0 {
		t.Fatal("nothing is assigned")
	}
	for _, a := range assigned {
		for name, value := range a.Settings {
			if strings.Contains(value, address) {
				t.Errorf("setting %s of %s holds it: %s", name, a.Module, value)
			}
		}
	}
	for _, module := range []string{"controller", "catalogue", "builder"} {
		c := l.theOne(module)
		if slices.ContainsFunc(slices.Concat(c.Args, c.Config.Cmd, c.Config.Env), func(text string) bool { return strings.Contains(text, address) }) {
			t.Errorf("the container of %s is started with it", module)
		}
	}
	root := filepath.Join(raised.dir, "node")
	provided := filepath.Join(root, "etc/mesh/builder/secrets/artifact-store.json")
	if found := holds(t, filepath.Join(root, "etc"), address, provided); len(found) > 0 {
		t.Errorf("files on the node hold it: %v", found)
	}
	if found := holds(t, filepath.Join("..", "modules"), address); len(found) > 0 {
		t.Errorf("modules hold it: %v", found)
	}
	if text, err := os.ReadFile(provided); err != nil || !strings.Contains(string(text), address) {
		t.Errorf("the provision's credential: %v", err)
	}
}

// The mesh moves into a registry of its own; then nothing but the mesh itself answers, and
// everything is started again. On a machine without internet access, this also shows that the
// mesh needs no public registry.
func TestS1_143_WithItsOwnRegistryAMeshDependsOnNoneItDoesNotRun(t *testing.T) {
	l := theMesh(t)
	script := func(name string) {
		if !t.Run(name, func(t *testing.T) { lab{t}.script(name) }) { // scripts run beside each other, a group of one by itself
			t.FailNow()
		}
	}
	script("registry")
	raisedOn := l.process(filepath.Join(raised.dir, "programs", "mesh-registry"))
	signal := func(s syscall.Signal) {
		if err := syscall.Kill(raisedOn, s); err != nil {
			t.Fatal(err)
		}
	}
	signal(syscall.SIGSTOP)
	defer signal(syscall.SIGCONT)
	for _, module := range []string{"registry", "controller", "catalogue", "builder"} {
		l.command("docker", "restart", l.theOne(module).ID)
	}
	l.until("the builder takes work again", func() bool {
		out, err := l.try("mesh", "builder", "ls")
		return err == nil && strings.Contains(out, "taking work")
	})
	script("alone")
	signal(syscall.SIGCONT)
	script("back")
}

// process is the id of the one process that runs a program.
func (l lab) process(program string) int {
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
	l.t.Fatalf("nothing runs %s", program)
	return 0
}
