// Package uninstall stops an installation and removes its containers, images and files.
package uninstall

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

	"github.com/mesh-control/mesh/genesis/internal/fsutil"
	"github.com/mesh-control/mesh/genesis/internal/journal"
	"github.com/mesh-control/mesh/genesis/internal/layout"
	"github.com/mesh-control/mesh/genesis/internal/preflight"
	"github.com/mesh-control/mesh/genesis/internal/runlock"
	"github.com/mesh-control/mesh/internal/files"
	"github.com/mesh-control/mesh/reconcile/host"
	"github.com/mesh-control/mesh/reconcile/host/systemd"
)

// Run removes the installation in dir. With keepData, it retains the keys and data.
func Run(ctx context.Context, dir string, keepData bool, out io.Writer) error {
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	l := layout.Layout{Dir: dir}
	if !files.Exists(l.JournalFile()) {
		fmt.Fprintf(out, "there is no installation in %s; nothing to do\n", dir)
		return nil
	}
	entries, err := journal.Read(l)
	if err != nil {
		return fmt.Errorf("uninstall: %w", err)
	}
	lockFile, err := runlock.Acquire(ctx, l)
	if err != nil {
		return fmt.Errorf("uninstall: %w", err)
	}
	defer lockFile.Close()
	// Undo the installation in reverse order: modules, foundation, keys and files, then the directory.
	engineErr := tearDownNode(ctx, l, out, keepData)
	if engineErr != nil && !errors.Is(engineErr, ErrEngineGone) {
		return fmt.Errorf("uninstall: %w", engineErr)
	}
	leftRules := preflight.InstallerChain(l).Remove(ctx) // of an installer that was killed
	if err := errors.Join(leftRules, removeFiles(l, out, keepData, engineErr != nil)); err != nil {
		return fmt.Errorf("uninstall: %w", err)
	}
	if engineErr == nil && !keepData {
		removeDirectories(l, out, entries)
	}
	return engineErr
}

// tearDownNode stops the host and its resources, and removes the node's images and caches from the engine.
func tearDownNode(ctx context.Context, l layout.Layout, out io.Writer, keepData bool) error {
	hostLayout := l.Host()
	if !files.Exists(hostLayout.ConfigFile()) {
		return nil // the host was never configured
	}
	config, err := host.LoadConfig(hostLayout.ConfigFile())
	if err != nil {
		return err
	}
	if err := stopHost(ctx, hostLayout); err != nil {
		return err
	}
	engineErr := requireEngine(ctx, config)
	if engineErr != nil {
		config.Engine = ""
	}
	h, err := host.Open(config, hostLayout, slog.New(slog.DiscardHandler))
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
	if config.Engine == "" {
		fmt.Fprintln(out, "stopped the host and its services")
		return engineErr
	}
	fmt.Fprintln(out, "stopped the host and its containers and services")
	if err := removeImagesAndCachesWithRetry(ctx, config); err != nil {
		fmt.Fprintf(out, "could not remove images and build caches from the container engine at %s:\n%v\n", config.Engine, err)
	} else {
		fmt.Fprintln(out, "removed the mesh's images and caches from the engine")
	}
	return nil
}

// stopHost stops mesh-host. If systemd is running, it stops the unit first, because systemd would otherwise
// restart the process.
func stopHost(ctx context.Context, hostLayout host.Layout) error {
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	if systemd.Runs() {
		if err := (systemd.Service{Root: hostLayout.Root}).Stop(ctx); err != nil {
			return err
		}
	}
	_, err := host.StopRunning(ctx, hostLayout)
	return err
}

// removeFiles removes the installation's files. If engineCleanupPending is set, it leaves the files that the
// next uninstall needs to clean up the container engine.
func removeFiles(l layout.Layout, out io.Writer, keepData, engineCleanupPending bool) error {
	names := slices.Clone(layout.DisposablePaths)
	if !keepData {
		names = append(names, layout.DataPaths...)
		if !engineCleanupPending {
			names = append(names, installerStatePaths(l)...)
		}
	}
	config := l.Host().ConfigFile()
	text, err := os.ReadFile(config)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	var problems []error
	for _, name := range names {
		problems = append(problems, fsutil.RemoveTree(l.Path(name)))
	}
	if engineCleanupPending && !keepData {
		problems = append(problems, fsutil.WriteFile(config, text, 0o600))
	}
	if err := errors.Join(problems...); err != nil {
		return err
	}
	if keepData {
		fmt.Fprintf(out, "removed the programs; data and keys remain in %s for the next installation\n", l.Dir)
		return nil
	}
	fmt.Fprintln(out, "removed the mesh's files from "+l.Dir)
	return nil
}

// installerStatePaths returns the entries of the installation's genesis/ directory in the order of removal.
// The journal is last, because an interrupted uninstall cannot resume without it.
func installerStatePaths(l layout.Layout) []string {
	var names []string
	entries, _ := os.ReadDir(l.Path("genesis"))
	for _, entry := range entries {
		if name := filepath.Join("genesis", entry.Name()); l.Path(name) != l.JournalFile() {
			names = append(names, name)
		}
	}
	return append(names, "genesis")
}

// removeDirectories removes the directories that the installer created. If the installation directory still
// contains files that the installer did not create, it keeps the directory and prints their names.
func removeDirectories(l layout.Layout, out io.Writer, entries []journal.Entry) {
	left, _ := os.ReadDir(l.Dir)
	if len(left) > 0 {
		names := make([]string, len(left))
		for i, entry := range left {
			names[i] = entry.Name()
		}
		// scripts/clean matches the text of this message, so change both together.
		fmt.Fprintf(out, "kept files in %s that the installer did not create: %s\n", l.Dir, strings.Join(names, ", "))
		return
	}
	for _, e := range entries {
		for _, dir := range slices.Backward(e.Made) {
			if os.Remove(dir) != nil {
				return // the directory is not empty, so its parents cannot be removed either
			}
		}
	}
}
