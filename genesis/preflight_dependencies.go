package genesis

import (
	"cmp"
	"context"
	"crypto/ed25519"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/mesh-control/mesh/internal/buildkitd/pinned"
	"github.com/mesh-control/mesh/internal/carried"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/internal/foundation"
	"github.com/mesh-control/mesh/internal/pki"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/registry"
)

func (in *Installer) checkEngine(ctx context.Context) Check {
	if err := engine.Answers(ctx, in.Engine); err != nil {
		start := "apt-get install docker.io"
		if _, err := exec.LookPath("dockerd"); err == nil {
			start = "systemctl enable --now docker, or without systemd: dockerd &"
		}
		return Check{
			Level: Fail, Message: "no container engine is responding at " + in.Engine,
			Fix: "start one (" + start + "), or pass its socket with --engine",
		}
	}
	return okCheck("responding at %s", in.Engine)
}

// checkPrograms checks for the programs that the installer runs or copies.
func (in *Installer) checkPrograms() []Check {
	var missing []Check
	need := in.sourceTools()
	for _, program := range need {
		if _, err := exec.LookPath(program); err != nil {
			missing = append(missing, Check{Level: Fail, Message: program + " is not installed", Fix: "apt-get install " + map[string]string{"git": "git", "go": "golang"}[program]})
		}
	}
	if in.Foundation == FoundationProcesses {
		need = append(need, "PostgreSQL", "RabbitMQ")
		if _, err := foundation.PostgresBin(); err != nil {
			missing = append(missing, Check{Level: Fail, Message: "PostgreSQL is not installed", Fix: "apt-get install postgresql"})
		}
		if _, err := foundation.BrokerBin(); err != nil {
			missing = append(missing, Check{Level: Fail, Message: "RabbitMQ is not installed", Fix: "apt-get install rabbitmq-server"})
		}
	}
	if _, err := pinned.FindRuntime(); err != nil {
		missing = append(missing, Check{Level: Fail, Message: "runc is not installed; BuildKit requires it", Fix: "apt-get install runc"})
	}
	for _, program := range installedPrograms {
		if !exists(filepath.Join(in.Programs, program)) {
			missing = append(missing, Check{
				Level: Fail, Message: fmt.Sprintf("%s is not in %s", program, in.Programs),
				Fix: "run make build, or pass its directory with --programs",
			})
		}
	}
	slices.SortFunc(missing, func(a, b Check) int { return strings.Compare(a.Message, b.Message) })
	if len(missing) == 0 {
		return []Check{okCheck("%s", strings.Join(append(need, "Mesh binaries"), ", "))}
	}
	return missing
}

// checkImages checks that the carried images are intact, or that images can be assembled from this machine's
// packages.
func (in *Installer) checkImages() Check {
	cache := in.carriedDirectory()
	images, err := carried.ReadIndex(cache)
	for _, image := range images {
		err = errors.Join(err, registry.CheckLayout(image.Dir))
	}
	if err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "copy " + cache + " to this machine again"}
	}
	if len(images) > 0 {
		return okCheck("%d carried images in %s", len(images), cache)
	}
	if _, err := carried.Toolchains(in.Toolchains...); err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "correct --toolchains"}
	}
	if err := carried.CheckPackages(in.Foundation == FoundationContainers); err != nil {
		return Check{Level: Fail, Message: "images cannot be assembled: " + err.Error(), Fix: "install it, or supply images with --carried"}
	}
	return okCheck("will be assembled from this machine's packages")
}

// checkPorts checks the ports recorded by an earlier run. On a first run, it reports where the free ports
// start.
func (in *Installer) checkPorts(ctx context.Context) []Check {
	if !isLocalAddress(in.Address) {
		return nil // checkAddress reports this
	}
	recorded, err := portsByName(in.layout())
	if !in.portsAreFinal() {
		clear(recorded)
		err = nil
	}
	if err != nil {
		return []Check{{Level: Fail, Message: err.Error(), Fix: "if nothing is running yet, remove that file to choose new ports"}}
	}
	var taken []Check
	for _, name := range slices.Sorted(maps.Keys(recorded)) {
		port := recorded[name]
		if port == 0 || isPortFree(in.Address, port) {
			continue
		}
		pid, program := host.Listener(port)
		if in.ownsListener(ctx, pid, port) {
			continue
		}
		taken = append(taken, Check{
			Level: Fail, Message: fmt.Sprintf("port %d, this mesh's %s port, is in use by %s", port, name, describeProcess(pid, program)),
			Fix: "stop that process and retry",
		})
	}
	if len(taken) > 0 {
		return taken
	}
	if len(recorded) > 0 {
		return []Check{okCheck("ports from %d are free or used by this mesh", slices.Min(slices.Collect(maps.Values(recorded))))}
	}
	for _, port := range in.fixedPorts().all() {
		if *port != 0 && !isPortFree(in.Address, *port) {
			pid, program := host.Listener(*port)
			taken = append(taken, Check{
				Level: Fail, Message: fmt.Sprintf("port %d, which a foundation module needs, is in use by %s", *port, describeProcess(pid, program)),
				Fix: "stop that process, or pass --foundation " + FoundationProcesses + ", which can use any port",
			})
		}
	}
	if len(taken) > 0 {
		return taken
	}
	first := cmp.Or(in.Port, firstPort)
	for port := first; port < first+1000; port++ {
		if !isPortFree(in.Address, port) {
			continue
		}
		if port == first {
			return []Check{okCheck("free from %d", first)}
		}
		pid, program := host.Listener(first)
		return []Check{okCheck("free from %d; %d is in use by %s", port, first, describeProcess(pid, program))}
	}
	return []Check{{
		Level: Fail, Message: fmt.Sprintf("no free port between %d and %d", first, first+1000),
		Fix: "stop the processes that use them; list them with ss -lntp",
	}}
}

// portsByName returns the recorded ports by service name. It is empty before the first run.
func portsByName(l layout) (map[string]int, error) {
	recorded := map[string]int{}
	if err := files.ReadJSON(l.portsFile(), &recorded); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return recorded, nil
}

func describeProcess(pid int, program string) string {
	if pid == 0 {
		return "a process that this user cannot inspect"
	}
	return fmt.Sprintf("%s (process %d)", program, pid)
}

var containerID = regexp.MustCompile(`[0-9a-f]{64}`)

// ownsListener reports whether the process listening on port belongs to this installation: it was started
// with the installation's directory, or runs in one of this node's containers.
func (in *Installer) ownsListener(ctx context.Context, pid, port int) bool {
	for _, file := range []string{"cmdline", "environ"} {
		text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/%s", pid, file))
		if strings.Contains(string(text), in.Dir+"/") {
			return true
		}
	}
	e, err := engine.Open(in.Engine)
	if err != nil {
		return false
	}
	defer e.Close()
	container, publishes := e.Publishing(ctx, port)
	if !publishes {
		groups, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid))
		if container, err = e.Inspect(ctx, string(containerID.Find(groups))); err != nil {
			return false
		}
	}
	return container.Labels[engine.LabelNode] == in.Node
}

// checkLeftovers checks for files and containers of another installation that would conflict with this one.
func (in *Installer) checkLeftovers(ctx context.Context) []Check {
	l := in.layout()
	var found []Check
	config, err := host.LoadConfig(host.NewLayout(l.nodeRoot()).ConfigFile())
	switch {
	case err == nil && (config.Mesh != in.Mesh || config.Node != in.Node):
		found = append(found, Check{
			Level: Fail, Message: fmt.Sprintf("%s already contains node %s of mesh %s", in.Dir, config.Node, config.Mesh),
			Fix: fmt.Sprintf("resume it with --mesh %s --node %s, or choose another --dir", config.Mesh, config.Node),
		})
	case !exists(l.keyFile("ca.pem")) && (exists(l.path("postgres", "data")) || exists(l.path("registry", "blobs"))):
		found = append(found, Check{
			Level: Fail, Message: in.Dir + " contains the data of a mesh whose keys are missing",
			Fix: "remove it with: mesh-genesis uninstall --yes --dir " + in.Dir,
		})
	}
	if check, conflict := in.checkConflictingFiles(); conflict && len(found) == 0 {
		found = append(found, check)
	}
	found = append(found, in.checkConflictingContainers(ctx)...)
	if other, err := host.LoadConfig(host.NewLayout("").ConfigFile()); err == nil {
		found = append(found, Check{
			Level: Warn, Message: fmt.Sprintf("this machine is already node %s of mesh %s", other.Node, other.Mesh),
			Fix: "ignore this, or remove that node with: mesh-host stop --services; rm -r /var/lib/mesh/host",
		})
	}
	if len(found) == 0 {
		return []Check{okCheck("none")}
	}
	return found
}

// checkConflictingFiles returns a failed check and true if Dir has no installation but contains paths that
// one would overwrite and later remove. A Mesh checkout has several such paths.
func (in *Installer) checkConflictingFiles() (Check, bool) {
	l := in.layout()
	found := slices.DeleteFunc(slices.Concat(disposablePaths, dataPaths), func(name string) bool { return !exists(l.path(name)) })
	if others, _ := os.ReadDir(l.path("genesis")); len(others) > 0 {
		found = append(found, "genesis")
	}
	if len(found) == 0 || exists(l.journalFile()) {
		return Check{}, false
	}
	return Check{
		Level:   Fail,
		Message: fmt.Sprintf("%s already contains %s, which install would overwrite and uninstall would remove", in.Dir, strings.Join(found, ", ")),
		Fix:     "choose another --dir",
	}, true
}

// checkConflictingContainers looks for containers of another mesh's node with the same name. Their names
// would collide with this node's containers.
func (in *Installer) checkConflictingContainers(ctx context.Context) []Check {
	e, err := engine.Open(in.Engine)
	if err != nil {
		return nil // checkEngine reports this
	}
	defer e.Close()
	all, err := e.List(ctx, map[string]string{engine.LabelNode: in.Node})
	if err != nil {
		return nil
	}
	fingerprint := ""
	if exists(in.layout().keyFile("signing-declaration.pem")) {
		if key, err := loadOrCreateSigningKey(in.layout().keyFile("signing-declaration.pem")); err == nil {
			public, _ := key.Public().(ed25519.PublicKey)
			fingerprint = pki.KeyFingerprint(public)
		}
	}
	var names []string
	for _, c := range all {
		if c.Labels[engine.LabelKey] != fingerprint || fingerprint == "" {
			names = append(names, c.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []Check{{
		Level: Fail, Message: fmt.Sprintf("the engine has containers from node %s of another mesh: %s", in.Node, strings.Join(names, ", ")),
		Fix: "choose another --node or, if that mesh no longer exists, run: docker rm -f " + strings.Join(names, " "),
	}}
}
