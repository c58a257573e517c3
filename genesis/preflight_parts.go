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

func (in *Installer) engineAnswers(ctx context.Context) Check {
	if err := engine.Answers(ctx, in.Engine); err != nil {
		start := "apt-get install docker.io"
		if _, err := exec.LookPath("dockerd"); err == nil {
			start = "systemctl enable --now docker, or dockerd & where there is no systemd"
		}
		return Check{
			Level: Fail, Message: "no container engine answers at " + in.Engine,
			Fix: "start one (" + start + "), or name its socket with --engine",
		}
	}
	return fine("answers at %s", in.Engine)
}

// programs checks what the installation runs, and what it copies.
func (in *Installer) programs() []Check {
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
		missing = append(missing, Check{Level: Fail, Message: "runc is not installed, which BuildKit runs steps with", Fix: "apt-get install runc"})
	}
	for _, program := range installed {
		if !exists(filepath.Join(in.Programs, program)) {
			missing = append(missing, Check{Level: Fail, Message: fmt.Sprintf("%s is not in %s", program, in.Programs), Fix: "make build makes it, --programs names another directory"})
		}
	}
	slices.SortFunc(missing, func(a, b Check) int { return strings.Compare(a.Message, b.Message) })
	if len(missing) == 0 {
		return []Check{fine("%s", strings.Join(append(need, "the mesh's own"), ", "))}
	}
	return missing
}

// images checks that what stands for public images is there, or can be made from this machine's packages.
func (in *Installer) images() Check {
	cache := in.carriedDirectory()
	brought, err := carried.ReadIndex(cache)
	for _, image := range brought {
		err = errors.Join(err, registry.CheckLayout(image.Dir))
	}
	if err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "bring " + cache + " here once more"}
	}
	if len(brought) > 0 {
		return fine("%d are carried in %s", len(brought), cache)
	}
	if _, err := carried.Toolchains(in.Toolchains...); err != nil {
		return Check{Level: Fail, Message: err.Error(), Fix: "correct --toolchains"}
	}
	if err := carried.CheckPackages(in.Foundation == FoundationContainers); err != nil {
		return Check{Level: Fail, Message: "images cannot be assembled: " + err.Error(), Fix: "install it, or name images with --carried"}
	}
	return fine("are made from this machine's packages")
}

// portsFree checks the ports that an earlier run has chosen, and says which a first one would take.
func (in *Installer) portsFree(ctx context.Context) []Check {
	if !local(in.Address) {
		return nil // said already, and nothing can listen there
	}
	recorded, err := portsByName(in.layout())
	if !in.bound() {
		clear(recorded)
		err = nil
	}
	if err != nil {
		return []Check{{Level: Fail, Message: err.Error(), Fix: "remove that file, if nothing runs yet; the ports are chosen anew"}}
	}
	var taken []Check
	for _, name := range slices.Sorted(maps.Keys(recorded)) {
		port := recorded[name]
		if port == 0 || free(in.Address, port) {
			continue
		}
		pid, program := host.Listener(port)
		if in.ours(ctx, pid, port) {
			continue
		}
		taken = append(taken, Check{
			Level: Fail, Message: fmt.Sprintf("port %d, where %s of this mesh listens, is taken by %s", port, name, holder(pid, program)),
			Fix: "end it, and run this again",
		})
	}
	if len(taken) > 0 {
		return taken
	}
	if len(recorded) > 0 {
		return []Check{fine("those of this mesh, %d and above, are free or its own", slices.Min(slices.Collect(maps.Values(recorded))))}
	}
	for _, port := range in.claimed().all() {
		if *port != 0 && !free(in.Address, *port) {
			pid, program := host.Listener(*port)
			taken = append(taken, Check{
				Level: Fail, Message: fmt.Sprintf("port %d, which a module of the foundation claims, is taken by %s", *port, holder(pid, program)),
				Fix: "end it, or give --foundation " + FoundationProcesses + ", which takes any port",
			})
		}
	}
	if len(taken) > 0 {
		return taken
	}
	first := cmp.Or(in.Port, firstPort)
	for port := first; port < first+1000; port++ {
		if !free(in.Address, port) {
			continue
		}
		if port == first {
			return []Check{fine("free from %d", first)}
		}
		pid, program := host.Listener(first)
		return []Check{fine("free from %d; %d is taken by %s", port, first, holder(pid, program))}
	}
	return []Check{{Level: Fail, Message: fmt.Sprintf("none is free between %d and %d", first, first+1000), Fix: "end what listens there; ss -lntp names it"}}
}

// portsByName are the ports that an earlier run has chosen, by what listens there; empty before the first.
func portsByName(l layout) (map[string]int, error) {
	recorded := map[string]int{}
	if err := files.ReadJSON(l.ports(), &recorded); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	return recorded, nil
}

func holder(pid int, program string) string {
	if pid == 0 {
		return "somebody whom this account may not see"
	}
	return fmt.Sprintf("%s (process %d)", program, pid)
}

var containerID = regexp.MustCompile(`[0-9a-f]{64}`)

// ours says whether who listens on a port belongs to this installation: a process that was started with
// its directory, or one of a container of this node.
func (in *Installer) ours(ctx context.Context, pid, port int) bool {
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

// remains looks for what another installation has left here, which this one would meet.
func (in *Installer) remains(ctx context.Context) []Check {
	l := in.layout()
	var found []Check
	config, err := host.LoadConfig(host.NewLayout(l.node()).ConfigFile())
	switch {
	case err == nil && (config.Mesh != in.Mesh || config.Node != in.Node):
		found = append(found, Check{
			Level: Fail, Message: fmt.Sprintf("%s holds node %s of mesh %s", in.Dir, config.Node, config.Mesh),
			Fix: fmt.Sprintf("go on with it by --mesh %s --node %s, or give another --dir", config.Mesh, config.Node),
		})
	case !exists(l.keys("ca.pem")) && (exists(l.path("postgres", "data")) || exists(l.path("registry", "blobs"))):
		found = append(found, Check{
			Level: Fail, Message: in.Dir + " holds the data of a mesh whose keys are gone", Fix: "mesh-genesis uninstall --yes --dir " + in.Dir + " removes it",
		})
	}
	if check, is := in.foreign(); is && len(found) == 0 {
		found = append(found, check)
	}
	found = append(found, in.strangers(ctx)...)
	if other, err := host.LoadConfig(host.NewLayout("").ConfigFile()); err == nil {
		found = append(found, Check{
			Level: Warn, Message: fmt.Sprintf("this machine is already node %s of mesh %s", other.Node, other.Mesh),
			Fix: "leave it so, or end that with: mesh-host stop --services; rm -r /var/lib/mesh/host",
		})
	}
	if len(found) == 0 {
		return []Check{fine("none")}
	}
	return found
}

// foreign finds what has, in a directory without an installation, a name that one uses: it would be written
// to, and go with the installation. A checkout of the mesh has several.
func (in *Installer) foreign() (Check, bool) {
	l := in.layout()
	found := slices.DeleteFunc(slices.Concat(remade, data), func(name string) bool { return !exists(l.path(name)) })
	if others, _ := os.ReadDir(l.path("genesis")); len(others) > 0 {
		found = append(found, "genesis")
	}
	if len(found) == 0 || exists(l.journal()) {
		return Check{}, false
	}
	return Check{
		Level: Fail, Message: fmt.Sprintf("%s has %s, of no installation that is known, which this one would use and remove", in.Dir, strings.Join(found, ", ")),
		Fix: "give another --dir",
	}, true
}

// strangers are containers of a node of this name that another mesh made: they have the names that this
// one's will need.
func (in *Installer) strangers(ctx context.Context) []Check {
	e, err := engine.Open(in.Engine)
	if err != nil {
		return nil // said already
	}
	defer e.Close()
	all, err := e.List(ctx, map[string]string{engine.LabelNode: in.Node})
	if err != nil {
		return nil
	}
	mine := ""
	if exists(in.layout().keys("signing-declaration.pem")) {
		if key, err := signingKey(in.layout().keys("signing-declaration.pem")); err == nil {
			public, _ := key.Public().(ed25519.PublicKey)
			mine = pki.KeyFingerprint(public)
		}
	}
	var names []string
	for _, c := range all {
		if c.Labels[engine.LabelKey] != mine || mine == "" {
			names = append(names, c.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []Check{{
		Level: Fail, Message: fmt.Sprintf("the engine has containers of a node %s of another mesh: %s", in.Node, strings.Join(names, ", ")),
		Fix: "give another --node, or, if that mesh is gone: docker rm -f " + strings.Join(names, " "),
	}}
}
