package genesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Installer raises one mesh on this machine.
type Installer struct {
	Dir      string // everything of the installation lies here
	Mesh     string // the mesh's name; "" is what an installation that is there has, as with the next three, else "mesh"
	Node     string // this machine's name in it; "" is "n1"
	Address  string // where this machine is reached by containers and other machines; "" finds the engine's bridge
	Engine   string // unix:///path of the container engine's socket; "" is Docker's
	Source   string // what the mesh's own modules are built from: a checkout, what [AssembleSource] made of one, or the address of either
	Programs string // directory of the mesh's programs
	Carried  string // what was brought for a machine that reaches nothing, and the cache of images made here; "" is Dir/carried
	Port     int    // the first that may be taken; 0 is 7400
	Out      io.Writer
	// Foundation is what registry, PostgreSQL and broker run as: FoundationProcesses or
	// FoundationContainers; "" is what an installation that is there has, else containers where
	// their images were carried.
	Foundation string
	// Marks has everything this process starts be known as the installation's, so that the next run
	// can end what outlives this one. It is for a program that does nothing else.
	Marks bool
	// Offline makes locally assembled images answer for their public names too, such as busybox:1.35.
	// Installing from a carried directory implies it.
	Offline bool
	// Toolchains lists the languages besides Go whose images are assembled from this machine's packages.
	Toolchains []string

	environment []string // of the mesh's programs; nil is this process's

	ports ports
	keys  *keys
	seed  *seed  // nil while no registry of the installer's own runs
	store string // address of the registry that is published into

	toolchains     map[string]string // imported toolchain images, by language
	machineGoProxy string            // for the installer's own builds
	adoptedGoProxy string            // for the builder's setting: machineGoProxy, unless it contains credentials
}

// installed are the programs that the installation keeps.
var installed = []string{"mesh-host", "mesh-registry", "mesh-genesis"}

func (in *Installer) layout() layout { return layout{in.Dir} }

// locate makes the directory's name one that holds wherever a program stands, and looks whether it can be
// an installation's.
func (in *Installer) locate() (err error) {
	if in.Dir, err = filepath.Abs(in.Dir); err != nil {
		return err
	}
	info, err := os.Stat(above(in.Dir))
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is no directory; give another --dir", above(in.Dir))
	}
	return nil
}

// above is the directory itself, or what there is of those it is to be made in.
func above(dir string) string {
	for !exists(dir) {
		dir = filepath.Dir(dir)
	}
	return dir
}

// restoration is the file of a directory whose mesh was raised from a backup.
func (in *Installer) restoration() string { return in.layout().path("genesis", "restore.json") }

// Install runs every phase. It may be run again after any end.
func (in *Installer) Install(ctx context.Context) error {
	if err := in.locate(); err != nil {
		return err
	}
	if exists(in.restoration()) && !exists(in.adopted()) {
		return fmt.Errorf("a mesh is being restored in %s: run mesh-genesis restore again, with the same file, or take away what there is of it with mesh-genesis uninstall", in.Dir)
	}
	if err := errors.Join(in.asBefore(), in.chooseFoundation()); err != nil {
		return err
	}
	if err := in.mayBegin(ctx); err != nil {
		return err
	}
	end, err := in.begin(ctx)
	if err != nil {
		return err
	}
	defer end()
	defer in.removeSeed()
	return in.runPhases(ctx, in.phases())
}

func (in *Installer) phases() []phase {
	return []phase{
		{"preflight", in.preflight},
		{"keys", in.makeKeys},
		{"registry", in.raiseRegistry},
		{"carry", in.carry},
		{"source", in.fetchSource},
		{"init build", in.initBuild},
		{"foundation", in.raiseFoundation},
		{"database", in.prepareDatabase},
		{"hand-over", in.handOver},
		{"watch", in.watchSource},
		{"builder", in.assignBuilder},
		{"proof", in.prove},
	}
}

func (in *Installer) makeKeys(context.Context) (string, error) {
	l := in.layout()
	k, err := makeKeys(l, in.Mesh)
	if err != nil {
		return "", err
	}
	in.keys = k
	if in.Foundation == FoundationContainers {
		if err := k.moduleCertificates(l, in.Node, in.hosts()); err != nil {
			return "", err
		}
	}
	if err := k.writeOperator(l, in.Mesh, in.controllerURL()); err != nil {
		return "", err
	}
	for _, program := range installed {
		if err := installProgram(filepath.Join(in.Programs, program), l.program(program)); err != nil {
			return "", err
		}
	}
	if err := os.MkdirAll(l.machine(repositories), 0o755); err != nil {
		return "", err
	}
	return "authority, declaration key, operator credential (operator.json)", in.writeAddresses()
}

// writeAddresses leaves, for scripts, where things are.
func (in *Installer) writeAddresses() error {
	text := fmt.Sprintf("address=%s\ngit_url=%s\nrepositories='%s'\ncontroller_port=%d\nproxy_port=%d\n",
		in.Address, in.gitURL(), in.layout().machine(repositories), in.ports.Controller, in.ports.Proxy)
	return writeFile(in.layout().path("addresses.sh"), []byte(text), 0o644)
}

// installProgram replaces a program by rename, so that one that runs keeps running.
func installProgram(from, to string) error {
	text, err := os.ReadFile(from)
	if err != nil {
		return err
	}
	return writeFile(to, text, 0o755)
}

func (in *Installer) controllerURL() string {
	return fmt.Sprintf("https://%s:%d", in.Address, in.ports.Controller)
}

func (in *Installer) gitURL() string { return fmt.Sprintf("http://%s:%d", in.Address, in.ports.Git) }

func (in *Installer) sourceURL() string { return in.gitURL() + "/mesh.git" }
func (in *Installer) sourceDir() string {
	return filepath.Join(in.layout().machine(repositories), "mesh.git")
}
func (in *Installer) listen(port int) []string {
	addresses := []string{fmt.Sprintf("127.0.0.1:%d", port)}
	if in.Address != "127.0.0.1" {
		addresses = append(addresses, fmt.Sprintf("%s:%d", in.Address, port))
	}
	return addresses
}

func (in *Installer) hosts() []string {
	if in.Address == "127.0.0.1" {
		return []string{"127.0.0.1"}
	}
	return []string{"127.0.0.1", in.Address}
}
