package lab

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"sync"

	"github.com/mesh-control/mesh/internal/lock"
)

// Root is the directory that contains one subdirectory per lab.
const Root = "/var/tmp/mesh-lab"

// Lab is a group of simulated machines. It may or may not be running.
type Lab struct {
	Name string
	Out  io.Writer // receives progress messages

	outMu sync.Mutex // guards Out, because machines start concurrently

	dir       string
	net       network
	ownerLock *os.File // file lock that ties the lab to this process's lifetime; nil unless Config.Owned is set
}

// Config configures [Up].
type Config struct {
	Name     string
	Machines int    // minimum number of machines
	Programs string // directory of Mesh binaries; "" compiles them from Checkout
	Checkout string // Mesh checkout; "" means the working directory
	Owned    bool   // stop the lab when this process exits
	Out      io.Writer

	// System is a root file system whose /usr, /etc and /var the machines use, such as another Debian
	// release. "" means this machine's. A change takes effect when a machine next boots.
	System string
	// Shared lists directories of this machine that the machines mount, writable, at the same paths.
	Shared []string
}

var namePattern = regexp.MustCompile(`^[a-z][a-z0-9-]{0,30}$`)

// Named returns a handle for the named lab, which need not exist.
func Named(name string) (*Lab, error) {
	if !namePattern.MatchString(name) {
		return nil, fmt.Errorf("invalid lab name %q: use lowercase letters, digits and -", name)
	}
	return &Lab{Name: name, Out: io.Discard, dir: filepath.Join(Root, name)}, nil
}

// Open returns an existing lab.
func Open(name string) (*Lab, error) {
	l, err := Named(name)
	if err != nil {
		return nil, err
	}
	l.net, err = readNetwork(l.dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("there is no lab %s; create it with `mesh-lab up`", name)
	}
	return l, err
}

// Up creates a lab and starts its machines. If the lab already exists, Up starts its stopped machines and
// adds machines until there are c.Machines.
func Up(ctx context.Context, c Config) (*Lab, error) {
	if os.Getuid() != 0 {
		return nil, errors.New("a lab requires root to create namespaces")
	}
	l, err := Named(c.Name)
	if err != nil {
		return nil, err
	}
	if c.Out != nil {
		l.Out = c.Out
	}
	if err := removeOrphanedLabs(ctx); err != nil {
		return nil, err
	}
	unlock, err := l.acquireLock()
	if err != nil {
		return nil, err
	}
	defer unlock()
	if c.Owned {
		if l.ownerLock, err = lockLabForThisProcess(l.dir); err != nil {
			return nil, err
		}
	}
	if err := l.installPrograms(ctx, c); err != nil {
		return nil, err
	}
	if err := l.configureSystem(c); err != nil {
		return nil, err
	}
	if l.net, err = ensureNetwork(ctx, l.dir, l.Name); err != nil {
		return nil, err
	}
	return l, l.ensureMachines(ctx, c.Machines)
}

// ensureMachines starts all existing machines, and adds new ones up to the given count.
func (l *Lab) ensureMachines(ctx context.Context, machines int) error {
	wanted := l.Machines()
	for i := 1; i <= machines; i++ {
		if m := l.machineByNumber(i); !slices.ContainsFunc(wanted, func(x *Machine) bool { return x.Name == m.Name }) {
			wanted = append(wanted, m)
		}
	}
	if !slices.ContainsFunc(wanted, func(m *Machine) bool { return m.Name == gitName }) {
		wanted = append(wanted, l.machineByNumber(0))
	}
	return l.startMachines(ctx, wanted)
}

// logf writes a line to Out.
func (l *Lab) logf(format string, args ...any) {
	l.outMu.Lock()
	defer l.outMu.Unlock()
	fmt.Fprintf(l.Out, format+"\n", args...)
}

// acquireLock prevents other processes from starting or removing the lab until unlock is called.
func (l *Lab) acquireLock() (unlock func(), err error) {
	// Mode 0711 lets servers that run as other users reach their directories.
	for _, dir := range []string{Root, l.dir} {
		if err := os.MkdirAll(dir, 0o711); err != nil {
			return nil, err
		}
	}
	lockFile, err := lock.Exclusive(filepath.Join(l.dir, "lock"))
	if errors.Is(err, lock.ErrHeld) {
		return nil, fmt.Errorf("lab %s is being started or removed by another process", l.Name)
	}
	if err != nil {
		return nil, err
	}
	return func() { lockFile.Close() }, nil
}

// listLabs returns the names of all labs on this machine.
func listLabs() []string {
	var found []string
	entries, _ := os.ReadDir(Root)
	for _, entry := range entries {
		if entry.IsDir() {
			found = append(found, entry.Name())
		}
	}
	return found
}
