package genesis

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/mesh-control/mesh/builder/engine"
	"github.com/mesh-control/mesh/builder/toolchain"
	"github.com/mesh-control/mesh/reconcile/host"
	hostengine "github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/systemd"
)

// ErrEngineGone means that containers or images could not be removed because the container engine is
// unreachable.
var ErrEngineGone = errors.New("the container engine is not responding")

// Uninstall stops and removes the complete or partial installation in dir. It leaves files that it did not
// create, such as an engine's data or a user's clone. It is idempotent, and can be run again after an
// interruption.
func Uninstall(ctx context.Context, dir string, out io.Writer) error {
	return uninstall(ctx, dir, false, out)
}

// UninstallKeepingData is like [Uninstall], but retains the keys and the data of the mesh and its modules. A
// later installation in the same directory reuses them.
func UninstallKeepingData(ctx context.Context, dir string, out io.Writer) error {
	return uninstall(ctx, dir, true, out)
}

func uninstall(ctx context.Context, dir string, keepData bool, out io.Writer) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	in := &Installer{Dir: dir, Out: out}
	if !exists(in.layout().journalFile()) {
		fmt.Fprintf(out, "there is no installation in %s; nothing to do\n", dir)
		return nil
	}
	journal, err := readJournal(in.layout())
	if err != nil {
		return fmt.Errorf("uninstall: %w", err)
	}
	lockFile, err := in.lockInstallation(ctx)
	if err != nil {
		return fmt.Errorf("uninstall: %w", err)
	}
	defer lockFile.Close()
	// Undo the installation in reverse order: modules, foundation, keys and files, then the directory.
	engineErr := in.tearDownNode(ctx, keepData)
	if engineErr != nil && !errors.Is(engineErr, ErrEngineGone) {
		return fmt.Errorf("uninstall: %w", engineErr)
	}
	if err := in.removeFiles(keepData, engineErr != nil); err != nil {
		return fmt.Errorf("uninstall: %w", err)
	}
	if engineErr == nil && !keepData {
		in.removeDirectories(journal)
	}
	return engineErr
}

// tearDownNode stops the host and its resources, and removes the node's images and caches from the engine.
func (in *Installer) tearDownNode(ctx context.Context, keepData bool) error {
	layout := in.hostLayout()
	if !exists(layout.ConfigFile()) {
		return nil // the host was never configured
	}
	config, err := host.LoadConfig(layout.ConfigFile())
	if err != nil {
		return err
	}
	if err := stopHost(ctx, layout); err != nil {
		return err
	}
	address, engineErr := config.Engine, requireEngine(ctx, config)
	if engineErr != nil {
		config.Engine = ""
	}
	h, err := host.Open(config, layout, slog.New(slog.DiscardHandler))
	if err != nil {
		return err
	}
	defer h.Close()
	tearDown := h.Destroy
	if keepData {
		tearDown = h.Dismantle
	}
	if err := tearDown(ctx); err != nil {
		return err
	}
	if engineErr != nil {
		fmt.Fprintln(in.Out, "stopped the host and its services")
		return engineErr
	}
	fmt.Fprintln(in.Out, "stopped the host and its containers and services")
	config.Engine = address
	if err := clearEngineWithRetry(ctx, config); err != nil {
		fmt.Fprintf(in.Out, "could not remove from the engine at %s:\n%v\n", config.Engine, err)
	} else {
		fmt.Fprintln(in.Out, "removed the mesh's images and caches from the engine")
	}
	return nil
}

// stopHost stops the host, through systemd if possible so that it is not restarted.
func stopHost(ctx context.Context, layout host.Layout) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if systemd.Runs() {
		if err := (systemd.Service{Root: layout.Root}).Stop(ctx); err != nil {
			return err
		}
	}
	_, err := host.StopRunning(ctx, layout)
	return err
}

// requireEngine returns [ErrEngineGone], wrapped with a remedy, if the engine does not respond.
func requireEngine(ctx context.Context, config host.Config) error {
	if hostengine.Answers(ctx, config.Engine) == nil {
		return nil
	}
	return fmt.Errorf(`%w at %s; the containers, images and volumes of node %s were not removed.
Start the engine and run uninstall again. If the engine's data no longer exists, delete the installation directory instead`,
		ErrEngineGone, config.Engine, config.Node)
}

// clearEngineWithRetry retries clearEngine after timeouts. Removing large build caches is slow, and the
// engine continues after a request times out.
func clearEngineWithRetry(ctx context.Context, config host.Config) error {
	const retryLimit = 2 * time.Minute
	for start := time.Now(); ; {
		err := clearEngine(ctx, config)
		if !errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil || time.Since(start) > retryLimit {
			return err
		}
	}
}

// clearEngine removes the host's images and the builder's objects from the engine. The images are identified
// by the registry address in their names, and the builder's objects by the node name.
func clearEngine(ctx context.Context, config host.Config) error {
	hostEngine, err := hostengine.Open(config.Engine)
	if err != nil {
		return err
	}
	defer hostEngine.Close()
	buildEngine, err := engine.Open(config.Engine, config.Node)
	if err != nil {
		return err
	}
	defer buildEngine.Close()
	return errors.Join(buildEngine.Forget(ctx), toolchain.Forget(ctx, buildEngine, nil), hostEngine.RemoveImages(ctx, config.ProxyAddress()))
}

// Paths that the installer creates, in order of removal. The journal marks the directory as an installation,
// so it is removed after all of them.
var (
	disposablePaths = []string{"programs", "addresses.sh", "carried", "genesis/build", "genesis/tmp", "genesis/mark"} // every install recreates these
	dataPaths       = []string{"broker", "registry", "postgres", "operator.json", "node"}
)

// removeFiles removes the installation's files. If unfinished is set, it leaves the ones that the next run
// needs to clean up the engine.
func (in *Installer) removeFiles(keepData, unfinished bool) error {
	l := in.layout()
	names := slices.Clone(disposablePaths)
	if !keepData {
		names = append(names, dataPaths...)
		if !unfinished {
			names = append(names, in.installerStatePaths()...)
		}
	}
	config := in.hostLayout().ConfigFile()
	text, err := os.ReadFile(config)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	var problems []error
	for _, name := range names {
		problems = append(problems, removeTree(l.path(name)))
	}
	if unfinished && !keepData {
		problems = append(problems, writeFile(config, text, 0o600))
	}
	if err := errors.Join(problems...); err != nil {
		return err
	}
	if keepData {
		fmt.Fprintf(in.Out, "removed the programs; data and keys remain in %s for the next installation\n", in.Dir)
		return nil
	}
	fmt.Fprintln(in.Out, "removed the mesh's files from "+in.Dir)
	return nil
}

// installerStatePaths lists the genesis directory for removal. The journal goes last, because an interrupted
// uninstall cannot resume without it.
func (in *Installer) installerStatePaths() []string {
	var names []string
	entries, _ := os.ReadDir(in.layout().path("genesis"))
	for _, entry := range entries {
		if name := filepath.Join("genesis", entry.Name()); in.layout().path(name) != in.layout().journalFile() {
			names = append(names, name)
		}
	}
	return append(names, "genesis")
}

// removeDirectories removes the directories that the installer created. If other files remain, it lists them
// instead.
func (in *Installer) removeDirectories(journal []journalEntry) {
	left, _ := os.ReadDir(in.Dir)
	if len(left) > 0 {
		names := make([]string, len(left))
		for i, entry := range left {
			names[i] = entry.Name()
		}
		// scripts/clean filters this line by its text.
		fmt.Fprintf(in.Out, "uninstall left these files in %s, which it did not make: %s\n", in.Dir, strings.Join(names, ", "))
		return
	}
	for _, e := range journal {
		for _, dir := range slices.Backward(e.Made) {
			if os.Remove(dir) != nil {
				return // not empty
			}
		}
	}
}

// removeTree is like [os.RemoveAll], but also removes read-only directories such as Go's module cache.
func removeTree(path string) error {
	if os.RemoveAll(path) == nil {
		return nil
	}
	_ = filepath.WalkDir(path, func(at string, entry os.DirEntry, err error) error {
		if err == nil && entry.IsDir() {
			_ = os.Chmod(at, 0o700)
		}
		return nil
	})
	return os.RemoveAll(path)
}
