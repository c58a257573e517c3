package guards

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/mesh-control/mesh/internal/test/golden"
	"github.com/mesh-control/mesh/reconcile/placement"
)

const module = "github.com/mesh-control/mesh/"

// onlyImportedBy restricts which packages may import a library directly. A trailing slash
// includes subpackages. Test files are exempt.
var onlyImportedBy = []struct {
	imported string
	by       []string
	why      string
}{
	{"github.com/compose-spec/compose-go/v2", []string{"internal/project/composefile", "reconcile/host"},
		"one package reads Compose files, and the host their env files"},
	{"github.com/moby/buildkit/client", []string{"builder/internal/"}, "only the builder talks to buildkitd"},
	{"github.com/jackc/pgx/v5", []string{"catalogue/", "reconcile/", "internal/store", "internal/work", "internal/test/testenv",
		"genesis/", "internal/programs/postgres"},
		"the database belongs to catalogue and controller; genesis and the provisioner create roles"},
	{"github.com/rabbitmq/amqp091-go", []string{"internal/bus"}, "one package speaks AMQP"},
	{"github.com/google/go-containerregistry", []string{"registry/", "builder/internal/", "internal/install/carried"},
		"one package speaks OCI; carried images are written as layouts"},
	{"github.com/distribution/distribution/v3", []string{"registry/server"}, "registry clients must not link the server"},
	{"github.com/go-git/go-git/v5", []string{"internal/git", "catalogue/source/", "builder/clone", "internal/git/upload", "internal/git/worktree"},
		"one package speaks git; two read what it fetched, and two turn a directory into a commit"},
	{"github.com/coreos/go-systemd/v22", []string{"reconcile/host/systemd"}, "one package speaks to systemd"},
	{"github.com/moby/moby", []string{"builder/engine/", "reconcile/host/engine/", "builder/buildertest"}, "engines are used through one interface"},
	{"github.com/insomniacslk/dhcp", []string{"cmd/mesh-netboot/internal/netboot/"}, "only a site speaks DHCP"},
	{"github.com/pin/tftp/v3", []string{"cmd/mesh-netboot/internal/netboot/"}, "only a site speaks TFTP"},
	{"github.com/stmcginnis/gofish", []string{"cmd/mesh-netboot/internal/netboot/"}, "only a site calls BMCs"},
	{"github.com/bougou/go-ipmi", []string{"cmd/mesh-netboot/internal/netboot/"}, "only a site calls BMCs"},
	{"github.com/diskfs/go-diskfs", []string{"cmd/mesh-netboot/internal/netboot/"}, "only the ramdisk writes partitions"},
	{"github.com/charmbracelet", []string{"reconcile/internal/observe/dashboard/screen"}, "one package guards the terminal emulator against its input"},
	{"charm.land/cvt", []string{"reconcile/internal/observe/dashboard/screen"}, "one package guards the terminal emulator against its input"},
	{"github.com/coder/websocket", []string{"reconcile/internal/observe/dashboard"}, "only the dashboard's terminal uses WebSockets"},
}

var terminalLibraries = []string{"charm.land/cvt", "github.com/charmbracelet", "github.com/coder/websocket"}

// neverLinks lists the packages that each package must not import, directly or indirectly.
var neverLinks = []struct {
	from      string
	forbidden []string
	why       string
}{
	{"schema", []string{module}, "every program imports schema"},
	{"internal/git/giturl", []string{module, "github.com/go-git/go-git/v5"}, "formatting a URL must not link go-git"},
	{"reconcile/compose", []string{"github.com/jackc/pgx/v5", "github.com/rabbitmq/amqp091-go", module + "internal/"}, "composition does no I/O"},
	{"reconcile/host", []string{"github.com/jackc/pgx/v5"}, "a host has no database"},
	{"reconcile/placement", []string{module, "github.com/jackc/pgx/v5", "net"}, "placement is a pure function"},
	{"cmd/mesh-host", []string{"github.com/jackc/pgx/v5", "github.com/distribution/distribution/v3"},
		"a host has no database and no registry, and runs on every machine"},
	{"cmd/mesh-host", terminalLibraries, "the controller emulates the dashboard's terminal"},
	{"cmd/mesh", terminalLibraries, "the command line uses the operator's own terminal"},
	{"cmd/mesh-ingress", []string{module + "schema", module + "reconcile"}, "the ingress stays small, and serves without the control plane"},
	{"cmd/mesh-builder", []string{"github.com/jackc/pgx/v5"}, "a builder has no database"},
	{"cmd/mesh", []string{
		"github.com/jackc/pgx/v5", "github.com/rabbitmq/amqp091-go", "github.com/moby/moby", module + "registry",
	}, "the command line speaks HTTPS to the controller only"},
	{"cmd/mesh-controller", []string{module + "builder/engine", module + "builder/internal", module + "reconcile/host", "github.com/moby/moby"},
		"the controller neither builds nor uses a container engine"},
	{"cmd/mesh-controller", []string{
		module + "builder/clone", module + "builder/inspect", module + "builder/plan",
		module + "internal/project/format", module + "internal/project/scaffold",
	}, "the controller holds the mesh's keys, so a builder fetches and reads projects"},
}

type goPackage struct {
	ImportPath string
	Name       string
	GoFiles    []string // without test files
	Imports    []string
	Deps       []string
}

var listPackagesOnce = sync.OnceValues(func() (map[string]goPackage, error) {
	var stderr bytes.Buffer
	list := exec.Command("go", "list", "-json=ImportPath,Name,GoFiles,Imports,Deps", "./...")
	list.Stderr = &stderr
	out, err := list.Output()
	if err != nil {
		return nil, fmt.Errorf("%w\n%s", err, &stderr)
	}
	found := map[string]goPackage{}
	for decoder := json.NewDecoder(bytes.NewReader(out)); decoder.More(); {
		var p goPackage
		if err := decoder.Decode(&p); err != nil {
			return nil, err
		}
		found[strings.TrimPrefix(p.ImportPath, module)] = p
	}
	return found, nil
})

// listPackages returns the module's packages by their path within it. Tests share the result and must not modify it.
func listPackages(t *testing.T) map[string]goPackage {
	t.Helper()
	all, err := listPackagesOnce()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	return all
}

func matchesPattern(name, pattern string) bool {
	return name == strings.TrimSuffix(pattern, "/") || (strings.HasSuffix(pattern, "/") && strings.HasPrefix(name, pattern))
}

func matchesAny(name string, patterns []string) bool {
	return slices.ContainsFunc(patterns, func(pattern string) bool { return matchesPattern(name, pattern) })
}

func TestImports(t *testing.T) {
	all := listPackages(t)
	for _, row := range onlyImportedBy {
		for name, p := range all {
			allowed := matchesAny(name, row.by)
			for _, imported := range p.Imports {
				if !allowed && (imported == row.imported || strings.HasPrefix(imported, row.imported+"/")) {
					t.Errorf("%s imports %s: %s", name, imported, row.why)
				}
			}
		}
	}
	for _, row := range neverLinks {
		p, ok := all[row.from]
		if !ok {
			t.Errorf("there is no package %s; the table is out of date", row.from)
		}
		for _, dep := range p.Deps {
			for _, forbidden := range row.forbidden {
				if dep == forbidden || strings.HasPrefix(dep, strings.TrimSuffix(forbidden, "/")+"/") {
					t.Errorf("%s links %s: %s", row.from, dep, row.why)
				}
			}
		}
	}
}

// meshDependencies returns the Mesh packages that p links and that match one of the patterns.
func meshDependencies(p goPackage, patterns ...string) (found []string) {
	for _, dep := range p.Deps {
		if name, ok := strings.CutPrefix(dep, module); ok && matchesAny(name, patterns) {
			found = append(found, name)
		}
	}
	return found
}

// The top-level internal directory is shared by all components, so it must not depend on any of them.
func TestSharedPackagesLinkNoComponent(t *testing.T) {
	components := []string{"reconcile/", "builder/", "registry/", "catalogue/", "genesis/", "controller/", "cmd/"}
	for name, p := range listPackages(t) {
		if !matchesPattern(name, "internal/") || matchesPattern(name, "internal/test/") {
			continue
		}
		if found := meshDependencies(p, components...); found != nil {
			t.Errorf("%s links %q; pass in what it needs, or move that into internal/", name, found)
		}
	}
}

// The controller links the packages that fetch repositories and load Compose files, but only to validate an operator's input.
func TestControllerNeitherFetchesNorLoadsProjects(t *testing.T) {
	all, allowed := listPackages(t), []string{"git.CheckCredential", "composefile.ParseEnvFile"}
	// neverLinks would also match the packages below it, some of which the controller needs.
	if found := meshDependencies(all["cmd/mesh-controller"], "internal/project"); found != nil {
		t.Errorf("the controller links %q, which reads projects; send a builder an inspection job instead", found)
	}
	use := regexp.MustCompile(`\b(git|composefile)\.[A-Z]\w*`)
	for _, name := range meshDependencies(all["cmd/mesh-controller"], "reconcile/", "controller/") {
		if slices.Contains(all[name].Imports, module+"catalogue/source") {
			t.Errorf("%s imports catalogue/source, which fetches repositories", name)
		}
		for _, file := range all[name].GoFiles {
			for _, used := range use.FindAllString(golden.Read(t, filepath.Join(name, file)), -1) {
				if !slices.Contains(allowed, used) {
					t.Errorf("%s/%s uses %s, want only %q; send a builder an inspection job instead", name, file, used, allowed)
				}
			}
		}
	}
}

// testSupport lists the packages that exist only for tests.
var testSupport = []string{
	"internal/test/", "internal/lab/labtest", "builder/internal/carriedtest",
	"builder/buildertest", "reconcile/reconciletest", "reconcile/simulator", "registry/registrytest",
}

func TestProductLinksNoTestSupport(t *testing.T) {
	for name, p := range listPackages(t) {
		if found := meshDependencies(p, testSupport...); found != nil && !matchesAny(name, testSupport) {
			t.Errorf("%s links %q, which only tests may use", name, found)
		}
	}
}

const publicPackagesFile = "internal/test/guards/testdata/public-packages.txt"

// Once released, a package that other modules can import must stay compatible. The list is not generated, so that a
// package becomes public only on purpose.
func TestPublicPackagesAreListed(t *testing.T) {
	const file = publicPackagesFile
	listed := strings.Fields(golden.Read(t, file))
	var public []string
	for _, p := range listPackages(t) {
		// The pattern ./... already omits testdata.
		if p.Name != "main" && len(p.GoFiles) > 0 && !slices.Contains(strings.Split(p.ImportPath, "/"), "internal") {
			public = append(public, p.ImportPath)
		}
	}
	for _, name := range public {
		if !slices.Contains(listed, name) {
			t.Errorf("%s is public; move it under an internal directory, or add it to %s if plugins need it", name, file)
		}
	}
	for _, name := range listed {
		if !slices.Contains(public, name) {
			t.Errorf("%s is in %s, but can no longer be imported", name, file)
		}
	}
}

// contract lists the Mesh packages that an extension may import.
var contract = []string{module + "reconcile/extension", module + "reconcile/api", module + "reconcile/command", module + "schema"}

// These built-in extensions use only the API that is available to plugins.
func TestExtensionsImportOnlyTheContract(t *testing.T) {
	all := listPackages(t)
	for _, name := range []string{
		"model/nodehealth", "access/tenancy", "access/approvals", "access/iam", "events/events", "observe/drift",
		"access/audit", "access/auditsinks",
	} {
		p, ok := all["reconcile/internal/"+name]
		if !ok {
			t.Errorf("there is no package reconcile/internal/%s", name)
		}
		for _, imported := range p.Imports {
			if strings.HasPrefix(imported, module) && !slices.Contains(contract, imported) {
				t.Errorf("%s imports %s, which is outside the public contract", name, imported)
			}
		}
	}
}

// The scheduler's placement functions must be pure, so they receive no context.Context, clock or database
// transaction.
func TestPlacementCannotDoIO(t *testing.T) {
	for _, imported := range listPackages(t)["reconcile/placement"].Imports {
		if slices.Contains([]string{"os", "net", "net/http", "database/sql", "crypto/rand", "log/slog"}, imported) || strings.HasPrefix(imported, module) {
			t.Errorf("reconcile/placement imports %s", imported)
		}
	}
	for _, hook := range []reflect.Type{reflect.TypeFor[placement.Filter](), reflect.TypeFor[placement.Scorer](), reflect.TypeFor[placement.Picker]()} {
		for i := range hook.NumField() {
			if f := hook.Field(i).Type; f.Kind() == reflect.Func &&
				slices.ContainsFunc(slices.Collect(f.Ins()), func(in reflect.Type) bool { return in.Kind() == reflect.Interface }) {
				t.Errorf("%s receives an interface value, which could do I/O", hook)
			}
		}
	}
}

// Package compose must not import I/O packages. Only direct imports are checked, because compose depends on
// CUE, which imports net.
func TestComposeCannotDoIO(t *testing.T) {
	for _, imported := range listPackages(t)["reconcile/compose"].Imports {
		if slices.Contains([]string{"os", "os/exec", "net", "net/http", "time", "math/rand", "math/rand/v2"}, imported) {
			t.Errorf("reconcile/compose imports %s: composition does no I/O and has no clock", imported)
		}
	}
}
