package genesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
)

// Installer installs a mesh on this machine. If Dir already contains an installation, Mesh, Node, Address,
// Engine and Foundation default to that installation's values.
type Installer struct {
	Dir      string // installation directory
	Mesh     string // name of the mesh; default "mesh"
	Node     string // node name of this machine; default "n1"
	Address  string // IP address at which containers and other machines reach this one; default is the engine's bridge
	Engine   string // container engine socket as unix:///path; default is Docker's
	Source   string // path or URL of a Mesh checkout, or of a repository created by [AssembleSource]
	Programs string // directory that contains the Mesh binaries
	Carried  string // air-gap bundle, and cache of locally assembled images; default Dir/carried
	Port     int    // lowest port to use; default 7400
	Out      io.Writer
	// Foundation selects how the registry, PostgreSQL and the broker run: FoundationProcesses or
	// FoundationContainers. The default is containers if their images were carried, and processes otherwise.
	Foundation string
	// Marks tags every child of this process, so that the next run can terminate any that outlive it. It
	// affects the whole process, so set it only in a dedicated installer program.
	Marks bool
	// Offline also maps locally assembled images to their public names, such as busybox:1.35. Installing from
	// a carried directory implies it.
	Offline bool
	// Toolchains lists the languages besides Go whose images are assembled from this machine's packages.
	Toolchains []string

	environment []string // for the Mesh programs that the installer runs; nil inherits this process's

	ports             ports
	keys              *keys
	bootstrapRegistry *registryProcess // nil when not running
	publishURL        string           // URL of the registry that the installer publishes to

	toolchains     map[string]string // imported toolchain images, by language
	machineGoProxy string            // for the installer's own builds
	adoptedGoProxy string            // for the builder's setting: machineGoProxy, unless it contains credentials
}

// installedPrograms are the binaries copied into the installation.
var installedPrograms = []string{"mesh-host", "mesh-registry", "mesh-genesis"}

func (in *Installer) layout() layout { return layout{in.Dir} }

// resolveDir makes in.Dir absolute, and checks that it or its nearest existing ancestor is a directory.
func (in *Installer) resolveDir() (err error) {
	if in.Dir, err = filepath.Abs(in.Dir); err != nil {
		return err
	}
	info, err := os.Stat(nearestExistingPath(in.Dir))
	if err != nil {
		return err
	}
	if !info.IsDir() {
		return fmt.Errorf("%s is not a directory; choose another --dir", nearestExistingPath(in.Dir))
	}
	return nil
}

// nearestExistingPath returns dir if it exists, or else its nearest existing ancestor.
func nearestExistingPath(dir string) string {
	for !exists(dir) {
		dir = filepath.Dir(dir)
	}
	return dir
}

// restoreStateFile returns the path of a file that exists only if the installation comes from a backup.
func (in *Installer) restoreStateFile() string { return in.layout().path("genesis", "restore.json") }

// Install runs all installation phases. It is safe to run again after success, failure or interruption.
func (in *Installer) Install(ctx context.Context) error {
	if err := in.resolveDir(); err != nil {
		return err
	}
	if exists(in.restoreStateFile()) && !exists(in.handOverFile()) {
		return fmt.Errorf("a restore is unfinished in %s: run mesh-genesis restore again with the same file, "+
			"or discard it with mesh-genesis uninstall", in.Dir)
	}
	if err := errors.Join(in.applyDefaults(), in.chooseFoundation()); err != nil {
		return err
	}
	if err := in.checkBeforeFirstRun(ctx); err != nil {
		return err
	}
	unlock, err := in.startRun(ctx)
	if err != nil {
		return err
	}
	defer unlock()
	defer in.stopBootstrapRegistry()
	return in.runPhases(ctx, in.phases())
}

func (in *Installer) phases() []phase {
	return []phase{
		{"preflight", in.runPreflight},
		{"keys", in.installKeysAndPrograms},
		{"registry", in.ensureRegistry},
		{"carry", in.importCarried},
		{"source", in.fetchSource},
		{"init build", in.initBuild},
		{"foundation", in.startFoundation},
		{"database", in.prepareDatabase},
		{"hand-over", in.handOver},
		{"watch", in.awaitCatalogue},
		{"builder", in.assignBuilder},
		{"proof", in.verifyImages},
	}
}

func (in *Installer) installKeysAndPrograms(context.Context) (string, error) {
	l := in.layout()
	k, err := loadOrCreateKeys(l, in.Mesh)
	if err != nil {
		return "", err
	}
	in.keys = k
	if in.Foundation == FoundationContainers {
		if err := k.issueModuleCertificates(l, in.Node, in.listenIPs()); err != nil {
			return "", err
		}
	}
	if err := k.writeOperatorContext(l, in.Mesh, in.controllerURL()); err != nil {
		return "", err
	}
	for _, program := range installedPrograms {
		if err := installProgram(filepath.Join(in.Programs, program), l.programFile(program)); err != nil {
			return "", err
		}
	}
	if err := os.MkdirAll(l.nodePath(repositories), 0o755); err != nil {
		return "", err
	}
	return "CA, declaration key, operator credential (operator.json)", in.writeAddresses()
}

// writeAddresses writes the installation's addresses and ports to addresses.sh, for scripts to source.
func (in *Installer) writeAddresses() error {
	text := fmt.Sprintf("address=%s\ngit_url=%s\nrepositories='%s'\ncontroller_port=%d\nproxy_port=%d\n",
		in.Address, in.gitURL(), in.layout().nodePath(repositories), in.ports.Controller, in.ports.Proxy)
	return writeFile(in.layout().path("addresses.sh"), []byte(text), 0o644)
}

// installProgram replaces a binary by rename, so that a running copy is not affected.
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
	return filepath.Join(in.layout().nodePath(repositories), "mesh.git")
}
func (in *Installer) listenAddresses(port int) []string {
	addresses := []string{fmt.Sprintf("127.0.0.1:%d", port)}
	if in.Address != "127.0.0.1" {
		addresses = append(addresses, fmt.Sprintf("%s:%d", in.Address, port))
	}
	return addresses
}

func (in *Installer) listenIPs() []string {
	if in.Address == "127.0.0.1" {
		return []string{"127.0.0.1"}
	}
	return []string{"127.0.0.1", in.Address}
}
