package host

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/mesh-control/mesh/internal/backoff"
	"github.com/mesh-control/mesh/internal/protocol/pressure"
	"github.com/mesh-control/mesh/internal/subpath"
	"github.com/mesh-control/mesh/reconcile/command"
	"github.com/mesh-control/mesh/reconcile/host/engine"
	"github.com/mesh-control/mesh/reconcile/host/internal/appdata"
	"github.com/mesh-control/mesh/reconcile/host/internal/diskguard"
	"github.com/mesh-control/mesh/reconcile/host/internal/usage"
	"github.com/mesh-control/mesh/schema"
)

const (
	reserveFile         = "disk-reserve"
	diskStateFile       = "disk.json"
	engineDiskStateFile = "engine-disk.json"
	// cleanUpTimeout bounds each step of a clean-up. On a full disk, the engine or an update may hang.
	cleanUpTimeout = time.Minute
)

// protection defends the host against a shortage of disk space or memory.
type protection struct {
	*environment
	backups  *appdata.Runner
	node     *nodeState
	overlaps *overlaps

	suspended sync.Map // maps a container's ID to the start time of the run that was suspended

	mu        sync.Mutex
	guards    []*diskguard.Guard
	kills     []pressure.Kill
	workloads map[string]usage.Workload // a recent copy of the modules' workloads
}

func (pr *protection) diskGuards() []*diskguard.Guard {
	pr.mu.Lock()
	defer pr.mu.Unlock()
	return pr.guards
}

// startProtection watches memory, the disk of the host's state and the engine's disk, until ctx is done.
func (m *guardedMachine) startProtection(ctx context.Context, running *sync.WaitGroup) {
	if !m.cfg.Protect {
		for _, name := range []string{diskStateFile, engineDiskStateFile} {
			diskguard.New(diskguard.Config{StateFile: m.layout.statePath(name), Machine: m, Log: m.log}).ResumeAll()
			_ = os.Remove(m.layout.statePath(name))
		}
		_ = os.Remove(m.layout.statePath(reserveFile))
		return
	}
	guard := m.addStateDiskGuard()
	running.Go(func() { guard.Run(ctx) })
	running.Go(func() { m.guardEngineDisk(ctx) })
	running.Go(func() { m.protection.watchMemory(ctx) })
	running.Go(func() { m.protection.newMemoryGuard().Run(ctx) })
}

func (m *guardedMachine) addStateDiskGuard() *diskguard.Guard {
	return m.addDiskGuard(diskguard.Config{
		Dir: m.layout.State, ReserveFile: m.layout.statePath(reserveFile), StateFile: m.layout.statePath(diskStateFile), Points: m,
	})
}

func (m *guardedMachine) addDiskGuard(config diskguard.Config) *diskguard.Guard {
	config.Machine, config.Log = m, m.log
	guard := diskguard.New(config)
	m.protection.mu.Lock()
	defer m.protection.mu.Unlock()
	m.protection.guards = append(m.protection.guards, guard)
	return guard
}

// guardEngineDisk protects the engine's disk if it is a separate one. It needs no reserve, because Mesh's servers store nothing there.
func (m *guardedMachine) guardEngineDisk(ctx context.Context) {
	if m.engine == nil {
		return
	}
	dir, err := backoff.RetryValue(ctx, backoff.Policy{Delay: time.Second, MaxDelay: time.Minute}, func() (string, error) { return m.engine.DataDirectory(ctx) })
	if err != nil {
		return
	}
	if size := diskguard.ReadSpace(dir).Total; size > 0 && size != diskguard.ReadSpace(m.layout.State).Total {
		m.addDiskGuard(diskguard.Config{Dir: dir, StateFile: m.layout.statePath(engineDiskStateFile)}).Run(ctx)
	}
}

func (pr *protection) reportPressure(r *schema.Report) {
	guards := pr.diskGuards()
	if len(guards) == 0 {
		return
	}
	status := pressure.Status{Kills: pr.recentKills(), EvictedPoints: pr.backups.EvictedPoints()}
	for i, guard := range guards {
		if disk := guard.Status(); disk.Level != pressure.Normal || len(disk.Suspended) > 0 {
			disk.EngineOnly = i > 0
			status.Disks = append(status.Disks, disk)
		}
	}
	setInventory(r, pressure.InventoryKey, status)
}

// resumeModule ends the suspension of a module that has filled a disk.
func (pr *protection) resumeModule(module string) {
	for _, guard := range pr.diskGuards() {
		guard.Resume(module)
	}
}

func (pr *protection) isSuspended(container string) bool {
	_, suspended := pr.suspended.Load(container)
	return suspended
}

// stopContainer lets a suspended container handle its stop signal.
func (pr *protection) stopContainer(ctx context.Context, id string) error {
	if pr.isSuspended(id) {
		signalContainer(id, syscall.SIGCONT)
	}
	return pr.engine.Stop(ctx, id)
}

// handlePrune also deletes the build cache. It reports the change in the disks' use, because engines count shared layers repeatedly.
func (m *guardedMachine) handlePrune(ctx context.Context, _ command.Order) (any, error) {
	guards := m.protection.diskGuards()
	used := func() (bytes int64) {
		for _, guard := range guards {
			bytes += guard.Used()
		}
		return bytes
	}
	withCache := used()
	cacheErr := m.DeleteBuildCache(ctx)
	before := used()
	out, err := m.pruner.pruneExcept(ctx, newNeededArtifacts())
	if d := m.node.currentDeclaration(); d != nil && d.Modules["builder"] != "" {
		out.BuildCache = max(0, withCache-before)
	}
	if after := used(); after < before && out.Freed > 0 { // otherwise another writer has hidden the change
		out.Freed = before - after
	}
	return out, errors.Join(err, cacheErr)
}

// DescribeFullDisk describes a node's disk if it is full. The report is empty if the host does not respond.
func DescribeFullDisk(layout Layout, report schema.Report) (text string, full bool) {
	status, _ := pressure.FromInventory(report.Inventory)
	disk := status.WorstDisk()
	if space := diskguard.ReadSpace(layout.State); disk.Level != pressure.Full && space.IsFull() {
		disk = pressure.Disk{Path: layout.State, Level: pressure.Full, Used: space.Used, Free: space.Free}
	}
	return disk.String(), disk.Level == pressure.Full
}

// FreeDisk makes room on the disk of a host's state, whether or not the host runs, and describes the result. It deletes only caches
// and spare restore points. If the disk has room, it does nothing and returns "". It fails if Mesh's servers still cannot write.
func FreeDisk(ctx context.Context, layout Layout) (string, error) {
	if !diskguard.IsShort(layout.State) {
		return "", nil
	}
	var disk pressure.Disk
	err := CallControlSocket(ctx, layout, http.MethodPost, "/free-disk", nil, &disk)
	if errors.Is(err, ErrNotRunning) {
		disk, err = freeDiskWithoutDaemon(ctx, layout)
	}
	space := diskguard.ReadSpace(layout.State)
	disk.Path, disk.Used, disk.Free = layout.State, space.Used, space.Free
	result := disk.String()
	if err != nil { // as from a host of an older version
		result += fmt.Sprintf("; the host could not clean up (%q)", err)
	}
	if space.IsFull() {
		return "", fmt.Errorf("%s; enlarge the disk or delete files, which du -xh / | sort -h lists by size, and try again", result)
	}
	return result, nil
}

func freeDiskWithoutDaemon(ctx context.Context, layout Layout) (pressure.Disk, error) {
	config, err := LoadConfig(layout.ConfigFile())
	if err != nil {
		return pressure.Disk{}, err
	}
	h, err := Open(config, layout, slog.New(slog.DiscardHandler))
	if err != nil {
		return pressure.Disk{}, err
	}
	defer h.Close()
	h.guarded.addStateDiskGuard()
	return h.protection.relieveStateDisk(ctx), nil
}

func (pr *protection) relieveStateDisk(ctx context.Context) pressure.Disk {
	guards := pr.diskGuards()
	if len(guards) == 0 {
		return pressure.Disk{}
	}
	if err := guards[0].Relieve(ctx); err != nil {
		pr.log.Warn("failed to free disk space", "error", err)
	}
	return guards[0].Status()
}

// guardedMachine starts the disk guards, and implements [diskguard.Machine] and [diskguard.SparePoints] for them.
type guardedMachine struct {
	*environment
	node        *nodeState
	protection  *protection
	pruner      *artifactPruner
	restarter   *restarter
	volumeStore *volumeStore
}

func (m *guardedMachine) StatusChanged() { trySignal(m.resultDue) }

func (m *guardedMachine) RunsServers() bool { return holdsServerData(m.node.currentDeclaration()) }

func (m *guardedMachine) RestartBroker(ctx context.Context) error {
	ids := []string{"broker/server", "foundation/broker"}
	isBroker := func(r schema.Resource) bool { return slices.Contains(ids, r.ID) }
	if d := m.node.currentDeclaration(); d == nil || !slices.ContainsFunc(d.Resources, isBroker) {
		return nil
	}
	payload, err := json.Marshal(command.RestartIn{Resources: ids})
	if err != nil {
		return err
	}
	m.log.Warn("restarting the broker, because its disk was full")
	_, err = m.restarter.handleRestart(ctx, command.Order{Payload: payload})
	return err
}

func (m *guardedMachine) DeleteImages(ctx context.Context) error {
	if m.cfg.PruneSeconds < 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	_, err := m.pruner.pruneExcept(ctx, newNeededArtifacts())
	return err
}

func (m *guardedMachine) DeleteBuildCache(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, cleanUpTimeout)
	defer cancel()
	return pressure.DeleteBuildCache(ctx, m.layout.Path(pressure.BuilderDirectory))
}

func (m *guardedMachine) DeleteSparePoints(ctx context.Context, bytes int64, isFull bool) int64 {
	freed := m.protection.backups.DeleteSparePoints(ctx, bytes, isFull)
	if freed > 0 {
		m.log.Warn("deleted spare restore points, because the disk is short of space", "bytes", freed)
		m.StatusChanged()
	}
	return freed
}

func (m *guardedMachine) ModulePaths(ctx context.Context) (map[string][]string, error) {
	paths := map[string][]string{}
	add := func(module, name string) {
		if name != "" && !subpath.Within(m.layout.State, name) { // a mount of / does not make the whole disk the module's
			paths[module] = append(paths[module], name)
		}
	}
	add("stored logs", m.layout.statePath(logArchiveDirectory))
	add(pressure.RestorePoints, appdata.PointsPath(m.layout.State))
	if d := m.node.currentDeclaration(); d != nil {
		for _, r := range d.Resources {
			if r.Type == schema.TypeDirectory {
				add(schema.ModuleOf(r.ID), m.layout.Path(r.Path))
			}
		}
	}
	if m.engine == nil {
		return paths, nil
	}
	containers, err := m.engine.List(ctx, m.ownerLabels())
	if err != nil {
		return paths, err
	}
	for _, c := range containers {
		layer, err := m.engine.LayerDirectory(ctx, c.ID)
		if err != nil && !errors.Is(err, engine.ErrNotFound) {
			return paths, err
		}
		add(c.Labels[engine.LabelModule], layer)
		for _, mount := range c.Mounts {
			if mount.Writable {
				add(c.Labels[engine.LabelModule], mount.Source)
			}
		}
	}
	volumes, err := m.volumeStore.listVolumes(ctx, containers)
	for _, v := range volumes {
		add(v.Module, v.Path)
	}
	return paths, err
}

func (m *guardedMachine) ApplicationContainers(ctx context.Context, module string) (ids []string) {
	if m.engine == nil || isServer(module) {
		return nil
	}
	containers, err := m.engine.List(ctx, m.ownerLabels())
	if err != nil {
		m.log.Warn("failed to suspend a module that is filling the disk", "module", module, "error", err)
	}
	for _, c := range containers {
		if c.Labels[engine.LabelModule] == module {
			ids = append(ids, c.ID)
		}
	}
	return ids
}

// Suspend uses SIGSTOP and not the engine's pause. That needs no disk space, and mesh exec can still delete the container's files.
func (m *guardedMachine) Suspend(ctx context.Context, containers []string) (exist bool) {
	if m.engine == nil {
		return false
	}
	for _, id := range containers {
		c, err := m.engine.Inspect(ctx, id)
		exist = exist || !errors.Is(err, engine.ErrNotFound)
		if !c.Running() {
			continue
		}
		if last, _ := m.protection.suspended.Swap(id, c.Started.UnixNano()); last != c.Started.UnixNano() {
			signalContainer(id, syscall.SIGSTOP)
		}
	}
	return exist
}

func (m *guardedMachine) Resume(containers []string) {
	for _, id := range containers {
		m.protection.suspended.Delete(id)
		signalContainer(id, syscall.SIGCONT)
	}
}

// signalContainer signals every process of a container, including those that are forked meanwhile.
func signalContainer(id string, signal syscall.Signal) {
	var signalled []int
	for range 5 {
		pids := slices.DeleteFunc(usage.ContainerProcesses(os.DirFS("/"), id), func(pid int) bool { return slices.Contains(signalled, pid) })
		if len(pids) == 0 {
			return
		}
		for _, pid := range pids {
			_ = syscall.Kill(pid, signal) // it may have exited
		}
		signalled = append(signalled, pids...)
	}
}
